//! Keeps the settings in effect on this master up to date, logs warnings about its configuration, and answers operators'
//! requests to read and change settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{Response, SettingChange};

use super::events::note_event;
use crate::server::shared::{Master, just_beginning, liveness_timeouts, read_view};
use crate::server::workers::worker::{Pace, Round, Worker};
use crate::settings::{self, ClusterState, Survey, effective, member_warnings};
use gabion_raft::MasterNode;
use gabion_raft::store::state_db::View;

/// Interval at which a master looks for changed settings. The leader applies its own changes immediately.
const PERIOD: Duration = Duration::from_secs(1);

/// Applies changed settings, and logs each warning about the configuration when it first applies.
#[derive(Default)]
pub(in crate::server) struct SettingsWatch {
    /// What the warnings were last derived from: the cluster's settings, the members, and the other masters' settings.
    compared: Option<Compared>,
    logged: Vec<String>,
}

type Compared = (
    Option<ClusterState>,
    BTreeMap<u64, MasterNode>,
    BTreeMap<u64, Option<BTreeMap<String, String>>>,
);

impl Worker for SettingsWatch {
    const NAME: &str = "settings";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let refreshed = master.refresh_settings(master.raft.stale_view().await).await;
        let inputs = (
            refreshed.as_ref().ok().cloned(),
            master.raft.nodes(),
            master.raft.peer_settings(),
        );
        if self.compared.as_ref() != Some(&inputs) {
            let (cluster, members, _) = self.compared.insert(inputs);
            let mut warnings = member_warnings(&master.config, members);
            if let Some(cluster) = cluster {
                warnings.extend(master.survey(cluster.clone()).list(None).warnings);
            }
            for warning in warnings.iter().filter(|warning| !self.logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            self.logged = warnings;
        }
        refreshed.map(drop)
    }
}

impl Master {
    /// Puts the settings in `view` into effect, unless newer ones are in effect already, and returns them.
    ///
    /// # Errors
    /// If the cluster is still being created, or the rows cannot be read.
    pub(in crate::server) async fn refresh_settings(&self, view: View) -> Result<ClusterState, WireError> {
        let cluster = read_view(view, |view| Ok(ClusterState::read(view)?)).await?;
        let cluster = cluster.ok_or_else(just_beginning)?;
        self.tls.learn(cluster.tls());
        let mut current = self.in_effect.lock();
        if cluster.set.version > current.0 {
            let config = effective(&self.config, &cluster);
            self.fleet.set_timeouts(liveness_timeouts(&config));
            self.memory.shares.limits.lock().load(&cluster.set.values);
            *current = (cluster.set.version, Arc::new(config));
            tracing::info!(settings = ?cluster.set.values, "applied the settings that were changed with `gabion admin \
                config`");
        }
        Ok(cluster)
    }

    /// As [`Self::refresh_settings`], from the leader's current rows.
    pub(in crate::server) async fn current_settings(&self) -> Result<ClusterState, WireError> {
        self.refresh_settings(self.view().await?).await
    }

    fn survey(&self, cluster: ClusterState) -> Survey {
        let peers = self.raft.peer_settings().into_iter();
        let peers = peers.filter_map(|(id, settings)| Some((id, settings?)));
        Survey::new(&self.config, peers.collect(), cluster)
    }

    /// Answers an operator's request for the setting `key`, or for all settings.
    ///
    /// # Errors
    /// If there is no such setting; or a redirect to the leader.
    pub(super) async fn list_settings(&self, key: Option<&str>) -> Result<Response, WireError> {
        let only = key.map(settings::find).transpose()?;
        let cluster = self.current_settings().await?;
        let mut list = self.survey(cluster).list(only);
        let peers = self.raft.peer_settings().into_iter();
        list.warnings
            .extend(peers.filter(|(_, settings)| settings.is_none()).map(|(id, _)| {
                format!("the configuration of m{id} could not be checked, because that master has not responded")
            }));
        Ok(Response::Settings(list))
    }

    /// Sets the setting `key` to `value`, or resets it if that is `None`. Without `apply`, the change is only planned.
    ///
    /// # Errors
    /// If the change is not valid; or a redirect to the leader.
    pub(super) async fn change_setting(
        &self,
        operator: &Identity,
        key: &str,
        value: Option<&str>,
        apply: bool,
    ) -> Result<Response, WireError> {
        let setting = settings::find(key)?;
        let cluster = self.current_settings().await?;
        let (change, update) = self.survey(cluster).plan(setting, value)?;
        let cannot = format!("cannot change {}", change.new.key);
        let event = note_event("OPERATOR_CHANGE", &describe(&change, value.is_none()), Some(operator));
        let planned = update.map(|update| (update.value.clone(), settings::command_for(update, event)));
        if planned.is_some() {
            self.check_encryption_change(&change.new.key, change.new.value.as_deref())
                .await?;
        }
        if let Some((wanted, command)) = planned.filter(|_| apply) {
            self.propose(&command).await?;
            let cluster = self.current_settings().await?;
            if cluster.set.values.get(&change.new.key) != wanted.as_ref() {
                // The client repeats the request, which is then validated against the other change.
                let message = format!("{cannot} right now: another change was made at the same time");
                return Err(WireError::new(ErrorCode::Busy, message));
            }
        }
        Ok(Response::SettingChange(Box::new(change)))
    }
}

/// Returns the text of the event for `change`.
fn describe(change: &SettingChange, is_reset: bool) -> String {
    let [old, new] = [&change.old, &change.new].map(|setting| setting.value.as_deref().unwrap_or_default());
    let reset = if is_reset { " (reset)" } else { "" };
    format!("{}: {old} -> {new}{reset}", change.new.key)
}
