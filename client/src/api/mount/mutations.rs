//! Edits as a mount sends them: with its own exact times where the cluster stores those.

use gabion_protocol::WireError;
use gabion_protocol::messages::master::{Edit, Mutated, Mutation, MutationTimes, Op, Response};
use gabion_protocol::permissions::{NewEntry, NewMode, Permissions};

use crate::base::error::unexpected_from_master;
use crate::data::edit::command;
use crate::{Client, Error};

impl Client {
    /// Carries `edit` out. With `times` it is sent as a mutation. Without them it is sent as it is,
    /// and the result has neither directories nor computed attributes.
    ///
    /// # Errors
    /// As the call of [`crate::At`] that sends the same edit.
    #[doc(hidden)]
    pub async fn mutate(&self, edit: Edit, times: Option<MutationTimes>) -> Result<Mutated, Error> {
        let keeps_open = edit.options.keep_open;
        let answer = self.state.masters.command(command(edit, times)).await?;
        Ok(mutated(answer, keeps_open)?)
    }

    /// Carries out all `mutations` or none, and returns the result of the last one.
    ///
    /// # Errors
    /// As [`Self::mutate`].
    #[doc(hidden)]
    pub async fn mutate_all(&self, mutations: Vec<Mutation>) -> Result<Mutated, Error> {
        Ok(mutated(
            self.state.masters.command(Op::Mutate(mutations)).await?,
            false,
        )?)
    }

    /// Returns whether the cluster is known to have the feature level of this release. This never waits: the client learns of a
    /// finished upgrade from the next reply.
    #[doc(hidden)]
    #[must_use]
    pub fn is_upgraded(&self) -> bool {
        self.state.masters.is_upgraded()
    }

    /// Returns the mode for a copy of a file that has this `mode`.
    #[doc(hidden)]
    #[must_use]
    pub fn mode_for_copy(&self, mode: u32) -> NewMode {
        NewMode::copy(&Permissions::of_mode(mode), NewEntry::File, self.state.config.umask)
    }
}

/// Returns the result in the answer to an edit or a mutation. `keeps_open` says whether the edit asked to keep a file open.
fn mutated(answer: Response, keeps_open: bool) -> Result<Mutated, WireError> {
    let (entry, is_kept_open) = match answer {
        Response::Mutated(mutated) => return Ok(*mutated),
        Response::Metadata(entry) => (Some(*entry), keeps_open),
        Response::Removed { .. } => (None, keeps_open),
        Response::Trashed { .. } | Response::Done => (None, false),
        _ => return Err(unexpected_from_master()),
    };
    Ok(Mutated {
        entry,
        is_kept_open,
        ..Mutated::default()
    })
}
