//! Stores a call of `fallocate` whose effect depends on the length of the file.
//!
//! Only the masters know that length. With an outdated one, zeros would replace what another client has added, or a hole would
//! extend a file that another client has shortened.

use gabion_client::{ChangeOptions, Client, Error, ErrorCode, FsPath, Metadata};
use gabion_protocol::messages::master::{Allocation, Edit, EditAction, Mutation};

use super::changes::Changes;

impl Changes {
    /// Stores `allocation`, and returns the file as it is then. A hole that replaces too many extents takes several steps.
    pub(super) async fn allocate(&self, client: &Client, allocation: Allocation) -> Result<Metadata, Error> {
        let (mut step, mut later) = (allocation, Vec::new());
        loop {
            match (self.allocate_once(client, step).await, step) {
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

    async fn allocate_once(&self, client: &Client, step: Allocation) -> Result<Metadata, Error> {
        let mut edit = Edit {
            base: self.file,
            path: FsPath::root(),
            action: EditAction::Allocate(step),
            options: ChangeOptions::default(),
        };
        edit.options.attributes = self.attributes.clone();
        let times = self.times;
        let answer = client.mutate(vec![Mutation { edit, times }]).await?;
        let message = "the masters' answer does not describe the file";
        answer.entry.ok_or_else(|| Error::new(ErrorCode::Protocol, message))
    }
}
