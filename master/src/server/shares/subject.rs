//! Finds out from its messages which directory a request is about, and how much file data it concerns. This reads no rows.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::LOCATE_FILES_MAX;
use gabion_protocol::messages::master::{
    Call, Change, ChunkserverCall, CopyFiles, Edit, EditAction, FileChange, LinkChange, MetadataRead, Op, Query,
    RangeChanges, Response, Seal, TOP_DEPTH_MAX, TreeCopy, WriteBack,
};
use gabion_protocol::path::FsPath;

use gabion_state::client_command::ClientCommand;

/// A directory, as a request names it. The inode is only looked up for a report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The inode at which the path begins. If it is a file, the place is its directory.
    pub(super) base: Ino,
    /// At most [`TOP_DEPTH_MAX`] names, each after a slash.
    pub(super) below: String,
}

/// Returns the first `depth` names of `path`, each after a slash.
pub(super) fn first_names(path: &str, depth: u8) -> &str {
    let end = path.match_indices('/').nth(depth.into());
    end.map_or(path, |(end, _)| &path[..end]).trim_end_matches('/')
}

/// Returns the directory that contains `path`.
pub(super) fn parent(path: &FsPath) -> &str {
    path.as_str().rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// Returns the fields of the [`Place`] of `call`, if it names one. A batch is about the first place that it names.
pub(super) fn place_of(call: &Call) -> Option<(Ino, &str)> {
    let (base, below) = match call {
        Call::Query { query, fields, .. } => place_of_query(query, fields.base.unwrap_or(Ino::ROOT))?,
        Call::Chunkserver(ChunkserverCall::Append(batch)) => (batch.records.first()?.unverified().file, ""),
        _ => call
            .commands()
            .iter()
            .find_map(|call| place_of_command(&call.command.op))?,
    };
    Some((base, first_names(below, TOP_DEPTH_MAX)))
}

fn place_of_query(query: &Query, base: Ino) -> Option<(Ino, &str)> {
    Some(match query {
        Query::List { path, .. } | Query::Keys { path, .. } | Query::Versions { path, .. } => (base, path.as_str()),
        Query::Stat { path }
        | Query::Locate { path, .. }
        | Query::Attributes { path }
        | Query::Resolve { path }
        | Query::Place { path } => (base, parent(path)),
        Query::LocateEach { paths, .. } => (base, parent(paths.first()?)),
        Query::Metadata(query) => match query.read {
            MetadataRead::List { .. } | MetadataRead::ListStored { .. } => (query.base, query.path.as_str()),
            _ => (query.base, parent(&query.path)),
        },
        _ => return None,
    })
}

fn place_of_command(op: &Op) -> Option<(Ino, &str)> {
    fn of_edit(edit: &Edit) -> (Ino, &str) {
        (edit.base, parent(&edit.path))
    }
    Some(match op {
        Op::Mkdir { path, .. }
        | Op::OpenUpload { path, .. }
        | Op::OpenSized { path, .. }
        | Op::ResumeUpload { path, .. }
        | Op::ResumeSized { path, .. }
        | Op::CreateFile { path, .. }
        | Op::PutFile { path, .. }
        | Op::Rename { to: path, .. }
        | Op::Remove { path, .. }
        | Op::MoveToTrash { path, .. }
        | Op::SetAttributes { path, .. }
        | Op::ChangeAttributes { path, .. }
        | Op::Link(LinkChange::Make { path, .. })
        | Op::Copy(CopyFiles { to: path, .. })
        | Op::CopyTree(TreeCopy::Begin { to: path, .. }) => (Ino::ROOT, parent(path)),
        Op::CreateSnapshot { path, .. } | Op::RemoveSnapshot { path, .. } => (Ino::ROOT, path.as_str()),
        Op::ChangeFile(change) => (change.file, ""),
        Op::Edit(edit) => of_edit(edit),
        Op::Mutate(mutations) => of_edit(&mutations.first()?.edit),
        Op::WriteBack(WriteBack::Store { mutations, .. }) => of_edit(&mutations.first()?.mutation.edit),
        _ => return None,
    })
}

/// Returns whether `call` continues an upload or a copy, whose directory an earlier request has named.
pub(super) fn continues(call: &Call) -> bool {
    call.commands().iter().any(|call| {
        matches!(
            call.command.op,
            Op::GrantChunks { .. }
                | Op::SealChunks { .. }
                | Op::SealSparse { .. }
                | Op::PatchUpload { .. }
                | Op::ReserveQuota { .. }
                | Op::Commit { .. }
                | Op::CopyExtents { .. }
                | Op::CopyTree(TreeCopy::GoOn { .. })
        )
    })
}

/// Returns the number of requests that `call` counts as.
pub(super) fn request_count(call: &Call) -> u64 {
    match call {
        Call::Chunkserver(ChunkserverCall::Append(batch)) => batch.records.len().max(1) as u64,
        Call::Query {
            query: Query::LocateEach { paths, .. },
            ..
        } => paths.len().clamp(1, LOCATE_FILES_MAX) as u64,
        _ => call.commands().len().max(1) as u64,
    }
}

fn sum(lengths: impl Iterator<Item = u64>) -> u64 {
    lengths.fold(0, u64::saturating_add)
}

/// Returns the bytes of new file data that `command` records.
pub(super) fn written_bytes(command: &ClientCommand) -> u64 {
    use ClientCommand as Is;
    let of_seals = |seals: &[Seal]| sum(seals.iter().map(|seal| seal.length));
    let of_ranges = |changes: &RangeChanges| changes.chunk.as_ref().map_or(0, |chunk| chunk.seal.length);
    let of_edit = |edit: &Edit| match &edit.action {
        EditAction::CreateFile { chunk: Some(chunk), .. } => chunk.seal.length,
        EditAction::Commit { seals, .. } => of_seals(seals),
        EditAction::Write(changes) => of_ranges(changes),
        _ => 0,
    };
    match command {
        Is::SealChunks { seals, .. } | Is::SealSparse { seals, .. } | Is::Commit { seals, .. } => of_seals(seals),
        Is::PutFile { seal, .. } => seal.length,
        Is::PatchUpload { changes, .. } => of_ranges(changes),
        Is::ChangeFile(FileChange { what, .. }) => match what {
            Change::Splice { seals, .. } => of_seals(seals),
            Change::AppendShared { length, .. } => *length,
            _ => 0,
        },
        Is::Edit(edit) => of_edit(edit),
        Is::Mutate(mutations) => sum(mutations.iter().map(|mutation| of_edit(&mutation.edit))),
        Is::WriteBack(WriteBack::Store { mutations, .. }) => {
            sum(mutations.iter().map(|queued| of_edit(&queued.mutation.edit)))
        }
        _ => 0,
    }
}

/// Returns the bytes of file data that `response` lets its receiver read.
pub(super) fn opened_bytes(response: &Response) -> u64 {
    match response {
        Response::LocatedFile { located, .. } | Response::Opened { located, .. } => {
            sum(located.extents.iter().map(|extent| extent.length))
        }
        Response::Answers(answers) => sum(answers.iter().flatten().map(opened_bytes)),
        _ => 0,
    }
}
