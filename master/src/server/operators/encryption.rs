//! Tracks which disks are encrypted. Every server tells every master, so a new leader has the reports already.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::{Subjects, checks};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{DISKS_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::{DiskEncryption, EncryptionAnswer, EncryptionCall, Response};

use crate::config::EncryptedDisks;
use crate::server::shared::{Master, read_view};
use gabion_state::events;
use gabion_state::key::HealthLog;

/// The key under which a master reports the encryption of its disk to the others, beside its settings.
pub(in crate::server) const PROFILE_KEY: &str = "disk_encryption";
/// The most reports in one answer. A disk takes 17 bytes.
const PAGE_REPORTS: usize = MESSAGE_BYTES_MAX / (32 * DISKS_MAX);

impl Master {
    /// Answers a request about the encryption of disks.
    ///
    /// # Errors
    /// As [`Self::check_reporter`] for a report; otherwise a redirect to the leader.
    pub(in crate::server) async fn encryption_call(
        &self,
        identity: &Identity,
        call: EncryptionCall,
    ) -> Result<Response, WireError> {
        let answer = match call {
            EncryptionCall::Report(report) => {
                self.check_reporter(identity, report.server, report.incarnation).await?;
                if report.disks.len() > DISKS_MAX {
                    return Err(WireError::new(
                        ErrorCode::InvalidArgument,
                        "the report lists too many disks",
                    ));
                }
                self.memory.servers.encryption.lock().insert(report.server, report);
                return Ok(Response::Done);
            }
            EncryptionCall::IsComplete => EncryptionAnswer::IsComplete(self.is_encrypted().await?),
            EncryptionCall::Reports { after } => {
                self.view().await?;
                let reports = self.memory.servers.encryption.lock();
                let following = reports.values().filter(|report| Some(report.server) > after);
                EncryptionAnswer::Reports(following.take(PAGE_REPORTS).cloned().collect())
            }
        };
        Ok(Response::Encryption(answer))
    }

    fn expects_encryption(&self) -> bool {
        self.settings().cluster.encrypted_disks == EncryptedDisks::Expected
    }

    async fn is_encrypted(&self) -> Result<bool, WireError> {
        // A master that has just started may not have applied the stored settings yet.
        self.current_settings().await?;
        if !self.expects_encryption() {
            return Ok(false);
        }
        let log = read_view(self.view().await?, |view| Ok(events::health_log(view)?)).await?;
        Ok(self.unencrypted_servers(&log).await?.is_empty())
    }

    /// Returns the servers with a disk that should be encrypted, but is not known to be.
    ///
    /// A server that has been down since this master started counts only if the finding is open in `log`. That way, neither does a
    /// restart hide a plain disk, nor does one failed server stop all uploads that ask for encryption.
    pub(super) async fn unencrypted_servers(&self, log: &HealthLog) -> Result<Subjects, WireError> {
        if !self.expects_encryption() {
            return Ok(Subjects::new());
        }
        let all = self.weakest_disks().await?;
        let is_open = log.open.contains_key(checks::DISK_NOT_ENCRYPTED.code);
        let describe = |(name, encryption)| {
            let why = match encryption {
                Some(DiskEncryption::No) => "a disk is not encrypted",
                Some(DiskEncryption::Unknown) => "it cannot tell whether a disk is encrypted",
                None if is_open => "it has not reported its disks to this master",
                None | Some(DiskEncryption::Declared | DiskEncryption::Yes) => return None,
            };
            Some((name, why.to_owned()))
        };
        Ok(all.into_iter().filter_map(describe).collect())
    }

    /// Checks that the setting `key` can get `value`. [`Self::unencrypted_servers`] trusts a server that is down, so every server must
    /// have reported its disks before encryption is expected.
    ///
    /// # Errors
    /// `Busy` while a report is missing, so that the client waits for it.
    pub(super) async fn check_encryption_change(&self, key: &str, value: Option<&str>) -> Result<(), WireError> {
        if (key, value) != ("cluster.encrypted_disks", Some("expected")) {
            return Ok(());
        }
        let all = self.weakest_disks().await?;
        let Some((name, _)) = all.iter().find(|(_, weakest)| weakest.is_none()) else {
            return Ok(());
        };
        let message = format!("cannot change {key}: {name} has not reported its disks");
        Err(WireError::new(ErrorCode::Busy, message).help("start, upgrade or remove that server"))
    }

    /// Returns the name of each server, and the weakest encryption among its disks if it has reported them.
    async fn weakest_disks(&self) -> Result<Vec<(String, Option<DiskEncryption>)>, WireError> {
        let mut all = vec![(format!("m{}", self.id), Some(self.disk_encryption))];
        for (id, settings) in self.raft.peer_settings() {
            let reported = settings.map(|mut settings| settings.remove(PROFILE_KEY).unwrap_or_default());
            all.push((format!("m{id}"), reported.as_deref().map(DiskEncryption::from_name)));
        }
        let servers = self.server_programs().await?;
        let reports = self.memory.servers.encryption.lock();
        for server in servers {
            let report = reports.get(&server.server);
            let weakest = report.and_then(|report| report.disks.iter().map(|(_, value)| *value).min());
            all.push((server.name, weakest));
        }
        Ok(all)
    }
}
