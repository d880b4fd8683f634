//! Finds the setting that an operator means. The settings are declared in [`crate::config`].

use std::sync::LazyLock;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::settings::Setting;
use gabion_protocol::text::cut;

use crate::config::Config;

/// The key of the TLS mode.
pub(crate) const TLS_KEY: &str = "cluster.tls";
/// The key of the limit on retentions.
pub(crate) const RETENTION_KEY: &str = "cluster.max_retention";
/// The key that says where file locks apply.
pub(super) const LOCKS_KEY: &str = "cluster.locks";

/// Every setting in the tables of a master's configuration. The keys outside the tables describe one process.
pub(super) static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let all = Config::settings().into_iter();
    all.filter(|setting| setting.key.contains('.')).collect()
});

/// Longest part of an operator's text that an error repeats.
pub(super) const ECHO_BYTES_MAX: usize = 80;

/// Returns the error for a request that would fail again if it were repeated.
pub(super) fn invalid(message: String) -> WireError {
    WireError::new(ErrorCode::InvalidArgument, message).action(Action::GiveUp)
}

/// Returns the setting that an operator means by `key`. Letter case does not matter, and `-` counts as `_`.
///
/// # Errors
/// [`ErrorCode::InvalidArgument`] if there is no such setting, or if it belongs to a single process.
pub(crate) fn find(key: &str) -> Result<&'static Setting, WireError> {
    let wanted = key.trim().to_lowercase().replace('-', "_");
    if let Some(setting) = SETTINGS.iter().find(|setting| setting.key == wanted) {
        return Ok(setting);
    }
    if Config::settings().iter().any(|setting| setting.key == wanted) {
        let error = invalid(format!(
            "{wanted} is configured separately for each server, not for the whole cluster"
        ));
        return Err(error.help(
            "to change it, edit the configuration file of that server and restart it; --print-config shows the values that are set",
        ));
    }
    let shares_a_word = |key: &&str| key.split('.').any(|word| wanted.split('.').any(|typed| typed == word));
    let similar: Vec<_> = SETTINGS
        .iter()
        .map(|setting| setting.key)
        .filter(shares_a_word)
        .collect();
    let error = invalid(format!("there is no setting {:?}", cut(key, ECHO_BYTES_MAX)));
    Err(error.help(match similar.is_empty() {
        true => "list the cluster's settings with `gabion admin config list`; to change a setting of a chunkserver, edit the \
                 configuration file of that chunkserver and restart it".to_owned(),
        false => format!("did you mean one of these: {}", similar.join(", ")),
    }))
}
