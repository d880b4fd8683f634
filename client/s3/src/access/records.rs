//! Records: hidden copies of the attributes that decide access.
//!
//! Access keys, ACLs and the settings of a bucket are ordinary extended attributes, which gateways of every release read. Programs
//! that copy or restore files carry such attributes along, and would thereby bring back access that has since been withdrawn. So
//! from feature level 4 on, a gateway also stores each value in a hidden attribute, which the masters neither list nor copy.
//!
//! An ordinary marker says that a record was written. A copy gets the marker without the record, which distinguishes it from a file
//! that an earlier release has written.

use gabion_client::{AttributeChange, Metadata};
use gabion_protocol::access::hidden::HIDDEN_PREFIX;

use crate::objects::attributes;

/// Returns the name of the hidden attribute for `name`.
pub(crate) fn hidden(name: &str) -> String {
    format!("{HIDDEN_PREFIX}{name}")
}

/// Returns the name of the marker. It sorts before `name`, so a program that copies attributes one by one sets it first.
fn marker(name: &str) -> String {
    format!("recorded.{name}")
}

/// Returns `name` itself, and the attributes that [`find`] needs for it.
pub(crate) fn names(name: &str) -> [String; 3] {
    [name.to_owned(), hidden(name), marker(name)]
}

/// Returns the record of the attribute `name`, or `None` if it was never recorded. The record is empty if the attribute was removed,
/// or if `file` is a copy.
pub(crate) fn find<'a>(file: &'a Metadata, name: &str) -> Option<&'a [u8]> {
    let is_copy = || file.attribute(&marker(name)).map(|_| &[][..]);
    file.attribute(&hidden(name)).or_else(is_copy)
}

/// Returns the changes that record `value` for the attribute `name`.
pub(crate) fn write(name: &str, value: impl Into<Vec<u8>>) -> [AttributeChange; 2] {
    [attributes::set(hidden(name), value), attributes::set(marker(name), "")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let golden = [
            attributes::set("\0hidden:s3.acl", "1"),
            attributes::set("recorded.s3.acl", ""),
        ];
        assert_eq!(write("s3.acl", "1"), golden);
    }
}
