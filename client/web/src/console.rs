//! What all requests share.

use std::sync::Weak;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::records::Records;
use crate::sign_in::people::People;
use crate::sign_in::provider::Provider;

/// How people get in.
pub(crate) enum Method {
    /// With this code, until it has been used.
    Code(Mutex<Option<String>>),
    Provider(Box<Provider>),
}

pub(crate) struct Console {
    pub(crate) method: Method,
    pub(crate) people: People,
    pub(crate) records: Records,
    /// The scheme, host and port at which browsers reach the console, if the operator has named them.
    pub(crate) origin: Option<String>,
    pub(crate) is_https: bool,
    /// Whom people should ask for access.
    pub(crate) contact: String,
    /// Wakes the task that asks the provider about people.
    pub(crate) has_expiring_token: Notify,
    /// For work that must outlive its request.
    pub(crate) this: Weak<Self>,
}
