//! Rewrites the XML document of a request in the subset of XML that `s3s` reads correctly.
//!
//! `s3s` drops CDATA sections, refuses most character references, and knows neither encodings nor namespace prefixes.
//! The rewritten document is UTF-8, and holds only elements without prefixes or attributes, and their text.

use std::borrow::Cow;
use std::fmt::Display;

use quick_xml::escape::{partial_escape, resolve_xml_entity};
use quick_xml::events::Event;
use quick_xml::{Reader, XmlVersion};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Error, S3Result, s3_error};

/// The longest document in a request. A list of 10,000 parts with checksums is about half as long.
pub(crate) const BYTES_MAX: u64 = 4 << 20;
/// The deepest nesting of elements. The documents of the supported operations have at most six levels.
const DEPTH_MAX: usize = 32;

pub(crate) fn too_long(bytes_max: u64) -> S3Error {
    s3_error!(
        MaxMessageLengthExceeded,
        "An XML request body cannot be larger than {bytes_max} bytes."
    )
}

/// A tag of a document, with the text that precedes it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Node<'a> {
    Start { name: &'a [u8], text_before: &'a str },
    End { name: &'a [u8], text: &'a str },
}

/// Reads `document` as one of the types of `s3s`, or returns `None` if it has no element. Fails with `MalformedXML`.
pub(crate) fn parse<T: for<'xml> Deserialize<'xml>>(document: &[u8]) -> S3Result<Option<T>> {
    let simple = simplify(document)?;
    if simple.is_empty() {
        return Ok(None);
    }
    let mut deserializer = Deserializer::new(&simple);
    let parsed = T::deserialize(&mut deserializer).and_then(|parsed| deserializer.expect_eof().map(|()| Some(parsed)));
    parsed.map_err(|_| malformed("it does not have the elements that this operation needs"))
}

/// Returns a simple document with the same content as `document`. Fails as [`walk`].
pub(crate) fn simplify(document: &[u8]) -> S3Result<Vec<u8>> {
    let mut output = Vec::with_capacity(document.len());
    walk(document, |node| {
        match node {
            // Text beside elements has no meaning in S3's documents.
            Node::Start { name, .. } => output.extend([b"<", name, b">"].concat()),
            Node::End { name, text } => {
                output.extend(partial_escape(value(name, text)?).as_bytes());
                output.extend([b"</", name, b">"].concat());
            }
        }
        // Escaping makes text longer.
        match output.len() as u64 > 2 * BYTES_MAX {
            true => Err(too_long(BYTES_MAX)),
            false => Ok(()),
        }
    })?;
    Ok(output)
}

/// Calls `visit` with each tag of `document`, without its prefix. Fails with `MalformedXML` if the document is not
/// well-formed, or uses an entity from a DTD or an unsupported encoding.
pub(crate) fn walk(document: &[u8], mut visit: impl FnMut(Node<'_>) -> S3Result) -> S3Result {
    let document = decode(document)?;
    let mut reader = Reader::from_str(&document);
    reader.config_mut().expand_empty_elements = true;
    let (mut text, mut version, mut depth) = (String::new(), XmlVersion::Implicit1_0, 0);
    loop {
        match reader.read_event().map_err(malformed)? {
            Event::Decl(declaration) => version = declaration.xml_version().map_err(malformed)?,
            Event::Start(_) if depth == DEPTH_MAX => return Err(malformed("elements are nested too deeply")),
            Event::Start(tag) => {
                let name = tag.local_name().into_inner();
                visit(Node::Start {
                    name,
                    text_before: &text,
                })?;
                text.clear();
                depth += 1;
            }
            Event::End(tag) => {
                let name = tag.local_name().into_inner();
                visit(Node::End { name, text: &text })?;
                text.clear();
                depth -= 1;
            }
            Event::Text(piece) => text += &piece.xml_content(version).map_err(malformed)?,
            Event::CData(piece) => text += &piece.xml_content(version).map_err(malformed)?,
            Event::GeneralRef(reference) => match reference.resolve_char_ref().map_err(malformed)? {
                Some(character) => text.push(character),
                None => {
                    let name = reference.decode().map_err(malformed)?;
                    text += resolve_xml_entity(&name)
                        .ok_or_else(|| malformed("it uses an entity that is not predefined in XML"))?;
                }
            },
            Event::Eof if depth > 0 => return Err(malformed("it ends inside an element")),
            Event::Eof => return Ok(()),
            Event::Empty(_) | Event::Comment(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
}

/// Returns the `text` of `element` as `s3s` expects it. Spaces are significant in keys and tags, but not around numbers,
/// booleans and digests.
fn value<'a>(element: &[u8], text: &'a str) -> S3Result<&'a str> {
    let trimmed = text.trim_ascii();
    match element {
        b"Quiet" if trimmed == "1" || trimmed.eq_ignore_ascii_case("true") => Ok("true"),
        b"Quiet" if trimmed == "0" || trimmed.eq_ignore_ascii_case("false") => Ok("false"),
        // s3s would read the digits at the beginning and ignore the rest.
        b"PartNumber" if trimmed.parse::<i32>().is_err() => {
            Err(malformed("a PartNumber element does not contain a valid integer"))
        }
        b"Size" if trimmed.parse::<u64>().is_err() => Err(malformed("a Size element does not contain a valid integer")),
        b"PartNumber" | b"ETag" | b"Size" | b"LastModifiedTime" | b"VersionId" | b"LocationConstraint" => Ok(trimmed),
        _ if element.starts_with(b"Checksum") => Ok(trimmed),
        _ => Ok(text),
    }
}

/// Returns the characters of a document in UTF-8, UTF-16 or Latin-1. UTF-16 needs no byte order mark if it begins with an
/// ASCII character.
pub(crate) fn decode(document: &[u8]) -> S3Result<Cow<'_, str>> {
    match document {
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, ..] => return decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, ..] => return decode_utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let declared = match Reader::from_reader(document).read_event() {
        Ok(Event::Decl(declaration)) => declaration
            .encoding()
            .transpose()
            .map_err(malformed)?
            .map(|name| name.to_ascii_lowercase()),
        _ => None,
    };
    match declared.as_deref() {
        Some(b"iso-8859-1" | b"latin1") => Ok(document.iter().copied().map(char::from).collect()),
        // Programs for .NET often declare UTF-16 and send UTF-8.
        Some(name) if !name.starts_with(b"utf") && !document.is_ascii() => {
            Err(malformed("its encoding is not UTF-8, UTF-16 or ISO-8859-1"))
        }
        _ => str::from_utf8(document).map(Cow::Borrowed).map_err(malformed),
    }
}

fn decode_utf16(document: &[u8], unit: fn([u8; 2]) -> u16) -> S3Result<Cow<'static, str>> {
    let (pairs, []) = document.as_chunks() else {
        return Err(malformed("it ends in the middle of a character"));
    };
    let characters = char::decode_utf16(pairs.iter().copied().map(unit));
    characters.collect::<Result<_, _>>().map_err(malformed)
}

pub(crate) fn malformed(why: impl Display) -> S3Error {
    s3_error!(MalformedXML, "The XML document is not valid: {why}.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn simple(document: impl AsRef<[u8]>) -> Option<String> {
        simplify(document.as_ref())
            .ok()
            .map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn every_notation_of_a_text_gives_that_text() {
        for (sent, expected) in [
            ("a<![CDATA[&<b>]]>c", "a&amp;&lt;b&gt;c"),
            ("<![CDATA[&amp;]]]]><![CDATA[>]]>", "&amp;amp;]]&gt;"),
            ("&#128512;&#x1F600;&#1;&quot;", "😀😀\u{1}\""),
            (" a<!-- b --><?c d?>e ", " ae "),
            ("a\r\nb\rc&#13;&#10;<![CDATA[\r\n]]>\u{85}", "a\nb\nc\r\n\n\u{85}"),
        ] {
            assert_eq!(
                simple(format!("<Key>{sent}</Key>")),
                Some(format!("<Key>{expected}</Key>"))
            );
        }
        let prefixed = "<!DOCTYPE A><s:A xmlns:s='x'>\n<s:B/><Quiet> 1 </Quiet></s:A>\n";
        assert_eq!(simple(prefixed).unwrap(), "<A><B></B><Quiet>true</Quiet></A>");
    }

    #[test]
    fn encodings_are_decoded() {
        let units = || "\u{feff}<K>ü</K>".encode_utf16();
        for document in [
            "\u{feff}<K>ü</K>".into(),
            "<?xml version='1.0' encoding='utf-16'?><K>ü</K>".into(),
            b"<?xml version='1.0' encoding='ISO-8859-1'?><K>\xfc</K>".into(),
            Vec::from_iter(units().flat_map(u16::to_le_bytes)),
            Vec::from_iter(units().flat_map(u16::to_be_bytes)),
            Vec::from_iter(units().skip(1).flat_map(u16::to_be_bytes)),
        ] {
            assert_eq!(simple(document).unwrap(), "<K>ü</K>");
        }
    }

    #[test]
    fn a_document_that_could_be_misread_is_refused() {
        for document in [
            "<K>a",
            "</K>",
            "<K>a</L>",
            "<K>a&b</K>",
            "<K>&#0;</K>",
            "<K><![CDATA[a</K>",
            "<!DOCTYPE K [<!ENTITY e 'a'>]><K>&e;</K>",
            "<?xml version='1.0' encoding='koi8-r'?><K>ü</K>",
            "<PartNumber>1x</PartNumber>",
        ] {
            assert_eq!(simple(document), None, "{document}");
        }
    }
}
