//! Reads the XML document of a request, in any notation that the XML standard allows.
//!
//! The parser of `s3s` is not used. It drops CDATA sections, refuses most character references, knows neither encodings nor
//! namespace prefixes, and would take `<Days>1e3</Days>` for one day.

use std::borrow::Cow;
use std::fmt::Display;

use gabion_protocol::text_file;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;
use quick_xml::{Reader, XmlVersion};
use s3s::{S3Error, S3Result, s3_error};

use crate::documents::xml_tree::Element;

/// The longest document in a request. A list of 10,000 parts with checksums is about half as long.
pub(crate) const BYTES_MAX: u64 = 4 << 20;
/// The deepest nesting of elements. The documents of the supported operations have at most six levels.
const DEPTH_MAX: usize = 32;
/// The most elements in a document, which bounds the memory of its tree. A list of 10,000 parts has at most 80,000.
const ELEMENTS_MAX: usize = 100_000;

pub(crate) fn too_long(bytes_max: u64) -> S3Error {
    s3_error!(
        MaxMessageLengthExceeded,
        "An XML request body cannot be larger than {bytes_max} bytes."
    )
}

/// Returns the element `root` of which `document` consists, or `None` if it has no element. Prefixes and attributes are dropped.
/// Fails with `MalformedXML` if the document is not well-formed, or uses an entity from a DTD or an unsupported encoding.
pub(crate) fn parse(document: &[u8], root: &str) -> S3Result<Option<Element>> {
    let document = decode(document)?;
    let mut reader = Reader::from_str(&document);
    reader.config_mut().expand_empty_elements = true;
    // Outside the root, `current` stands for the document itself.
    let (mut current, mut parents) = (Element::default(), Vec::new());
    let (mut version, mut elements) = (XmlVersion::Implicit1_0, 0);
    loop {
        let text = &mut current.text;
        match reader.read_event().map_err(malformed)? {
            Event::Decl(declaration) => version = declaration.xml_version().map_err(malformed)?,
            Event::Start(_) if parents.len() == DEPTH_MAX => return Err(malformed("elements are nested too deeply")),
            Event::Start(_) if elements == ELEMENTS_MAX => return Err(malformed("it has too many elements")),
            Event::Start(tag) => {
                parents.push(std::mem::take(&mut current));
                current.name = tag.local_name().into_inner().to_owned();
                elements += 1;
            }
            Event::End(_) => {
                if !current.children.is_empty() {
                    current.require_no_text()?;
                    current.text = String::new();
                }
                let parent = parents
                    .pop()
                    .ok_or_else(|| malformed("an element ends that has not begun"))?;
                let closed = std::mem::replace(&mut current, parent);
                current.children.push(closed);
            }
            Event::Text(piece) => *text += &piece.xml_content(version),
            Event::CData(piece) => *text += &piece.xml_content(version),
            Event::GeneralRef(reference) => match reference.resolve_char_ref().map_err(malformed)? {
                Some(character) => text.push(character),
                None => {
                    *text += resolve_xml_entity(&reference)
                        .ok_or_else(|| malformed("it uses an entity that is not predefined in XML"))?;
                }
            },
            Event::Eof if !parents.is_empty() => return Err(malformed("it ends inside an element")),
            Event::Eof => break,
            Event::Empty(_) | Event::Comment(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
    match current.children.pop() {
        Some(last) if last.name != root || !current.children.is_empty() => Err(not_only(root)),
        only => Ok(only),
    }
}

pub(super) fn not_only(root: &str) -> S3Error {
    malformed(format_args!("it must consist of one {root} element"))
}

/// Returns the characters of a document in UTF-8, in Latin-1, or in UTF-16 with a byte order mark.
fn decode(document: &[u8]) -> S3Result<Cow<'_, str>> {
    let declared = match Reader::from_reader(document).read_event() {
        Ok(Event::Decl(declaration)) => declaration
            .encoding()
            .transpose()
            .map_err(malformed)?
            .map(|name| name.to_ascii_lowercase()),
        _ => None,
    };
    match declared.as_deref() {
        Some("iso-8859-1" | "latin1") => Ok(document.iter().copied().map(char::from).collect()),
        // Programs for .NET often declare UTF-16 and send UTF-8.
        Some(name) if !name.starts_with("utf") && !document.is_ascii() => {
            Err(malformed("its encoding is not UTF-8, UTF-16 or ISO-8859-1"))
        }
        _ => text_file::decode(document).map_err(malformed),
    }
}

pub(crate) fn malformed(why: impl Display) -> S3Error {
    s3_error!(MalformedXML, "The XML document is not valid: {why}.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(document: impl AsRef<[u8]>) -> Option<String> {
        Some(parse(document.as_ref(), "K").ok()??.to_xml())
    }

    #[test]
    fn every_notation_of_a_text_gives_that_text() {
        for (sent, expected) in [
            ("a<![CDATA[&<b>]]>c", "a&amp;&lt;b&gt;c"),
            ("<![CDATA[&amp;]]]]><![CDATA[>]]>", "&amp;amp;]]&gt;"),
            ("&#128512;&#x1F600;&#1;&quot;", "😀😀\u{1}\""),
            (" a<!-- b --><?c d?>e ", " ae "),
            ("a\r\nb\rc&#13;&#10;<![CDATA[\r\n]]>\u{85}", "a\nb\nc&#13;\n\n\u{85}"),
        ] {
            assert_eq!(read(format!("<K>{sent}</K>")), Some(format!("<K>{expected}</K>")));
        }
        let prefixed = "<!DOCTYPE K><s:K xmlns:s='x'>\n<s:B/><C> 1 </C></s:K>\n";
        assert_eq!(read(prefixed).unwrap(), "<K><B></B><C> 1 </C></K>");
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
        ] {
            assert_eq!(read(document).unwrap(), "<K>ü</K>");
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
            "<\0K\0/\0>\0",
            &format!("<K>{}</K>", "<a/>".repeat(ELEMENTS_MAX)),
        ] {
            assert_eq!(read(document), None, "{document}");
        }
    }
}
