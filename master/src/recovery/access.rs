//! What a restore does about access that may have been closed after its source was written.
//!
//! The source cannot show such changes, so a restore assumes that there were some. The restored cluster suspends all client keys
//! and requires TLS until an operator decides otherwise.

use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{DefaultAccess, KeyChange};
use gabion_protocol::text::count;
use gabion_protocol::tls::TlsMode;

use crate::settings::ClusterState;
use crate::settings::{TLS_KEY, store};
use gabion_state::access::keys;
use gabion_state::events::note;
use gabion_state::recovery::RecoveryStep;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, settings};

/// How a restore treats access.
#[derive(Debug, Clone, Copy)]
pub(super) struct AccessPlan {
    /// Whether the restore has no source.
    pub(super) is_empty: bool,
    /// Whether the operator has stated that the source's settings are safe to use.
    pub(super) keeps_access: bool,
}

impl AccessPlan {
    /// Says which security settings are lost, and what the restore does about that.
    pub(super) fn describe(self) -> String {
        let lost = match self.is_empty {
            true => "These security settings are lost:",
            false => "Any later changes to these security settings are lost:",
        };
        let default = match self.is_empty {
            true => " Keys without a grant will have no access.",
            false => "",
        };
        let action = match self.keeps_access {
            true => "Warning: because of --keep-access, client keys will work immediately, and TLS will not be required unless \
                     the restored settings say so. Access that was closed in the lost settings will be open again."
                .to_owned(),
            false => format!(
                "To keep closed access closed, the restored cluster will require TLS, and will suspend all client keys until \
                 you run `gabion admin key resume`.{default} Mounts and S3 gateways are suspended even if they use \
                 an operator key.\n\
                 Operator keys work for the recovery as soon as one chunkserver has reported the revoked keys. A key whose \
                 revocation that chunkserver has missed works too, until another one reports it or you revoke it again."
            ),
        };
        format!(
            "{lost}\n  \
             - the grants of client keys, and the default for keys without a grant\n  \
             - revoked keys, unless a chunkserver has stored the revocation\n  \
             - the TLS mode\n  \
             - S3 access keys (a removed one comes back), bucket policies, ACLs and public access blocks\n  \
             - the owners and permissions of files\n  \
             - the records of the audit trail\n\
             {action}"
        )
    }

    /// Returns the commands to apply to `rows`, in which the new timeline has begun. `by` is the restored master.
    pub(super) fn commands(self, rows: &dyn Rows, by: &Identity, wall_ms: i64) -> Result<Vec<Command>, RowsError> {
        let by = by.clone();
        if self.keeps_access {
            let text = "the restore kept the client keys working, because of --keep-access";
            let event = note("KEYS_CHANGED", text, wall_ms);
            return Ok(vec![Command::Recovery(RecoveryStep::Resume { by, event })]);
        }
        let event = note("OPERATOR_CHANGE", "the restore set the TLS mode to require", wall_ms);
        let (after, mode) = (settings::stored(rows)?.version, TlsMode::Require.to_string());
        let mut commands = vec![store(after, TLS_KEY, Some(mode), event)];
        if self.is_empty {
            let text = "the restore removed all access from client keys without grants";
            let (change, event) = (
                KeyChange::Default(DefaultAccess::None),
                note("KEYS_CHANGED", text, wall_ms),
            );
            commands.push(Command::ChangeKeys { by, change, event });
        }
        Ok(commands)
    }
}

/// Says what the restored `rows` allow, for the operator to compare with what they remember.
pub(super) fn describe_restored(rows: &dyn Rows) -> Result<String, RowsError> {
    let policy = keys::policy(rows)?.unwrap_or_default();
    let revoked = keys::all(rows)?.iter().filter(|key| key.is_revoked).count();
    let default = match policy.default {
        DefaultAccess::Full => "full",
        DefaultAccess::None => "none",
    };
    let tls = ClusterState::read(rows)?.map_or(TlsMode::Off, |cluster| cluster.tls().mode);
    Ok(format!(
        "The restored metadata had these settings: TLS mode {tls}, default access {default}, {} with grants, {revoked} revoked.",
        count(policy.confined_keys, "key")
    ))
}
