//! Appends that a chunkserver forwards in batches: each record is the command of the client that wrote it, and all of
//! a batch are logged together.
//!
//! Invariant: no record is logged for a writer that did not sign it.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::BATCH_RECORDS_MAX;
use gabion_protocol::messages::master::{
    AppendBatch, AppendCommand, Change, CommandCall, CommandFields, FileChange, Op, RecordPosition, Response,
    SessionCommand, SharedChunk, SignedAppend,
};

use crate::server::chunkservers::heartbeat::unexpected;
use crate::server::shared::Master;
use gabion_state::Command;
use gabion_state::reply::Outcome;

impl Master {
    /// Logs the records of `carried`, which the chunkserver `carrier` has collected in one chunk, and returns the
    /// position or the error of each.
    ///
    /// # Errors
    /// If no record was logged: [`ErrorCode::LimitExceeded`] for too many records, [`ErrorCode::WrongRole`] for one that its
    /// writer has not signed, [`ErrorCode::NoSpace`] if the masters' disks are full; or a redirect to the leader.
    pub(in crate::server) async fn append(
        &self,
        carrier: &Identity,
        carried: AppendBatch,
    ) -> Result<Response, WireError> {
        let AppendBatch { chunk, records } = carried;
        if records.len() > BATCH_RECORDS_MAX {
            let message = format!(
                "too many records in one request: {}, but the limit is {BATCH_RECORDS_MAX}",
                records.len()
            );
            return Err(WireError::new(ErrorCode::LimitExceeded, message));
        }
        let mut from = 0u64;
        let mut commands = Vec::with_capacity(records.len());
        for signed in records {
            let order = self.signed_order(carrier, signed)?;
            let length = order.length;
            commands.push(self.record(order, &chunk, from).await?);
            from = from.saturating_add(length);
        }
        let outcomes = self.propose_each(&commands).await?;
        let place = |(command, outcome): (&Command, Result<Outcome, WireError>)| match outcome? {
            Outcome::Spliced { offset, length } => Ok(RecordPosition { offset, length }),
            other => Err(unexpected(command, &other)),
        };
        Ok(Response::Records(commands.iter().zip(outcomes).map(place).collect()))
    }

    /// Checks that `signed` has the signature of the client it names, and returns its command.
    fn signed_order(&self, carrier: &Identity, signed: SignedAppend) -> Result<AppendCommand, WireError> {
        let writer = signed.unverified().writer.clone();
        let may_write = matches!(writer.role, Role::Client | Role::Operator);
        let order = self.keys.ring.key_of(&writer).ok().and_then(|key| signed.check(&key));
        let order = order.filter(|_| may_write);
        order.ok_or_else(|| {
            tracing::warn!(%carrier, %writer, "rejected a record without a valid signature from its writer");
            WireError::new(
                ErrorCode::WrongRole,
                format!("the record does not have a valid signature from {writer}"),
            )
        })
    }

    /// Returns the command that appends a record whose bytes begin at `from` in `chunk`.
    async fn record(&self, order: AppendCommand, chunk: &SharedChunk, from: u64) -> Result<Command, WireError> {
        let AppendCommand { file, lease, .. } = order;
        let what = Change::AppendShared {
            chunk: chunk.clone(),
            from,
            length: order.length,
            crc: order.crc,
        };
        let command = SessionCommand {
            request: order.request,
            answered_below: order.answered_below,
            op: Op::ChangeFile(FileChange { file, lease, what }),
        };
        self.check_space(command.request, &command.op).await?;
        let (user, fields) = (None, CommandFields::default());
        let call = CommandCall { command, user, fields };
        Ok(Self::logged_command(&order.writer, call, Vec::new()))
    }
}
