//! HTTP: connections, requests and responses.

pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod server;
