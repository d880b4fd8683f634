//! Confines a query to its key's rights, and names the sender of a command so that `apply` can do the same.

use std::sync::atomic::Ordering;

use gabion_protocol::Feature;
use gabion_protocol::error::WireError;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::AUDIT_USER_BYTES_MAX;
use gabion_protocol::messages::master::CommandFields;
use gabion_protocol::text::cut;

use super::revocation::revoked;
use crate::server::shared::{Master, read_with};
use gabion_raft::store::state_db::View;
use gabion_state::access::keys::{self, Standing};
use gabion_state::rows::RowsError;
use gabion_state::{ClientRequest, Command, Sender, read};

/// Turns the requests of one client into commands for the log.
pub(in crate::server) enum CommandSource {
    /// The cluster's feature level is too low to log a sender.
    Anonymous,
    Known(Sender, CommandFields),
}

impl CommandSource {
    /// Returns the command that carries `request`.
    pub(in crate::server) fn command(&self, request: ClientRequest) -> Command {
        let Self::Known(sender, fields) = self else {
            return Command::Client(request);
        };
        let (sender, fields) = (sender.clone(), fields.clone());
        match fields.level() {
            None => Command::ClientAs { sender, request },
            Some(_) => Command::ClientWithFields {
                sender,
                request,
                fields,
            },
        }
    }
}

impl Master {
    /// Returns the source of the commands that `asker` sends for `user`. The sender is logged only if the feature level allows.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn command_source(
        &self,
        asker: &Identity,
        user: Option<&str>,
        fields: CommandFields,
    ) -> Result<CommandSource, WireError> {
        if fields.level().is_none() && !self.has_seen_level(Feature::Access.level()).await? {
            return Ok(CommandSource::Anonymous);
        }
        let sender = Sender {
            key: asker.holder(),
            user: user.map(|user| cut(user, AUDIT_USER_BYTES_MAX).to_owned()),
        };
        Ok(CommandSource::Known(sender, fields))
    }

    /// Returns whether this master's rows have reached the feature level `level`. Once they have, this reads no row.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn has_seen_level(&self, level: u32) -> Result<bool, WireError> {
        let seen = &self.memory.levels.seen;
        if seen.load(Ordering::Relaxed) < level {
            seen.fetch_max(read::level(&*self.grant_rows().await?)?, Ordering::Relaxed);
        }
        Ok(seen.load(Ordering::Relaxed) >= level)
    }

    /// Returns `view` confined to the rights that `asker` has in it. Every view that answers a client must pass through here.
    ///
    /// # Errors
    /// [`gabion_protocol::ErrorCode::WrongKey`] if the key is revoked.
    pub(in crate::server) async fn confine(&self, asker: &Identity, mut view: View) -> Result<View, WireError> {
        let standing = match view.in_memory(|view| self.cached_standing(view, asker)) {
            Some(standing) => standing?,
            None => {
                let holder = asker.holder();
                let (same_view, standing) = read_with(view, move |view| keys::standing(view, &holder)).await?;
                view = same_view;
                standing?
            }
        };
        match standing {
            Standing::Full => {}
            Standing::Confined(rights) => view.confine(rights),
            Standing::Revoked => return Err(revoked(asker)),
        }
        Ok(view)
    }

    /// Returns what `asker` may do according to `view`, from the cache if the access policy has not changed.
    fn cached_standing(&self, view: &View, asker: &Identity) -> Result<Standing, RowsError> {
        let Some(policy) = keys::policy(view)? else {
            return Ok(Standing::Full);
        };
        let cache = &self.memory.keys.standings;
        if let Some((version, standing)) = cache.lock().get(asker)
            && *version == policy.version
        {
            return Ok(standing.clone());
        }
        let standing = keys::standing(view, &asker.holder())?;
        cache.lock().insert(asker.clone(), (policy.version, standing.clone()));
        Ok(standing)
    }
}
