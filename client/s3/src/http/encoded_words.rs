//! The encoded words of RFC 2047, in which S3 transfers user metadata that is not printable ASCII.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;

/// The most bytes of text that fit into an encoded word, which RFC 2047 limits to 75 characters.
const WORD_BYTES_MAX: usize = 45;

/// Returns `text` as one encoded word.
pub(crate) fn encode(text: &str) -> String {
    format!("=?UTF-8?B?{}?=", BASE64_STANDARD.encode(text))
}

/// Returns `text` as it is if it is printable ASCII, and as encoded words otherwise.
pub(crate) fn printable(mut text: &str) -> String {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.to_owned();
    }
    let mut words = Vec::new();
    while !text.is_empty() {
        let (word, rest) = text.split_at(text.floor_char_boundary(WORD_BYTES_MAX));
        words.push(encode(word));
        text = rest;
    }
    words.join(" ")
}

/// Returns the text of `value`, or `None` unless it consists of encoded words in UTF-8 or ASCII.
pub(crate) fn decode(value: &str) -> Option<String> {
    let words: Option<Vec<_>> = value.split_ascii_whitespace().map(decode_word).collect();
    String::from_utf8(words?.concat()).ok()
}

fn decode_word(word: &str) -> Option<Vec<u8>> {
    let (charset, rest) = word.strip_circumfix("=?", "?=")?.split_once('?')?;
    if !["utf-8", "us-ascii"].contains(&charset.to_ascii_lowercase().as_str()) {
        return None;
    }
    match rest.split_once('?')? {
        ("B" | "b", text) => BASE64_STANDARD.decode(text).ok(),
        // This is percent-encoding with other characters.
        ("Q" | "q", text) => {
            let text = text.replace('%', "%25").replace('=', "%").replace('_', " ");
            Some(percent_decode_str(&text).collect())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_split_between_characters() {
        assert_eq!(printable("plain text"), "plain text");
        assert_eq!(printable("ü"), "=?UTF-8?B?w7w=?=");
        let text = format!("a\n{}", "😀ü".repeat(40));
        let words = printable(&text);
        assert!(words.split(' ').all(|word| word.len() <= 75 && decode(word).is_some()));
        assert_eq!(decode(&words).unwrap(), text);
    }

    #[test]
    fn only_encoded_words_are_decoded() {
        assert_eq!(decode(&encode("ü\n")).unwrap(), "ü\n");
        assert_eq!(decode("=?utf-8?Q?=C3=BC_%41?= =?UTF-8?b?IQ==?=").unwrap(), "ü %41!");
        for value in [
            "a",
            "=?=",
            "=?what?=",
            "=?UTF-8?B?!?=",
            "=?UTF-8?Q?=FF?=",
            "=?UTF-8?Q?a?= b =?UTF-8?Q?c?=",
        ] {
            assert_eq!(decode(value), None, "{value}");
        }
    }
}
