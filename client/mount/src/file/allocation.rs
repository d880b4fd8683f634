//! Stores a call of `fallocate` whose effect depends on the length of the file.
//!
//! Only the masters know that length. With an outdated one, zeros would replace what another client has added, or a hole would
//! extend a file that another client has shortened.

use std::time::Instant;

use gabion_client::{
    AttributeFilter, AttributeUpdate, ChangeOptions, Client, Error, ErrorCode, FsPath, Ino, Metadata, Precondition,
};
use gabion_protocol::messages::master::{Allocation, Edit, EditAction, MutationTimes};

use crate::context::Context;

/// Sends allocations for one file.
#[derive(Debug)]
pub(super) struct Allocator<'a> {
    pub(super) context: &'a Context,
    pub(super) client: &'a Client,
    pub(super) file: Ino,
    /// What is set in the same step.
    pub(super) attributes: &'a AttributeUpdate,
    pub(super) times: Option<MutationTimes>,
}

impl Allocator<'_> {
    /// Stores `allocation`, and returns the file as it is then. A hole that replaces too many extents takes several steps.
    pub(super) async fn store(&self, allocation: Allocation) -> Result<Metadata, Error> {
        let (mut step, mut later) = (allocation, Vec::new());
        loop {
            match (self.store_step(step).await, step) {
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

    async fn store_step(&self, allocation: Allocation) -> Result<Metadata, Error> {
        if self.context.has_atomic_calls() {
            return self.send(EditAction::Allocate(allocation), None).await;
        }
        // Below feature level 4, the mount reads the length, and the write fails if the file has changed since.
        let began = Instant::now();
        loop {
            let file = self
                .client
                .at(self.file)
                .stat(&FsPath::root(), AttributeFilter::None)
                .await?;
            let write = EditAction::Write(allocation.as_write(file.entry.length));
            match self.send(write, Some(Precondition::Version(file.version()))).await {
                Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
                stored => return stored,
            }
            if began.elapsed() >= self.context.wait {
                let message = "cannot allocate a range: other clients keep changing the file";
                return Err(Error::new(ErrorCode::Conflict, message));
            }
        }
    }

    async fn send(&self, action: EditAction, precondition: Option<Precondition>) -> Result<Metadata, Error> {
        let edit = Edit {
            base: self.file,
            path: FsPath::root(),
            action,
            options: ChangeOptions {
                precondition,
                attributes: self.attributes.clone(),
                ..ChangeOptions::default()
            },
        };
        let answer = self.client.mutate(edit, self.times).await?;
        answer
            .entry
            .ok_or_else(|| Error::new(ErrorCode::Protocol, "the masters' answer does not describe the file"))
    }
}
