//! HTTP: connections, and the heads and bodies of requests.

pub(crate) mod address;
pub(crate) mod chunked;
pub(crate) mod encoded_words;
pub(crate) mod headers;
pub(crate) mod normalize;
pub(crate) mod request;
pub(crate) mod server;
