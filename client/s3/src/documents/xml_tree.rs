//! An XML document as a tree.
//!
//! Documents decide what is public and what is deleted, so they are read strictly. For example, `<Filter>logs/</Filter>` must
//! not pass for a filter that selects everything.

use std::str::FromStr;

use quick_xml::escape::partial_escape;
use s3s::S3Result;

use crate::documents::xml_input::{self, malformed};

pub(crate) const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// An element, which holds either text or other elements.
#[derive(Debug, Default)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(super) text: String,
    pub(super) children: Vec<Self>,
}

impl Element {
    /// Returns the root of `document`. Fails with `MalformedXML` unless there is exactly one, and it is called `root`.
    pub(crate) fn parse(document: &[u8], root: &str) -> S3Result<Self> {
        xml_input::parse(document, root)?.ok_or_else(|| xml_input::not_only(root))
    }

    pub(super) fn require_no_text(&self) -> S3Result {
        self.text
            .trim_ascii()
            .is_empty()
            .ok_or_else(|| malformed(format_args!("{} must contain elements, not text", self.name)))
    }

    /// Fails if the element holds text, or an element whose name is not among `names`.
    pub(crate) fn allow_only(&self, names: &[&str]) -> S3Result {
        match self.children.iter().find(|child| !names.contains(&child.name.as_str())) {
            Some(child) => Err(malformed(format_args!("{} cannot contain {}", self.name, child.name))),
            None => self.require_no_text(),
        }
    }

    pub(crate) fn children(&self) -> &[Self] {
        &self.children
    }

    pub(crate) fn children_mut(&mut self) -> &mut [Self] {
        &mut self.children
    }

    /// Makes an element `name` with `text` the first child, in place of any that have this name.
    pub(crate) fn set_first(&mut self, name: &str, text: String) {
        self.children.retain(|child| child.name != name);
        let child = Self {
            name: name.to_owned(),
            text,
            children: Vec::new(),
        };
        self.children.insert(0, child);
    }

    /// Returns the children that are called `name`.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the child `name`, if there is one. Fails if there are several.
    pub(crate) fn optional<'a>(&'a self, name: &'a str) -> S3Result<Option<&'a Self>> {
        let mut all = self.all(name);
        match (all.next(), all.next()) {
            (first, None) => Ok(first),
            _ => Err(malformed(format_args!("{} has more than one {name}", self.name))),
        }
    }

    /// Returns the child `name`. Fails unless there is exactly one.
    pub(crate) fn required<'a>(&'a self, name: &'a str) -> S3Result<&'a Self> {
        self.optional(name)?
            .ok_or_else(|| malformed(format_args!("{} has no {name}", self.name)))
    }

    /// Returns the text with all its spaces. Fails if the element holds other elements.
    pub(crate) fn text(&self) -> S3Result<&str> {
        match self.children.is_empty() {
            true => Ok(&self.text),
            false => Err(malformed(format_args!("{} must contain text", self.name))),
        }
    }

    /// Returns the text of the child `name`, with its spaces.
    pub(crate) fn optional_text<'a>(&'a self, name: &'a str) -> S3Result<Option<&'a str>> {
        self.optional(name)?.map(Self::text).transpose()
    }

    /// Returns the text of the child `name` without the spaces around it, unless that is missing or empty.
    pub(crate) fn word<'a>(&'a self, name: &'a str) -> S3Result<Option<&'a str>> {
        let text = self.optional_text(name)?;
        Ok(text.map(str::trim_ascii).filter(|text| !text.is_empty()))
    }

    /// Returns the child `ETag` without its quotes, unless that is missing or empty.
    pub(crate) fn etag(&self) -> S3Result<Option<&str>> {
        let etag = self
            .word("ETag")?
            .map(|etag| etag.trim_start_matches("W/").trim_matches('"'));
        Ok(etag.filter(|etag| !etag.is_empty()))
    }

    /// Returns the number, date or flag in the child `name`, if there is one. Fails if that holds anything else.
    pub(crate) fn value<T: FromStr>(&self, name: &str) -> S3Result<Option<T>> {
        let parse = |child: &Self| {
            let text = child.text()?.trim_ascii();
            let invalid = |_| malformed(format_args!("{text:?} is not a valid value for {name}"));
            text.to_ascii_lowercase().parse().map_err(invalid)
        };
        self.optional(name)?.map(parse).transpose()
    }

    /// Returns the element as XML, without a declaration or a namespace.
    pub(crate) fn to_xml(&self) -> String {
        let children: String = self.children.iter().map(Self::to_xml).collect();
        let (name, text) = (&self.name, partial_escape(&self.text));
        format!("<{name}>{text}{children}</{name}>")
    }
}

/// Returns the document of a response whose root element is `root`.
pub(crate) fn document(root: &str) -> String {
    let root = root.replacen('>', &format!(" xmlns=\"{NAMESPACE}\">"), 1);
    format!("{DECLARATION}{root}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_that_is_written_reads_the_same() {
        let sent = "<s:A xmlns:s='x'>\r\n <B> &lt;&#13;<![CDATA[&]]></B>\n<C/></s:A>";
        let written = Element::parse(sent.as_bytes(), "A").unwrap().to_xml();
        assert_eq!(written, "<A><B> &lt;&#13;&amp;</B><C></C></A>");
        assert_eq!(Element::parse(written.as_bytes(), "A").unwrap().to_xml(), written);
    }

    #[test]
    fn nothing_in_a_document_is_overlooked() {
        for sent in ["", "<B/>", "<A/><A/>", "<A>x<B/></A>", "<A><B/>x</A>", "</A>"] {
            assert!(Element::parse(sent.as_bytes(), "A").is_err(), "{sent}");
        }
    }
}
