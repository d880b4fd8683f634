//! Asks for all names of a path at once, and uses the answers for the rest of the system call. [`crate::caller`] explains how a call
//! is recognised.

use std::collections::VecDeque;
use std::time::Instant;

use gabion_client::{AttributeFilter, Error, ErrorCode, Metadata};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;

use super::tables::Filesystem;
use crate::caller::{Caller, PathCall, Walk};
use crate::context::Context;
use crate::nodes::{Node, Place};

/// The masters' answer about a name.
#[derive(Debug, Clone)]
pub(super) struct Answer {
    directory: Node,
    pub(super) place: Place,
    pub(super) asked: Instant,
    pub(super) found: Result<Metadata, Error>,
}

impl Answer {
    /// Asks what is at `place`, which is a name in `directory`.
    pub(super) async fn ask(context: &Context, directory: Node, place: Place) -> Self {
        let asked = Instant::now();
        let found = context.stat(&place).await;
        Self {
            directory,
            place,
            asked,
            found,
        }
    }

    /// Returns the node that has the name, unless it is in a snapshot.
    fn node(&self, context: &Context) -> Option<Node> {
        let found = self.found.as_ref().ok().filter(|_| !self.place.is_in_snapshot())?;
        Some(context.nodes.live(found.entry.ino))
    }

    /// Returns whether this is within the cache time, and no change that the mount knows of has overtaken it.
    fn is_current(&self, context: &Context) -> bool {
        let mut nodes = self.node(context).into_iter().chain([self.directory]);
        nodes.all(|node| !context.cache.left_of(node, self.asked).is_zero())
    }

    /// Returns the metadata and the time of the question, if this is current and about `node`.
    pub(super) fn about(self, context: &Context, node: Node) -> Option<(Metadata, Instant)> {
        let is_usable = self.node(context) == Some(node) && self.is_current(context);
        Some((self.found.ok().filter(|_| is_usable)?, self.asked))
    }
}

impl Filesystem {
    /// Returns the answer about `place` for the call `of`. The `earlier` walk of `thread` may have it already.
    pub(super) async fn continue_walk(
        &self,
        thread: u32,
        of: PathCall,
        earlier: Option<Walk<Answer>>,
        directory: Node,
        place: Place,
    ) -> Answer {
        let is_next = |answer: &Answer| answer.place == place;
        let answers = match earlier.filter(|walk| walk.of == of && walk.answers.get(1).is_some_and(is_next)) {
            Some(Walk { mut answers, .. }) => {
                answers.pop_front();
                // Only this name is asked for again. Slow masters would otherwise get the rest of the path once for each name.
                if !answers[0].is_current(&self.context) {
                    answers[0] = Answer::ask(&self.context, directory, place).await;
                }
                answers
            }
            None if self.can_walk(&place) => ask_along(&self.context, &of, directory, place).await,
            None => [Answer::ask(&self.context, directory, place).await].into(),
        };
        let answer = answers[0].clone();
        if answer.found.is_ok() {
            self.walks.keep(thread, Walk { of, answers });
        }
        answer
    }

    /// Returns whether the masters can resolve `place` and the names after it in one query.
    fn can_walk(&self, place: &Place) -> bool {
        let write_back = self.context.write_back.as_ref();
        let is_stored = write_back.is_none_or(|write_back| write_back.is_outside(place.base, &place.path));
        self.context.has_posix() && !place.is_in_snapshot() && is_stored
    }

    /// Returns the answer to the latest lookup of `caller`, if that was part of its current call.
    pub(super) async fn last_answer_of_call(&self, caller: Caller) -> Option<Answer> {
        let mut walk = self.walks.take(caller.thread)?;
        let call = self.callers.call(caller).await?;
        let is_same_call = self.callers.with_path(caller, call).await? == walk.of;
        walk.answers.pop_front().filter(|_| is_same_call)
    }
}

/// Asks for `place` and the names after it in `call` with one query. Returns the answers as far as the masters have got.
async fn ask_along(context: &Context, call: &PathCall, directory: Node, place: Place) -> VecDeque<Answer> {
    let first = place.path.name().unwrap_or_default();
    let mut path = place.path.clone();
    for name in call
        .names_after(first)
        .into_iter()
        .take_while(|name| *name != SNAPSHOT_DIRECTORY)
    {
        let Ok(longer) = path.join(name) else { break };
        path = longer;
    }
    let asked = Instant::now();
    let answer = |(directory, place), found| Answer {
        directory,
        place,
        asked,
        found,
    };
    let page = match context
        .client
        .at(place.base)
        .walk(&path, AttributeFilter::for_stat())
        .await
    {
        Ok(page) if !page.entries.is_empty() => page,
        Ok(_) => return [Answer::ask(context, directory, place).await].into(),
        Err(error) => return [answer((directory, place), Err(error))].into(),
    };
    let (mut answers, mut next) = (VecDeque::new(), Some((directory, place)));
    let mut names = path.names().skip(1);
    for found in page.entries {
        let Some(here) = next else { break };
        context.clock.learn(&found);
        next = names.next().filter(|_| found.entry.is_directory()).and_then(|name| {
            let directory = context.nodes.live(found.entry.ino);
            Some((directory, context.nodes.place(directory).ok()?.child(name).ok()?))
        });
        answers.push_back(answer(here, Ok(found)));
    }
    let missing = || Err(Error::new(ErrorCode::NotFound, "no such file or directory"));
    answers.extend(next.filter(|_| !page.more).map(|here| answer(here, missing())));
    answers
}
