//! Writes the XML documents of responses.
//!
//! The serialiser of `s3s` is not used, because it sorts most elements by name instead of keeping the order of Amazon's API reference.

use std::fmt::{Display, Write as _};

use quick_xml::escape::escape;
use s3s::HttpResponse;

use super::xml_tree::Element;

/// A sequence of elements.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Xml(String);

impl Xml {
    fn markup(mut self, name: &str, content: &str) -> Self {
        self.0.extend(["<", name, ">", content, "</", name, ">"]);
        self
    }

    /// Adds an element that contains text.
    pub(crate) fn text(self, name: &str, text: impl Display) -> Self {
        self.markup(name, &escape(text.to_string()))
    }

    /// Adds text without an element around it.
    pub(crate) fn content(self, text: &str) -> Self {
        self.append(Self(escape(text).into_owned()))
    }

    /// As [`Self::text`], but adds nothing for `None`.
    pub(crate) fn optional(self, name: &str, text: Option<impl Display>) -> Self {
        match text {
            Some(text) => self.text(name, text),
            None => self,
        }
    }

    /// Adds an `ETag` element, in quotes.
    pub(crate) fn etag(self, etag: &str) -> Self {
        self.markup("ETag", &format!("\"{}\"", escape(etag)))
    }

    /// Adds an element that contains other elements.
    pub(crate) fn child(self, name: &str, content: Self) -> Self {
        self.markup(name, &content.0)
    }

    /// As [`Self::child`], for an element that states its type in the attribute `xsi:type`.
    pub(crate) fn typed_child(mut self, name: &str, kind: &'static str, content: Self) -> Self {
        let attribute = r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type=""#;
        self.0
            .extend(["<", name, attribute, kind, "\">", &content.0, "</", name, ">"]);
        self
    }

    /// Adds an element that was parsed.
    pub(crate) fn element(self, element: &Element) -> Self {
        self.append(Self(element.to_xml()))
    }

    /// Adds the elements of `rest`.
    pub(crate) fn append(mut self, rest: Self) -> Self {
        self.0 += &rest.0;
        self
    }

    /// Adds one element `name` for each of the `contents`.
    pub(crate) fn children(self, name: &str, contents: impl IntoIterator<Item = Self>) -> Self {
        contents.into_iter().fold(self, |xml, content| xml.child(name, content))
    }

    /// Returns the element `root` around these elements.
    pub(crate) fn into_root(self, root: &str) -> String {
        Self::default().child(root, self).0
    }
}

/// Writes the control characters in the XML document of `response` as references, as S3 does. A parser would read a bare carriage
/// return as a line feed, and so as part of another key. The bytes of an object are never touched, because they are a stream.
pub(crate) fn escape_controls(response: &mut HttpResponse) {
    let needs_reference = |byte: u8| byte < b' ' && byte != b'\t' && byte != b'\n';
    let bytes = response.body().bytes().unwrap_or_default();
    let document = str::from_utf8(&bytes).unwrap_or_default();
    if !document.starts_with('<') || !document.bytes().any(needs_reference) {
        return;
    }
    let mut escaped = String::with_capacity(document.len());
    for character in document.chars() {
        match u8::try_from(character) {
            Ok(byte) if needs_reference(byte) => write!(escaped, "&#{byte};").expect("the text is written to memory"),
            _ => escaped.push(character),
        }
    }
    *response.body_mut() = escaped.into();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_can_add_markup() {
        let inner = Xml::default()
            .text("Key", "<a>&\"'")
            .optional("Size", None::<u8>)
            .etag("</ETag>");
        assert_eq!(
            Xml::default().children("C", [inner, Xml::default()]).into_root("R"),
            "<R><C><Key>&lt;a&gt;&amp;&quot;&apos;</Key><ETag>\"&lt;/ETag&gt;\"</ETag></C><C></C></R>"
        );
    }
}
