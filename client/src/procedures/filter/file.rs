//! Reads the file of `--exclude-from`, as editors save it.
//!
//! rsync takes every line literally, so an indented or quoted pattern silently matches nothing there. Such a line is
//! refused here, because the files that it was meant to exclude would be transferred.

use super::Rule;

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The names of rsync's `--filter` rules. In a file of patterns, rsync reads them as part of a file name.
const FILTER_RULES: &[&str] = &[
    "exclude",
    "include",
    "merge",
    "dir-merge",
    "hide",
    "show",
    "protect",
    "risk",
    "clear",
    "H",
    "S",
    "P",
    "R",
    ".",
];
/// The modifiers that can follow the rules `+`, `-` and `:`.
const MODIFIERS: &str = "/!+-Cenprswx";

/// Parses a file of patterns to exclude, one on each line. Lines that are empty or begin with `#` or `;` are comments.
///
/// # Errors
/// The number of the first line that is wrong, and why.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Rule>, String> {
    // Comments may have any encoding.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err("it contains NUL bytes; save it as UTF-8 text, with one pattern per line".to_owned());
    }
    // A line ends in LF, CR LF or CR.
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let mut rules = Vec::new();
    for (number, line) in (1..).zip(lines) {
        rules.extend(parse_line(line, is_malformed).map_err(|why| format!("line {number}: {why}"))?);
    }
    Ok(rules)
}

/// Parses one line. If the file `is_malformed`, a replacement character stands for bytes that could not be decoded.
fn parse_line(line: &str, is_malformed: bool) -> Result<Vec<Rule>, String> {
    // Files that were concatenated have such a mark on later lines too.
    let whole = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
    if whole.trim_ascii_start().starts_with(['#', ';']) {
        return Ok(Vec::new());
    }
    if is_malformed && whole.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the line is not valid UTF-8 or UTF-16; save it as UTF-8".to_owned());
    }
    // DOS ends a text file with Ctrl-Z.
    let trimmed = whole.trim_end_matches(|c: char| c.is_whitespace() || c == '\x1a');
    if trimmed.is_empty() {
        return Ok(Vec::new());
    }
    let is_escaped = trimmed.ends_with('\\') && whole[trimmed.len()..].starts_with(' ');
    let line = &whole[..trimmed.len() + usize::from(is_escaped)];
    if let Some(why) = mistake(line) {
        return Err(why);
    }
    let mut rules = Rule::parse(line, true)?;
    if line != whole && line != "!" {
        // Editors do not show trailing whitespace, but for rsync it is part of the pattern. Both names match.
        rules.extend(Rule::parse(whole, true)?);
    }
    Ok(rules)
}

/// Returns why `line` would not do what its author has meant.
fn mistake(line: &str) -> Option<String> {
    let prefixed = line.strip_prefix("+ ").or_else(|| line.strip_prefix("- "));
    let pattern = prefixed.unwrap_or(line);
    let is_invisible = |c: &char| {
        c.is_control() && *c != '\t' || matches!(c, '\u{200b}' | '\u{2028}' | '\u{2029}' | '\u{2060}' | '\u{feff}')
    };
    let is_quoted = |(open, close)| pattern.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
    let why = if let Some(c) = pattern.chars().find(is_invisible) {
        return Some(format!(
            "the pattern contains the invisible character U+{:04X}",
            u32::from(c)
        ));
    } else if pattern.starts_with(char::is_whitespace) {
        r"the pattern begins with whitespace; remove it, or escape it with a backslash if it is part of the name"
    } else if [" # ", "  #", "\t#", " ; "].iter().any(|mark| pattern.contains(mark)) {
        r"a comment must be on its own line; if the `#` or `;` is part of the name, escape it with a backslash"
    } else if [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')]
        .into_iter()
        .any(is_quoted)
    {
        r"the pattern is quoted; remove the quotes or, if they are part of the name, put a backslash before the first"
    } else if prefixed.is_some() {
        return None;
    } else if line.starts_with('!') && line != "!" {
        "a leading `!` does not negate a pattern; to include a file, put `+ PATTERN` above any rule that excludes it"
    } else if matches!(line, "+" | "-") || line.starts_with("--exclude") || line.starts_with("--include") {
        "invalid rule; use `PATTERN` or `- PATTERN` to exclude files, and `+ PATTERN` to include them"
    } else if is_filter_rule(line) {
        "rsync's --filter rules are not supported; use `- PATTERN` to exclude files, and `+ PATTERN` to include them"
    } else {
        return None;
    };
    Some(why.to_owned())
}

/// Whether `line`, which begins with neither `+ ` nor `- `, looks like a rule of rsync's `--filter`.
fn is_filter_rule(line: &str) -> bool {
    let Some((word, _)) = line.split_once(char::is_whitespace) else {
        return false;
    };
    let (rule, modifiers) = match word.strip_prefix(['+', '-', ':']) {
        Some(modifiers) => (None, modifiers.trim_start_matches(',')),
        None => word
            .split_once(',')
            .map_or((Some(word), ""), |(rule, rest)| (Some(rule), rest)),
    };
    rule.is_none_or(|rule| FILTER_RULES.contains(&rule)) && modifiers.chars().all(|c| MODIFIERS.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedures::filter::Filter;

    const NAMES: [&str; 7] = ["a.tmp", "a.tmp ", "keep.tmp", "x y", "#a", "café", "other"];

    fn excluded(bytes: &[u8]) -> Vec<&'static str> {
        let filter = Filter::new(parse(bytes).unwrap());
        NAMES.into_iter().filter(|name| filter.excludes(name, false)).collect()
    }

    #[test]
    fn every_way_to_save_a_file_selects_the_same_names() {
        let text = "+ keep.tmp\n# a comment\n\n  ; another\n*.tmp\n- /x y\n\\#a\ncafé\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let text = format!("{BYTE_ORDER_MARK}{}", text.replace('\n', "\r\n"));
            text.encode_utf16().flat_map(bytes).collect()
        };
        for bytes in [
            text.into(),
            text.trim_end().into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            text.replace('\n', " \t\n").into(),
            text.replace('\n', "\n\u{feff}").into(),
            format!("{BYTE_ORDER_MARK}{text}\x1a").into(),
            [b"# caf\xe9\n", text.as_bytes()].concat(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            let shown = String::from_utf8_lossy(&bytes);
            assert_eq!(excluded(&bytes), ["a.tmp", "x y", "#a", "café"], "{shown:?}");
        }
        assert_eq!(excluded(b""), [""; 0]);
        assert_eq!(excluded(b"a.tmp \n"), ["a.tmp", "a.tmp "]);
        assert_eq!(excluded(b"a.tmp\\ \n"), ["a.tmp "]);
        assert_eq!(excluded(b"*.tmp\n!\nother"), ["other"]);
    }

    #[test]
    fn lines_that_would_silently_match_nothing_are_refused() {
        for (line, reason) in [
            (&b"!b"[..], "does not negate"),
            (b"/", "can never match"),
            (b"  *.tmp", "whitespace"),
            (b"-  *.tmp", "whitespace"),
            (b"*.tmp # scratch files", "comment"),
            (b"\"my files\"", "quoted"),
            (b"- '*.tmp'", "quoted"),
            (b"--exclude=*.tmp", "- PATTERN"),
            (b"- ", "- PATTERN"),
            (b"-\t*.tmp", "- PATTERN"),
            (b"exclude *.tmp", "--filter"),
            (b"-! */", "--filter"),
            (b"P,s logs", "--filter"),
            (b":- .gitignore", "--filter"),
            (b"build\\cache", "separate directories"),
            (b"caf\xe9", "not valid UTF-8"),
            (b"a\xe2\x80\x8b", "U+200B"),
        ] {
            let refused = parse(&[b"a\r\n\r", line].concat()).unwrap_err();
            assert!(refused.starts_with("line 3: ") && refused.contains(reason), "{refused}");
        }
        for bytes in [&b"a\0\n\0"[..], b"\xff\xfe\0\0a\0\0\0", b"\xff\xfea"] {
            assert!(parse(bytes).unwrap_err().contains("save it as UTF-8"));
        }
        for line in ["- R scripts", "Track #1.mp3", "-old notes", r"\ a", r"a \# b", "- !a"] {
            assert!(parse(line.as_bytes()).is_ok(), "{line}");
        }
    }
}
