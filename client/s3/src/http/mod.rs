//! HTTP: connections, and the heads and bodies of requests and responses.

pub(crate) mod address;
pub(crate) mod chunked;
pub(crate) mod encoded_words;
pub(crate) mod headers;
pub(crate) mod network;
pub(crate) mod normalize;
pub(crate) mod probes;
pub(crate) mod proxies;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod server;
