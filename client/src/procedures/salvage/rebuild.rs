//! Salvages one inode: asks the masters what is left of it, makes the plan, and sends the commands.

use std::collections::HashMap;

use gabion_protocol::hint::{FileName, Origin};
use gabion_protocol::keys::sha256;
use gabion_protocol::limits::{BATCH_ROWS_MAX, REPLICAS_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{ChunkStanding, SalvageStep};

use super::found::{ChunkSet, FoundFile, FoundFiles};
use super::layout::{KnownContent, lay_out};
use super::notes::{Note, Notes};
use super::plan::{Original, Plan, lost_chunks};
use crate::base::error::Cause;
use crate::procedures::tree::lookup::find_or_nothing;
use crate::{Client, Error, ErrorCode, FsPath, Ino, Operator};

/// Salvages the files of one scan.
#[derive(Debug)]
pub(super) struct Rebuilder<'a> {
    pub(super) client: &'a Client,
    pub(super) operator: &'a Operator,
    /// The directory for the salvaged files.
    pub(super) to: &'a FsPath,
    /// Whether the files are created, and not only planned.
    pub(super) applies: bool,
    /// The chunks that still exist.
    pub(super) sealed: &'a ChunkSet,
    /// The number of replicas for a file if nothing says how many it had.
    pub(super) default_replicas: u8,
    pub(super) newest: &'a Newest,
}

/// A file that the masters still know.
struct KnownFile {
    path: FsPath,
    replicas: u8,
    content: KnownContent,
}

/// Returns the latest hint of a file. Its name is the latest one that is known, an absolute one if possible.
fn latest_origin(file: &FoundFile) -> Option<Origin> {
    let origins = || file.pieces.iter().filter_map(|piece| piece.hint.origin());
    let names = origins().filter_map(|origin| Some((origin.name?, origin.written_us)));
    let name = names.max_by_key(|(name, time)| (name.base == Ino::ROOT, *time));
    Some(Origin {
        name: name.map(|(name, _)| name),
        ..origins().max_by_key(|origin| origin.written_us)?
    })
}

/// For each name, the file that was last written under it with the time of that write, and the highest inode that was written under it.
/// It outlasts the scans, so it keeps only a hash of each name.
#[derive(Debug, Default)]
pub(super) struct Newest(HashMap<[u8; 32], ((u64, Ino), Ino)>);

impl Newest {
    pub(super) fn add(&mut self, found: &FoundFiles) {
        for (ino, file) in &found.files {
            if let Some(origin) = latest_origin(file)
                && let Some(name) = origin.name
            {
                let written = (origin.written_us, *ino);
                let known = self.0.entry(sha256(&[&encode(&name)])).or_insert((written, *ino));
                *known = (written.max(known.0), known.1.max(*ino));
            }
        }
    }

    /// Returns the notes that the other files of this `name` give the file `ino`. A leader's clock can be set back, and inode numbers
    /// can be granted in advance, so the order is unknown where the two disagree.
    fn notes(&self, name: &FileName, ino: Ino) -> Notes {
        let Some(&((_, last), highest)) = self.0.get(&sha256(&[&encode(name)])) else {
            return Notes::new();
        };
        let is_disputed = last != highest && ino >= last;
        let notes = [(last != ino, Note::Superseded), (is_disputed, Note::OrderUnknown)];
        notes
            .into_iter()
            .filter_map(|(applies, note)| applies.then_some(note))
            .collect()
    }
}

/// The errors after which a command may succeed with another path.
const PATH_IS_TAKEN: [ErrorCode; 3] = [ErrorCode::Exists, ErrorCode::NotDirectory, ErrorCode::IsDirectory];

/// Returns whether `failure` may mean that another run has worked on the same file.
fn suggests_other_run(failure: &Error) -> bool {
    let codes = [ErrorCode::Conflict, ErrorCode::Exists, ErrorCode::NotFound];
    failure.cause() == Cause::Request && codes.contains(&failure.code())
}

impl Rebuilder<'_> {
    /// Salvages a file, or only plans it. Returns the plan and the paths of its files; `None` if an
    /// earlier run has done everything.
    pub(super) async fn salvage(&self, ino: Ino, mut file: FoundFile) -> Result<Option<(Plan, Vec<FsPath>)>, Error> {
        match self.attempt(ino, &file).await {
            // The last command of an interrupted run can take effect after this run has scanned the file.
            Err(failure) if suggests_other_run(&failure) => self.mark_adopted_chunks(ino, &mut file).await?,
            result => return result,
        }
        self.attempt(ino, &file).await
    }

    /// Asks the masters which of the file's lost chunks have been adopted since the scan.
    async fn mark_adopted_chunks(&self, ino: Ino, file: &mut FoundFile) -> Result<(), Error> {
        for pieces in file.pieces.chunks_mut(BATCH_ROWS_MAX) {
            let asked = pieces.iter().map(|piece| (piece.found.chunk, ino)).collect();
            let lookups = self.operator.look_up_chunks(asked).await?;
            for (piece, lookup) in pieces.iter_mut().zip(lookups) {
                let (length, crc) = (piece.found.length, piece.found.crc);
                piece.is_lost &= lookup.standing != ChunkStanding::Detached { length, crc };
            }
        }
        Ok(())
    }

    async fn attempt(&self, ino: Ino, file: &FoundFile) -> Result<Option<(Plan, Vec<FsPath>)>, Error> {
        let plan = self.plan(ino, file).await?;
        let to = self.to;
        let too_long = || Error::usage(format!("the path {to} is too long"), "pass a shorter path to --to");
        let unfinished = plan.unfinished_paths(to).map_err(|_| too_long())?;
        let mut lengths = Vec::new();
        for path in unfinished.iter().flatten() {
            lengths.push(
                find_or_nothing(self.client, path)
                    .await?
                    .map_or(0, |entry| entry.length),
            );
        }
        if plan.lost.is_empty() && lengths.iter().all(|length| *length == 0) {
            return Ok(None);
        }
        let best = plan.paths(to).next().ok_or_else(too_long)?;
        let paths = match &unfinished {
            _ if !self.applies => best,
            None => self.at_free_paths(&plan, &|paths| plan.create(paths)).await?,
            Some(unfinished) => {
                for step in plan.build(unfinished, &lengths) {
                    self.operator.salvage(vec![step]).await?;
                }
                self.at_free_paths(&plan, &|paths| plan.publish(unfinished, paths))
                    .await?
            }
        };
        Ok(Some((plan, paths)))
    }

    /// Sends `command` for the paths of `plan` in turn until they are free, and returns those.
    async fn at_free_paths(
        &self,
        plan: &Plan,
        command: &(dyn Fn(&[FsPath]) -> Vec<SalvageStep> + Sync),
    ) -> Result<Vec<FsPath>, Error> {
        for paths in plan.paths(self.to) {
            match self.operator.salvage(command(&paths)).await {
                Ok(()) => return Ok(paths),
                Err(error) if PATH_IS_TAKEN.contains(&error.code()) => {}
                Err(error) => return Err(error),
            }
        }
        let message = format!("cannot find an unused name for inode {} in {}", plan.ino, self.to);
        Err(Error::refused(
            ErrorCode::Exists,
            message,
            "pass an empty directory to --to",
        ))
    }

    async fn plan(&self, ino: Ino, file: &FoundFile) -> Result<Plan, Error> {
        let known = match file.is_known {
            true => self.known_file(ino).await?,
            false => None,
        };
        let origin = latest_origin(file);
        let name = match &known {
            Some(known) => Some(FileName::absolute(known.path.clone())),
            None => origin.as_ref().and_then(|origin| origin.name.clone()),
        };
        let mut files = Vec::from(lay_out(file, known.as_ref().map(|known| &known.content)));
        files.retain(|file| !file.extents.is_empty());
        if let Some(name) = &name {
            for file in &mut files {
                file.notes.extend(self.newest.notes(name, ino));
            }
        }
        // If nothing says how many replicas the file had, repair must not remove any of those that were found.
        let found = file.pieces.iter().map(|piece| piece.found.replicas.len()).max();
        let found = u8::try_from(found.unwrap_or(1)).unwrap_or(u8::MAX);
        let wanted = known.map(|known| known.replicas);
        let wanted = wanted.or_else(|| Some(origin.as_ref()?.replicas));
        Ok(Plan {
            ino,
            original: self.original(name).await?,
            has_stripes: file.has_stripes,
            lost: lost_chunks(&file.pieces, &files),
            files,
            replicas: wanted
                .unwrap_or_else(|| self.default_replicas.max(found))
                .clamp(1, REPLICAS_MAX),
            modified_ms: origin.and_then(|origin| i64::try_from(origin.written_us / 1000).ok()),
        })
    }

    /// Returns the file `ino` as the masters know it; `None` if it has been removed since the scan.
    async fn known_file(&self, ino: Ino) -> Result<Option<KnownFile>, Error> {
        let (mut extents, mut from) = (Vec::new(), 0);
        while let Some(page) = self.operator.look_up_inode(ino, from).await? {
            // A new chunk may have been written after the scan.
            let marked = page.extents.into_iter();
            extents.extend(marked.map(|(extent, is_old)| (extent, !is_old || self.sealed.contains(extent.chunk))));
            if let Some(next) = page.next {
                from = next;
                continue;
            }
            let length = page.length;
            return Ok(Some(KnownFile {
                path: page.path,
                replicas: page.replicas,
                content: KnownContent { length, extents },
            }));
        }
        Ok(None)
    }

    /// Returns where the file with this name was, with the whole path if the masters know the directory of the name.
    async fn original(&self, name: Option<FileName>) -> Result<Original, Error> {
        let Some(FileName { base, path }) = name.filter(|name| !name.path.is_root()) else {
            return Ok(Original::Unknown);
        };
        if base == Ino::ROOT {
            return Ok(Original::Path(path));
        }
        let directory = self.operator.look_up_inode(base, 0).await?;
        let whole = directory.and_then(|directory| FsPath::parse(&format!("{}{path}", directory.path)).ok());
        Ok(whole.map_or(Original::Below(base, path), Original::Path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_unknown_where_times_and_inode_numbers_disagree() {
        let name = FileName::absolute(FsPath::root());
        let newest = Newest([(sha256(&[&encode(&name)]), ((9, Ino(5)), Ino(6)))].into());
        assert_eq!(newest.notes(&name, Ino(4)), [Note::Superseded].into());
        assert_eq!(newest.notes(&name, Ino(5)), [Note::OrderUnknown].into());
        assert_eq!(
            newest.notes(&name, Ino(6)),
            [Note::Superseded, Note::OrderUnknown].into()
        );
    }
}
