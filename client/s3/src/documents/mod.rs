//! Reads and writes the XML and JSON documents of requests and responses.

pub(crate) mod json_input;
pub(crate) mod xml_input;
pub(crate) mod xml_output;
pub(crate) mod xml_tree;
