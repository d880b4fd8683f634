//! Confines a query to its key's rights, and names the sender of a command so that `apply` can do the same.

use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::AUDIT_USER_BYTES_MAX;
use gabion_protocol::messages::master::CommandCall;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::cut;

use super::revocation::revoked;
use crate::server::shared::{Master, read_few_with};
use gabion_raft::store::state_db::View;
use gabion_state::access::keys::{self, Standing};
use gabion_state::{ClientRequest, Command, Sender};

impl Master {
    /// Returns the log entry for the command that `asker` has sent, with the `chains` for its new chunks.
    pub(in crate::server) fn logged_command(
        asker: &Identity,
        CommandCall { command, user, fields }: CommandCall,
        chains: Vec<Vec<ServerId>>,
    ) -> Command {
        let request = ClientRequest {
            request: command.request,
            answered_below: command.answered_below,
            wall_ms: wall_ms(),
            op: command.op.into_logged(asker, chains),
        };
        let sender = Sender {
            key: asker.holder(),
            user: user.map(|user| cut(&user, AUDIT_USER_BYTES_MAX).to_owned()),
        };
        Command::Client {
            sender,
            request,
            fields,
        }
    }

    /// Returns `view` confined to the rights that `asker` has in it. Every view that answers a client must pass through here.
    ///
    /// # Errors
    /// [`gabion_protocol::ErrorCode::WrongKey`] if the key is revoked.
    pub(in crate::server) async fn confine(&self, asker: &Identity, view: View) -> Result<View, WireError> {
        let holder = asker.holder();
        let (mut view, standing) = read_few_with(view, move |view| keys::standing(view, &holder)).await?;
        match standing? {
            Standing::Full => {}
            Standing::Confined(rights) => view.confine(rights),
            Standing::Revoked => return Err(revoked(asker)),
        }
        Ok(view)
    }
}
