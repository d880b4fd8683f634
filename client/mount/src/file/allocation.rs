//! Stores a call of `fallocate` whose effect depends on the length of the file.
//!
//! Only the masters know that length. With an outdated one, zeros would replace what another client has added, or a hole would
//! extend a file that another client has shortened.

use std::time::Instant;

use gabion_client::{AttributeFilter, ChangeOptions, Client, Error, ErrorCode, FsPath, Metadata, Precondition};
use gabion_protocol::messages::master::{Allocation, Edit, EditAction};

use super::changes::Changes;
use crate::context::Context;

impl Changes {
    /// Stores `allocation`, and returns the file as it is then. A hole that replaces too many extents takes several steps.
    pub(super) async fn allocate(
        &self,
        context: &Context,
        client: &Client,
        allocation: Allocation,
    ) -> Result<Metadata, Error> {
        let (mut step, mut later) = (allocation, Vec::new());
        loop {
            match (self.allocate_once(context, client, step).await, step) {
                (Err(error), Allocation::Punch { start, end })
                    if error.code() == ErrorCode::LimitExceeded && end - start > 1 =>
                {
                    let middle = start.midpoint(end);
                    step = Allocation::Punch { start, end: middle };
                    later.push(Allocation::Punch { start: middle, end });
                }
                (stored, _) => match later.pop().filter(|_| stored.is_ok()) {
                    Some(next) => step = next,
                    None => return stored,
                },
            }
        }
    }

    async fn allocate_once(&self, context: &Context, client: &Client, step: Allocation) -> Result<Metadata, Error> {
        let began = Instant::now();
        let mut edit = Edit {
            base: self.file,
            path: FsPath::root(),
            action: EditAction::Allocate(step),
            options: ChangeOptions::default(),
        };
        edit.options.attributes = self.attributes.clone();
        let has_atomic_calls = context.has_atomic_calls();
        let answer = loop {
            if !has_atomic_calls {
                // Below feature level 4, the mount reads the length, and the write fails if the file has changed since.
                let file = client.at(self.file).stat(&edit.path, AttributeFilter::None).await?;
                edit.action = EditAction::Write(step.as_write(file.entry.length));
                edit.options.precondition = Some(Precondition::Version(file.version()));
            }
            match client.mutate(edit.clone(), self.times).await {
                Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
                answer => break answer?,
            }
            if began.elapsed() >= context.wait {
                let message = "cannot allocate a range: other clients keep changing the file";
                return Err(Error::new(ErrorCode::Conflict, message));
            }
        };
        let message = "the masters' answer does not describe the file";
        answer.entry.ok_or_else(|| Error::new(ErrorCode::Protocol, message))
    }
}
