//! `gabion snapshot restore`: makes a directory what it was, by reference.
//!
//! Files are restored one by one, each of them as a whole. If the command is interrupted, it can be repeated: it does
//! what is left to do. What is newer than the snapshot and in its way is moved to the trash, and so is the newer
//! content of files and symlinks that are restored.

use futures_util::StreamExt as _;
use gabion_client::terminal::{Failure, FileProgress, Output, Progress, Tally, text};
use gabion_client::{Attributes, CopyOptions, LinkOptions, snapshot_path};
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::{AttributeUpdate, Entry};

use super::differences::{States, name_of};
use crate::args::SnapshotRestore;
use crate::context::Context;
use crate::each::finish;
use crate::tree::apply::change_remote;
use crate::tree::compare::Difference;
use crate::tree::conditional::Current;
use crate::tree::place::{Place, remote_below};
use crate::tree::plan::{Act, Plan, Policy, Step};
use crate::tree::preserve::attribute_changes;
use crate::tree::remote_root::RemoteRoot;

/// Files that are processed at the same time: each takes a few round trips to the masters.
const AT_ONCE: usize = 64;

pub(crate) async fn restore(context: &Context, restore: SnapshotRestore) -> Result<(), Failure> {
    let of = &restore.of;
    let resolve = async |named| RemoteRoot::resolve(context, named).await?.locate(named);
    let named = restore.to.as_ref().unwrap_or(&of.directory);
    let states = States {
        client: context.client.without_symlinks(),
        older: snapshot_path(&resolve(&of.directory).await?, &of.name)?,
        newer: resolve(named).await?,
    };
    // Fails if there is no such snapshot, before anything is changed.
    let shown = match context.client.stat(&states.older).await {
        Ok(shown) => shown,
        Err(error) if error.is_not_found() => {
            let (directory, name) = (&of.directory, &of.name);
            let (why, help) = match context.find(directory).await? {
                Some(_) => (
                    format!("{directory} has no snapshot named {name}"),
                    format!("list its snapshots with `gabion snapshot list {directory}`"),
                ),
                None => (
                    format!("{directory} does not exist"),
                    "list all snapshots with `gabion snapshot list`".to_owned(),
                ),
            };
            let message = format!("cannot restore {of}: {why}");
            return Err(Failure::code(ErrorCode::NotFound, message, help));
        }
        Err(error) => return Err(error.into()),
    };
    let all = context.client.snapshots(Some(&of.directory)).await?;
    let files = all
        .iter()
        .find(|info| info.name == of.name)
        .map_or(0, |info| info.files);
    let is_there = context.find(&states.newer).await?.is_some();
    if !is_there && !restore.dry_run {
        states.client.create_dir(&states.newer).await?;
    }
    let progress = Progress::new(context.quiet || restore.dry_run, files, shown.length);
    let mut work = Work {
        context,
        states,
        files: 0,
        directories: 0,
        cleared: 0,
        tally: Tally::default(),
        bar: progress.file(&of.to_string(), shown.length),
    };
    let walked = work.walk(&restore, is_there).await;
    drop(work.bar);
    progress.finish();
    walked?;
    if restore.dry_run {
        return Ok(());
    }
    context.say(&format!(
        "restored {named} from {of}: {} and {} recovered, {} moved to the trash",
        text::count(work.files, "file"),
        text::count(work.directories, "directory"),
        text::count(work.cleared, "entry"),
    ));
    finish(work.tally, "entry", "restored")
}

/// A restoration in progress.
struct Work<'a> {
    context: &'a Context,
    states: States,
    /// Numbers of files and directories that came back.
    files: u64,
    directories: u64,
    /// Number of entries that went into the trash.
    cleared: u64,
    tally: Tally,
    /// Counts the bytes that are as they were.
    bar: FileProgress,
}

impl Work<'_> {
    /// Restores directory after directory.
    async fn walk(&mut self, restore: &SnapshotRestore, is_there: bool) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let (older, newer) = (self.states.older.clone(), self.states.newer.clone());
        let policy = Policy {
            deletes: restore.delete,
            clears: true,
            touches_all: true,
            ..Policy::new(Place::Cluster(older), Place::Cluster(newer))
        };
        // Directories still to be restored, and whether they exist in the target.
        let mut todo = vec![(String::new(), is_there)];
        while let Some((below, is_there)) = todo.pop() {
            let mut plan = Plan::default();
            let each = |old: Option<Entry>, new: Option<Entry>, is_same: bool| {
                let Some(name) = old.as_ref().or(new.as_ref()).map(|entry| name_of(&below, entry)) else {
                    return;
                };
                if old.as_ref().is_some_and(Entry::is_directory) {
                    todo.push((name.clone(), new.as_ref().is_some_and(Entry::is_directory)));
                }
                let difference = (!is_same).then(|| (Difference::Content, "changed".to_owned()));
                plan.add(
                    &policy,
                    name,
                    (old.map(Into::into), new.map(Into::into)),
                    Ok(difference),
                );
            };
            self.context
                .until_stopped(self.states.names(&below, is_there, each))
                .await?;
            if restore.dry_run {
                plan.steps.iter().try_for_each(|step| show(&mut output, step))?;
                continue;
            }
            // What goes into the trash first makes room within quotas.
            for acts in [
                &[Act::Clear, Act::Remove][..],
                &[Act::Make],
                &[Act::Copy, Act::Link],
                &[Act::Touch],
            ] {
                self.carry_out(plan.steps.iter().filter(|step| acts.contains(&step.act)))
                    .await;
            }
            self.context.check_stopped()?;
        }
        output.flush()
    }

    /// Carries out steps of one kind, several at the same time.
    async fn carry_out<'p>(&mut self, steps: impl Iterator<Item = &'p Step>) {
        let states = &self.states;
        let mut running = futures_util::stream::iter(steps)
            .map(|step| async move { (step, carry_out(states, step).await) })
            .buffer_unordered(AT_ONCE);
        while let Some((step, taken)) = running.next().await {
            match taken {
                Ok(()) => {
                    self.tally.succeeded();
                    match step.act {
                        Act::Clear | Act::Remove => self.cleared += 1,
                        Act::Make => self.directories += 1,
                        Act::Copy | Act::Link => {
                            self.files += 1;
                            self.cleared += u64::from(step.found.is_some());
                        }
                        Act::Touch => {}
                    }
                    if !step.node.is_directory() && !matches!(step.act, Act::Clear | Act::Remove) {
                        self.bar.advance(step.node.length);
                    }
                }
                Err(failure) => self.tally.failed(step.name.as_str(), failure),
            }
            if self.tally.is_hopeless() || self.context.stop.is_cancelled() {
                return;
            }
        }
    }
}

fn show(output: &mut Output, step: &Step) -> Result<(), Failure> {
    let word = match step.act {
        Act::Clear | Act::Remove => "remove",
        Act::Make => "make",
        Act::Copy | Act::Link => "copy",
        Act::Touch if !step.why.is_empty() => "change",
        Act::Touch => return Ok(()),
    };
    output.line(&format!("{word} /{}", text::printable(&step.name)))
}

async fn carry_out(states: &States, step: &Step) -> Result<(), Failure> {
    let client = &states.client;
    let (from, to) = (
        remote_below(&states.older, &step.name)?,
        remote_below(&states.newer, &step.name)?,
    );
    let creates = matches!(step.act, Act::Copy | Act::Link);
    if creates && step.found.is_some() {
        // The present content exists nowhere else. If the command is killed after this, the next run finds the file
        // missing.
        client.move_to_trash(&to).await?;
    }
    let expected = match step.act {
        Act::Clear | Act::Remove => return change_remote(client, &to, step, false, LinkOptions::default()).await,
        Act::Make | Act::Link => {
            change_remote(client, &to, step, false, LinkOptions::default()).await?;
            step.node.clone()
        }
        Act::Copy => {
            let options = CopyOptions::default().keep_time(true);
            client.copy(std::slice::from_ref(&from), &to, options).await?.into()
        }
        Act::Touch => step.found.as_ref().unwrap_or(&step.node).clone(),
    };
    let wanted = client.attributes(&from).await?;
    // A new file or symlink has its mode and its time already, and no other attributes.
    if creates && wanted == Attributes::default() {
        return Ok(());
    }
    let current = Current::read(client, &to, &expected).await?;
    let is_touched = step.act == Act::Make || step.act == Act::Touch && !step.why.is_empty();
    let update = AttributeUpdate {
        mode: (is_touched && step.node.target().is_none()).then_some(step.node.mode),
        modified_ms: step.node.modified_ms.filter(|_| is_touched),
        changes: attribute_changes(wanted, &current.attributes),
    };
    current.update(update).await
}
