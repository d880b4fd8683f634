//! Creates, withdraws and follows links with the console's own code. Each call starts a console, which keeps nothing between requests.

use gabion_client::{ClientTls, FsPath, Role};
use gabion_web::LinkCall;

use crate::tree::site::WAIT;
use crate::workload::path;
use crate::{cluster, run};

/// The key of the console that has links.
pub(super) const SHARER: &str = "sharer";

/// Returns the directory of that console's sessions.
pub(super) fn state() -> FsPath {
    path("/.web")
}

pub(super) async fn call(call: LinkCall<'_>) -> Result<String, String> {
    let config = cluster::client_config(Role::Client, SHARER).with_tls(Some(ClientTls::Require));
    Box::pin(call.run(config, state())).await
}

/// Repeats a call until it succeeds, and returns the link's token.
pub(super) async fn insist(wanted: LinkCall<'_>) -> String {
    let mut token = None;
    run::until(&format!("the console accepts {wanted:?}"), WAIT, async || {
        let answer = call(wanted).await;
        token = answer
            .inspect_err(|why| tracing::info!(%why, "the console has refused"))
            .ok();
        token.is_some()
    })
    .await;
    token.expect("the call has succeeded")
}
