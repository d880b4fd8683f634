//! Logs an event for each change that an operator makes to the cluster, with the operator's name.
//!
//! The commands themselves do not carry that name, so the event is a command of its own, logged before the operator gets the
//! answer. A leader that fails between the two leaves a change without its event. Quotas are left out: they are about
//! paths, and events are shown where paths must not be.

use std::time::Duration;

use gabion_protocol::ids::{ServerId, StateTime};
use gabion_protocol::keys::{Identity, hex};
use gabion_protocol::messages::master::{Admin, Call, ErasureRequest, Op, StorageRequest};
use gabion_protocol::text::rough_span;

use crate::server::shared::Master;
use crate::server_rows::ServerRows;
use gabion_state::key::Condition;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{balance, conditions, read};

/// The code of these events.
const CODE: &str = "OPERATOR_CHANGE";

/// Something in the rows that operators set.
#[derive(Debug, Clone, Copy)]
enum Setting {
    AdminState(ServerId),
    Balance,
    Level,
}

impl Setting {
    /// Returns its name and its value in words, with times counted from `now`.
    fn describe(self, rows: &dyn Rows, now: StateTime) -> Result<(String, String), RowsError> {
        Ok(match self {
            Self::Level => ("feature level".to_owned(), read::level(rows)?.to_string()),
            Self::Balance => {
                let value = if balance::runs(rows)? { "running" } else { "stopped" };
                ("balance".to_owned(), value.to_owned())
            }
            Self::AdminState(id) => {
                let name = read::server(rows, id)?.map(|row| row.name);
                let value = match (&name, conditions::of(rows, id)?) {
                    (None, _) | (_, Some(Condition::Removing { .. })) => "removed".to_owned(),
                    (_, None) => "in service".to_owned(),
                    (_, Some(Condition::Draining)) => "draining".to_owned(),
                    (_, Some(Condition::Maintenance { until })) => {
                        let left = Duration::from_millis(until.0.saturating_sub(now.0));
                        format!("in maintenance for {}", rough_span(left))
                    }
                };
                (format!("chunkserver {}", name.unwrap_or_default()), value)
            }
        })
    }
}

/// What an operator's request is about to change.
#[derive(Debug, Default)]
pub(in crate::server) struct Audit {
    now: StateTime,
    /// The settings with their names and old values. One that stays as it is gets no event, so a repeated request has none.
    before: Vec<(Setting, (String, String))>,
    /// What the request does, if it is more than a setting.
    action: Option<String>,
}

impl Master {
    /// Returns what `call` is about to change; `None` if it changes nothing of the cluster itself.
    pub(in crate::server) async fn begin_audit(&self, operator: &Identity, call: &Call) -> Option<Audit> {
        let settings = call.commands().iter().filter_map(|call| match &call.command.op {
            Op::SetCondition { server, .. } => Some(Setting::AdminState(*server)),
            Op::SetBalance { .. } => Some(Setting::Balance),
            _ => None,
        });
        let (mut settings, mut action): (Vec<_>, _) = (settings.collect(), None);
        match call {
            Call::Admin(Admin::FinishUpgrade { .. }) => settings.push(Setting::Level),
            // After these two, this master can log nothing any more.
            Call::Admin(Admin::TransferLeader { to }) if *to != Some(self.id) => {
                let text = format!("asked m{} to transfer leadership", self.id);
                self.log_note(CODE, &text, Some(operator)).await;
            }
            Call::Admin(Admin::RemoveMaster { id } | Admin::AddMaster { replaces: Some(id), .. }) if *id == self.id => {
                let text = format!("asked the leader (m{id}) to leave the cluster");
                self.log_note(CODE, &text, Some(operator)).await;
            }
            Call::Admin(admin) if !admin.is_read_only() => {
                action = describe(admin, &*self.server_rows().await.ok()?);
            }
            _ if settings.is_empty() => return None,
            _ => {}
        }
        let (now, mut before) = (self.read_stale(|view| read::now(view)).await.ok()?, Vec::new());
        for setting in settings {
            let old = self.read_stale(move |view| setting.describe(view, now)).await;
            before.push((setting, old.ok()?));
        }
        Some(Audit { now, before, action })
    }

    /// Logs the events of a request that has succeeded.
    pub(in crate::server) async fn finish_audit(&self, operator: &Identity, Audit { now, before, action }: Audit) {
        for (setting, (name, old)) in before {
            if let Ok((_, new)) = self.read_stale(move |view| setting.describe(view, now)).await
                && new != old
            {
                self.log_note(CODE, &format!("{name}: {old} -> {new}"), Some(operator))
                    .await;
            }
        }
        if let Some(action) = action {
            self.log_note(CODE, &action, Some(operator)).await;
        }
        self.memory.health.outdate_overview();
    }
}

/// Says what `admin` has done; `None` if that is no change, or gets its event elsewhere.
fn describe(admin: &Admin, servers: &ServerRows) -> Option<String> {
    let name = |id: &ServerId| match servers.get(*id) {
        Some(row) if !row.retired => row.name.clone(),
        _ => format!("chunkserver number {id}"),
    };
    Some(match admin {
        Admin::AddMaster {
            id,
            raft_address,
            replaces,
            ..
        } => {
            let instead = replaces.map(|old| format!(" to replace m{old}"));
            format!("added master m{id} at {raft_address}{}", instead.unwrap_or_default())
        }
        Admin::RemoveMaster { id } => format!("removed master m{id}"),
        Admin::StartScrub { servers, .. } if servers.is_empty() => "started a scrub on all chunkservers".to_owned(),
        Admin::StartScrub { servers, .. } => {
            format!(
                "started a scrub on {}",
                servers.iter().map(name).collect::<Vec<_>>().join(", ")
            )
        }
        Admin::AcceptUnknown { server } => {
            format!("approved the removal of the unknown replicas on {}", name(server))
        }
        Admin::DrainDisk {
            server, disk, drain, ..
        } => {
            let verb = if *drain { "began" } else { "cancelled" };
            format!("{verb} the drain of disk {} of {}", hex(disk), name(server))
        }
        Admin::Backup(_) => "created a backup".to_owned(),
        Admin::Restore(_) => "finished the restore".to_owned(),
        Admin::Erasure(ErasureRequest::Set { path, .. }) => format!("set the erasure-coding policy of {path}"),
        Admin::Erasure(ErasureRequest::Clear { path }) => format!("cleared the erasure-coding policy of {path}"),
        Admin::Storage(StorageRequest::Set { policy: Some(_), .. }) => "set a storage policy".to_owned(),
        Admin::Storage(StorageRequest::Set { policy: None, .. }) => "cleared a storage policy".to_owned(),
        // A script may repair thousands of chunks, which would push all other events out.
        Admin::RepairChunk { .. }
        | Admin::Erasure(_)
        | Admin::Storage(_)
        | Admin::Shares(_)
        | Admin::Space(_)
        | Admin::MarkHash
        | Admin::Nonce
        | Admin::Snapshot
        | Admin::TransferLeader { .. }
        | Admin::FinishUpgrade { .. }
        | Admin::Mute { .. }
        | Admin::Keys(_)
        | Admin::Roots(_)
        | Admin::Holders(_)
        | Admin::Audit(_)
        | Admin::Settings { .. }
        | Admin::ChangeSetting { .. }
        | Admin::TlsStatus
        | Admin::SetTls { .. }
        | Admin::ScrubStatus
        | Admin::InventoryStatus
        | Admin::Retired9(_)
        | Admin::DiskPage { .. }
        | Admin::InspectChunk { .. }
        | Admin::LookUpChunks { .. }
        | Admin::LookUpInode { .. }
        | Admin::UpgradeStatus
        | Admin::Overview
        | Admin::Programs
        | Admin::Events { .. } => return None,
    })
}
