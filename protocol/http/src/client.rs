//! The settings that all of Gabion's HTTP clients share.

use std::error::Error;
use std::sync::Arc;

use reqwest::redirect::Policy;

/// Returns the builder of a client that follows no redirects, so that credentials reach only the server that was named.
pub fn client() -> reqwest::ClientBuilder {
    // This fails if the process already has a provider, which is as good.
    let _ = Arc::unwrap_or_clone(crate::tls::provider()).install_default();
    reqwest::Client::builder().redirect(Policy::none())
}

/// Returns the message of `error`, followed by those of its causes. An error of `reqwest` alone does not say what went wrong.
pub fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
