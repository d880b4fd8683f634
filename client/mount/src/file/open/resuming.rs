//! The state of an open file across a restart of the mount.

use std::sync::Arc;
use std::time::Instant;

use gabion_client::{ChangeOptions, FsPath, Metadata};
use gabion_protocol::messages::master::{Edit, EditAction, Mutation};

use super::{OpenFile, OpenFiles};
use crate::context::Context;
use crate::file::view::View;
use crate::lifecycle::journal::format::ParkedFile;
use crate::posix::attributes::Update;
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::Node;

impl OpenFiles {
    /// Returns a file that a predecessor has `opened`. The first request for it asks the masters how it looks now.
    pub(crate) fn resume(
        self: &Arc<Self>,
        context: &Arc<Context>,
        node: Node,
        opened: &Metadata,
        parked: Option<ParkedFile>,
    ) -> Result<Arc<OpenFile>> {
        let file = self.open(context, node, opened, Instant::now())?;
        let is_in_doubt = parked.as_ref().is_none_or(|parked| parked.pages.is_none());
        let mut state = file.state();
        if let Some(parked) = parked {
            let answer = context.cache.open(node, parked.known, Instant::now());
            state.view = View::new(answer, Instant::now(), parked.pages);
            (state.view.has_shrunk, state.view.has_grown) = (parked.has_shrunk, parked.has_grown);
            state.losses = parked.losses;
            (state.loss, state.is_written) = (Errno::from_raw(parked.loss), parked.is_written);
        }
        context.cache.noticed(node);
        drop(state);
        if is_in_doubt {
            file.doubt_kernel_length();
        }
        Ok(file)
    }
}

impl OpenFile {
    /// Returns what the masters have last said about the file.
    pub(in crate::file) fn known(&self) -> Metadata {
        self.state().view.known().clone()
    }

    /// Records that edits may have been lost when the predecessor crashed.
    pub(in crate::file) fn assume_loss(&self) {
        self.state().losses = 1;
    }

    /// Does what [`Self::settle`] does, and makes all later attempts to drop pages wait for ever.
    pub(crate) async fn stop_dropping_pages(&self) {
        std::mem::forget(self.dropping.lock().await);
    }

    /// Returns the state of a file that has no edits left to store.
    pub(crate) fn park(&self) -> ParkedFile {
        let state = self.state();
        ParkedFile {
            known: state.view.known().clone(),
            pages: state.view.pages().filter(|_| state.view.missed.is_none()),
            has_shrunk: state.view.has_shrunk,
            has_grown: state.view.has_grown,
            is_written: state.is_written,
            losses: state.losses,
            lost_truncation: 0,
            loss: state.loss as i32,
        }
    }

    /// Does what [`Self::keep`] does, and renews the file immediately. Frequent restarts would otherwise postpone that for ever.
    pub(crate) fn resume_keeping(self: &Arc<Self>) {
        self.keep();
        let edit = Edit {
            base: self.place.base,
            path: FsPath::root(),
            action: EditAction::KeepOpen,
            options: ChangeOptions::default(),
        };
        let (file, (_, times)) = (Arc::clone(self), Update::default().stamp());
        // The regular renewals report a failure that persists.
        tokio::spawn(async move { file.context.client.mutate(vec![Mutation { edit, times }]).await });
    }
}
