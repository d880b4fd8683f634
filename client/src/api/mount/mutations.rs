//! Edits as a mount sends them: with its own exact times.

use gabion_protocol::messages::master::{Mutated, Mutation, Op, Response};
use gabion_protocol::permissions::{NewEntry, NewMode, Permissions};

use crate::base::error::unpack;
use crate::{Client, Error};

impl Client {
    /// Carries out all `mutations` or none, and returns the result of the last one.
    ///
    /// # Errors
    /// As the calls of [`crate::At`] that send the same edits.
    #[doc(hidden)]
    pub async fn mutate(&self, mutations: Vec<Mutation>) -> Result<Mutated, Error> {
        let answer = self.state.masters.command(Op::Mutate(mutations)).await;
        Ok(unpack!(answer, Response::Mutated(mutated) => *mutated)?)
    }

    /// Returns whether the cluster is known to have the feature level of this release. This never waits: the client learns of a
    /// finished upgrade from the next reply.
    #[doc(hidden)]
    #[must_use]
    pub fn is_upgraded(&self) -> bool {
        self.state.masters.is_upgraded()
    }

    /// Returns a client with another [`Config::umask`](crate::Config::umask). It has its own session and its own bandwidth limit.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    #[doc(hidden)]
    #[must_use]
    pub fn with_umask(&self, umask: u32) -> Self {
        let mut state = self.state.with_terms(|terms| terms.umask = umask);
        state.config.umask = umask;
        Self::run(state)
    }

    /// Returns the mode for a copy of a file that has this `mode`.
    #[doc(hidden)]
    #[must_use]
    pub fn mode_for_copy(&self, mode: u32) -> NewMode {
        NewMode::copy(&Permissions::of_mode(mode), NewEntry::File, self.state.config.umask)
    }
}
