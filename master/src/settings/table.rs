//! The table of the masters' settings. A new setting is a field in `config`, and one line here.

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::text::cut;

use Kind::{Fixed, Online, Restart, RestartAll, Stored};

/// How a setting gets its value, and how it changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A command sets it for the whole cluster. Until then, the configuration of the leading master applies. The code that
    /// uses it must read it from the settings in effect each time.
    Online,
    /// It is stored when the cluster is created, and only a command changes it. The text says what a change affects.
    Stored(&'static str),
    /// It is stored when the cluster is created, and cannot be set. The text says why.
    Fixed(&'static str),
    /// Each master reads it when it starts. Masters may differ in it.
    Restart,
    /// As [`Kind::Restart`], but the cluster's behaviour follows the leader's value, so all masters should agree.
    RestartAll,
}

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    pub(super) key: &'static str,
    pub(super) kind: Kind,
}

const fn setting(key: &'static str, kind: Kind) -> Setting {
    Setting { key, kind }
}

/// The key of the TLS mode.
pub(crate) const TLS_KEY: &str = "cluster.tls";
/// The key that says where file locks apply.
pub(super) const LOCKS_KEY: &str = "cluster.locks";

/// Every setting in the tables of a master's configuration.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    setting("cluster.replicas", Stored(
        "A change applies to new files only. Mounts, gateways and other programs that are already running keep using \
         the previous replica count for small files until you restart them",
    )),
    setting("cluster.chunk_size", Stored("A change applies to new files only")),
    setting("cluster.trash", Stored(
        "A change applies only to files that are deleted afterwards. A value of 0s makes deletions permanent. \
         Entries that are already in the trash keep their expiry time",
    )),
    setting("cluster.level", Fixed("The feature level cannot be lowered. To raise it, run `gabion admin upgrade \
        finish`")),
    setting(TLS_KEY, Fixed("The TLS mode has commands of its own. To change it, see `gabion admin tls --help`")),
    setting(LOCKS_KEY, Stored("A change applies to new mounts only, so remount those that are running")),
    setting("timing.suspect", Online),
    setting("timing.lost", Online),
    setting("timing.token", Fixed("Deleted data is kept until all access tokens for it have expired. The masters can \
        calculate when that happens only if the token lifetime never changes")),
    setting("timing.upload_lease", Fixed("Uploads in progress rely on the lease period that they started with")),
    setting("timing.session", Fixed("If the session lifetime changed, a retried command could run twice")),
    setting("timing.placement_wait", Online),
    setting("timing.tick", RestartAll),
    setting("timing.stop", Restart),
    setting("raft.snapshot_every", Restart),
    setting("raft.keep_log", Restart),
    setting("raft.keep_log_size", Restart),
    setting("raft.heartbeat", Restart),
    setting("raft.lease_reads", RestartAll),
    setting("repair.urgent", Online),
    setting("repair.hold_back", Online),
    setting("repair.source", Online),
    setting("repair.target", Online),
    setting("repair.cluster", Online),
    setting("balance.threshold", Online),
    setting("balance.budget", Online),
    setting("inventory.keep_unknown", Online),
    setting("inventory.quiet", Online),
    setting("health.free_percent", Online),
    setting("health.scrub_age", Online),
    setting("health.backup_age", Online),
    setting("health.probe_addresses", Online),
    setting("health.grace_max", Online),
    setting("memory.cache", Restart),
    setting("memory.write_buffer", Restart),
    setting("memory.write_buffers", Restart),
];

/// Returns what an operator should know about a setting whose effect depends on the size of the cluster.
pub(super) fn size_note(key: &str) -> Option<&'static str> {
    Some(match key {
        "repair.source" | "repair.target" => {
            "By default, a chunkserver with more than two disks gets more than the value shown. Setting repair.source or \
             repair.target, even to this value, turns that off for both"
        }
        "repair.cluster" => {
            "The default does not apply to more than 64 chunkservers, but a value that is set always applies"
        }
        "repair.hold_back" => "It applies only to a cluster of more than 64 chunkservers",
        _ => return None,
    })
}

/// The keys that describe one process, each group with the kind of process that reads them.
#[rustfmt::skip]
const PROCESS_KEYS: [(&str, &[&str]); 3] = [
    ("master", &[
        "id", "join", "dir", "members", "raft_listen", "raft_advertise", "client_listen", "client_advertise",
        "previous_key_file",
    ]),
    ("chunkserver", &[
        "name", "dirs", "listen", "advertise", "masters", "rack", "direct_io", "write_memory", "scrub_period", "scrub_rate",
    ]),
    ("master or chunkserver", &[
        "key_file", "insecure", "http", "http_token_file", "http_certificate", "http_private_key", "reserve",
        "client_connections",
    ]),
];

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
pub(crate) fn find(key: &str) -> Result<Setting, WireError> {
    let wanted = key.trim().to_lowercase().replace('-', "_");
    if let Some(setting) = SETTINGS.iter().find(|setting| setting.key == wanted) {
        return Ok(*setting);
    }
    if let Some((process, _)) = PROCESS_KEYS.iter().find(|(_, keys)| keys.contains(&wanted.as_str())) {
        let error = invalid(format!(
            "{wanted} is configured separately for each {process}, not for the whole cluster"
        ));
        return Err(error.help(format!(
            "to change it, edit the configuration file of that {process} and restart it; --print-config shows the values that are set"
        )));
    }
    let shares_a_word = |key: &&str| key.split('.').any(|word| wanted.split('.').any(|typed| typed == word));
    let similar: Vec<_> = SETTINGS
        .iter()
        .map(|setting| setting.key)
        .filter(shares_a_word)
        .collect();
    let error = invalid(format!("there is no setting {:?}", cut(key, ECHO_BYTES_MAX)));
    Err(error.help(match similar.is_empty() {
        true => "list all settings with `gabion admin config list`".to_owned(),
        false => format!("did you mean one of these: {}", similar.join(", ")),
    }))
}
