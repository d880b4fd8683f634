//! Refuses a restore that a quota would stop. It replays the steps in their order, and counts as the masters do.
//!
//! A first pass assumes the worst about hard links and whole trees, which costs no listing. Only if that does not fit, a second one
//! lists the trees, and asks the masters how many names of the linked files each quota contains.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{LinkQuotas, MetadataRead, Query, Response};

use super::comparison::{Comparison, Origin, above, all, known, links, special};
use super::order::{Turn, turn};
use super::step::{Act, Link, Step};
use crate::base::error::{Context as _, unpack};
use crate::procedures::tree::place::remote_below;
use crate::versions::{VERSIONS_DIRECTORY, VersionId, archived_path};
use crate::{Error, ErrorCode, FsPath, Ino, Metadata, QuotaUse, Right};

/// A file whose bytes count once in a quota, however many names it has there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum File {
    Existing(Ino),
    /// The step with this index creates it.
    New(usize),
}

/// What a step adds to one place, or takes from it.
#[derive(Clone)]
struct Effect {
    /// The turn and the index of the step.
    step: (Turn, usize),
    /// Whether a quota can refuse the step. None refuses a removal, but the steps after it need room for what it has left.
    is_checked: bool,
    path: FsPath,
    /// The nearest directory above the path that exists now.
    parent: Ino,
    /// For a rename, that directory at its other end. A quota that contains both ends does not change.
    other_end: Option<Ino>,
    is_gain: bool,
    /// The bytes and the entries.
    weight: [u64; 2],
    file: Option<File>,
    /// The file that gets its old content in place. That changes each quota that has one of its names, wherever the path is.
    refilled: Option<Ino>,
}

/// The quotas that contain the names of each file.
type Linked = BTreeMap<Ino, LinkQuotas>;

struct Quota {
    /// Its directory, or else the path of a restored file that has another name in it.
    path: FsPath,
    ino: Ino,
    usage: QuotaUse,
    /// The existing directories that it covers; `None` if its own directory comes back from the trash.
    directories: Option<BTreeSet<Ino>>,
    /// How many names of each file come back with its directory. The masters count only those outside the trash.
    names: BTreeMap<File, u64>,
}

/// Refuses steps that exceed a quota, or that change a directory which is read-only.
pub(super) async fn check(of: &Comparison<'_>, steps: &[Step]) -> Result<(), Error> {
    let mut refills = BTreeMap::new();
    for step in steps {
        refills.extend(
            former_content(of, step)
                .await?
                .map(|(file, refill)| (file, Some(refill))),
        );
    }
    let mut linked = ask_about(of, refills).await?;
    let rough = Effects::collect(of, steps, &linked, false).await?;
    let mut tight = quotas(of, steps, &rough, &linked).await?;
    tight.retain(|quota| quota.replay(of, &rough, &linked).is_err());
    if tight.is_empty() {
        return Ok(());
    }
    let (exact, mut others) = (Effects::collect(of, steps, &linked, true).await?, BTreeMap::new());
    for effect in &exact {
        if let Some(File::Existing(file)) = effect.file
            && !linked.contains_key(&file)
        {
            others.insert(file, None);
        }
    }
    linked.extend(ask_about(of, others).await?);
    tight.iter().try_for_each(|quota| quota.replay(of, &exact, &linked))
}

/// Returns the linked file that `step` may refill, with its former content and the directory of the step.
async fn former_content(of: &Comparison<'_>, step: &Step) -> Result<Option<(Ino, (Ino, Ino))>, Error> {
    let Some(present) = step
        .present
        .as_deref()
        .filter(|present| step.act == Act::Copy && links(present) > 1)
    else {
        return Ok(None);
    };
    let content = match &step.origin {
        Origin::Trash(_, Some(original)) if original.ino == present.entry.ino => step.entry().map(|entry| entry.ino),
        Origin::Stored(version) if of.keeps_inode => of.stat(version).await?.map(|found| found.entry.ino),
        _ => None,
    };
    Ok(content.map(|content| (present.entry.ino, (content, existing_parent(of, &step.path)))))
}

async fn ask_about(of: &Comparison<'_>, files: BTreeMap<Ino, Option<(Ino, Ino)>>) -> Result<Linked, Error> {
    let questions = files.into_iter().map(|(file, refill)| async move {
        let answer = of.client.state.masters.query(Query::LinkQuotas { file, refill }).await;
        let found = unpack!(answer, Response::LinkQuotas(found) => found);
        let found = known(found.context(|| format!("cannot restore {}", of.target)))?;
        Ok::<_, Error>((file, found.unwrap_or_default()))
    });
    Ok(Linked::from_iter(all(Vec::from_iter(questions)).await?))
}

/// Returns the nearest directory above `path` that exists now.
fn existing_parent(of: &Comparison<'_>, path: &FsPath) -> Ino {
    let existing = |above| of.pairs.get(&above).filter(|pair| !pair.is_arriving)?.kept();
    above(path)
        .find_map(existing)
        .map_or(Ino::ROOT, |found| found.entry.ino)
}

/// Returns whether `found` is a symlink or special file. Its delete marker is a symlink of one byte.
fn is_hidden(found: &Metadata) -> bool {
    found.entry.target().is_some() || special(found).is_some()
}

/// Returns the existing file to which `step` gives a further name, unless it does that through another restored path.
fn linked_file<'a>(of: &'a Comparison<'_>, step: &Step) -> Option<&'a Metadata> {
    let pair = of.pairs.get(&step.path).filter(|_| step.act == Act::Copy)?;
    let is_link = match &step.link {
        Some(link) => matches!(link, Link::Live(_)),
        None => pair.relinks() && of.is_in_place() && step.original.is_none(),
    };
    pair.old.as_ref()?.last.as_deref().filter(|_| is_link)
}

async fn list(of: &Comparison<'_>, directory: Ino, is_trashed: bool) -> Result<Vec<Metadata>, Error> {
    if is_trashed {
        return of.list_trashed(directory).await;
    }
    let read = |after| MetadataRead::List {
        after,
        limit: LIST_PAGE_MAX as u32,
    };
    of.list((directory, &FsPath::root()), read).await
}

/// Returns `top`, which is at `path`, and if it `lists` them, also the entries below it.
async fn expand(
    of: &Comparison<'_>,
    path: &FsPath,
    top: &Metadata,
    is_trashed: bool,
    lists: bool,
) -> Result<Vec<(FsPath, Metadata)>, Error> {
    let (mut entries, mut done) = (vec![(path.clone(), top.clone())], 0);
    while lists && done < entries.len() {
        let (above, ino) = (entries[done].0.clone(), entries[done].1.entry.ino);
        let has_entries = entries[done].1.entry.is_directory() && entries[done].1.entry.children > 0;
        // The masters of the previous release cannot list a directory in the trash.
        if has_entries && (!is_trashed || of.client.is_upgraded()) {
            for found in list(of, ino, is_trashed).await? {
                let (rest, entry) = (&mut entries[done].1.entry, &found.entry);
                let below = if entry.is_directory() { entry.children } else { 0 };
                rest.length = rest.length.saturating_sub(entry.length);
                rest.children = rest.children.saturating_sub(below + 1);
                entries.push((above.join(&found.entry.name)?, found));
            }
        }
        done += 1;
    }
    Ok(entries)
}

async fn exists(of: &Comparison<'_>, path: &FsPath) -> Result<bool, Error> {
    Ok(known(of.stat(path).await)?.flatten().is_some())
}

/// Collects the effects of the steps in their order.
struct Effects<'a> {
    of: &'a Comparison<'a>,
    linked: &'a Linked,
    is_exact: bool,
    list: Vec<Effect>,
    /// The step that is being described.
    step: (Turn, usize),
    is_checked: bool,
    /// The existing files to which a step may give a further name.
    shared: BTreeSet<Ino>,
    /// The file that each path has got, and the number of its names.
    files: BTreeMap<FsPath, (File, u64)>,
    /// The directories that the new versions need in their archives, each with the effect of its creation.
    directories: BTreeMap<FsPath, Effect>,
}

impl<'a> Effects<'a> {
    async fn collect(
        of: &'a Comparison<'a>,
        steps: &[Step],
        linked: &'a Linked,
        is_exact: bool,
    ) -> Result<Vec<Effect>, Error> {
        let mut effects = Self {
            of,
            linked,
            is_exact,
            list: Vec::new(),
            step: ((0, 0), 0),
            is_checked: true,
            shared: BTreeSet::from_iter(steps.iter().filter_map(|step| Some(linked_file(of, step)?.entry.ino))),
            files: BTreeMap::new(),
            directories: BTreeMap::new(),
        };
        let mut order = Vec::from_iter(steps.iter().enumerate().map(|(index, step)| (turn(index, step), index)));
        order.sort_unstable();
        for (turn, index) in order {
            (effects.step, effects.is_checked) = ((turn, index), steps[index].act != Act::Remove);
            effects.add(&steps[index]).await?;
        }
        // The versions from a snapshot come last.
        (effects.step, effects.is_checked) = (((u8::MAX, 0), 0), true);
        for (path, archive) in &of.archives {
            effects.gain(path, archive.weight);
        }
        let (mut list, directories) = (effects.list, effects.directories);
        let mut searches = Vec::new();
        for path in directories.keys() {
            searches.extend(is_exact.then(|| exists(of, path)));
        }
        let mut found = all(searches).await?.into_iter();
        list.extend(directories.into_values().filter(|_| found.next() != Some(true)));
        list.sort_by_key(|effect| effect.step);
        Ok(list)
    }

    fn effect(&self, path: &FsPath, is_gain: bool, weight: [u64; 2]) -> Effect {
        Effect {
            step: self.step,
            is_checked: self.is_checked,
            path: path.clone(),
            parent: existing_parent(self.of, path),
            other_end: None,
            is_gain,
            weight,
            file: None,
            refilled: None,
        }
    }

    fn is_linked(&self, found: &Metadata) -> bool {
        links(found) > 1 || self.shared.contains(&found.entry.ino)
    }

    fn gain(&mut self, path: &FsPath, weight: [u64; 2]) {
        let effect = self.effect(path, true, weight);
        self.list.push(effect);
    }

    async fn add(&mut self, step: &Step) -> Result<(), Error> {
        let (of, path) = (self.of, &step.path);
        let (present, wanted) = (step.present.as_deref(), step.wanted.as_deref());
        match (step.act, present, wanted, &step.origin) {
            (Act::Move, Some(moved), _, Origin::Stored(from)) => {
                let entries = expand(of, from, moved, false, self.is_exact).await?;
                self.names(from, false, &entries, Some(existing_parent(of, path)));
                self.names(path, true, &entries, Some(existing_parent(of, from)));
                self.leave_versions(from, &entries, true);
            }
            (Act::Remove, Some(present), ..) => {
                let entries = expand(of, path, present, false, self.is_exact).await?;
                self.names(path, false, &entries, None);
                self.leave_versions(path, &entries, true);
            }
            (Act::Make, _, Some(tree), _) if step.brings_tree() => {
                let entries = expand(of, path, tree, true, self.is_exact).await?;
                self.names(path, true, &entries, None);
            }
            (Act::Make, ..) => self.gain(path, [0, 1]),
            (Act::Copy, _, Some(wanted), _) => self.copy(step, wanted),
            (Act::Change, ..) => self.gain(path, [0, 0]),
            _ => {}
        }
        Ok(())
    }

    /// Adds or takes the names of `entries`, whose top is at `path`. A directory stands for the entries that were not listed.
    fn names(&mut self, path: &FsPath, is_gain: bool, entries: &[(FsPath, Metadata)], other_end: Option<Ino>) {
        let (place, counts_once) = (self.effect(path, is_gain, [0; 2]), self.of.client.is_upgraded());
        for (_, found) in entries {
            let (entry, is_linked) = (&found.entry, counts_once && self.is_linked(found));
            let may_stay = !is_gain && !self.is_exact && (is_linked || entry.is_directory());
            let below = if entry.is_directory() { entry.children } else { 0 };
            self.list.push(Effect {
                other_end,
                weight: [if may_stay { 0 } else { entry.length }, below + 1],
                file: (is_linked && self.is_exact).then_some(File::Existing(entry.ino)),
                ..place.clone()
            });
        }
    }

    fn copy(&mut self, step: &Step, wanted: &Metadata) {
        let (of, path, length) = (self.of, &step.path, wanted.entry.length);
        let existing = |found: &Metadata| (File::Existing(found.entry.ino), links(found));
        let new = (File::New(self.step.1), 1);
        let mut file = match (&step.link, &step.origin) {
            (Some(Link::Restored(first)), _) => {
                let kept = of.pairs[first].kept().map(existing);
                self.files.get(first).copied().or(kept).unwrap_or(new)
            }
            (None, Origin::Trash(_, None)) if self.is_linked(wanted) => existing(wanted),
            _ => linked_file(of, step).map_or(new, existing),
        };
        if let Some(present) = step.present.as_deref() {
            let (ino, before) = (present.entry.ino, present.entry.length);
            let is_own = matches!(&step.origin, Origin::Trash(_, Some(original)) if original.ino == ino);
            if (is_own || of.keeps_inode) && self.linked.get(&ino).is_some_and(|found| found.is_refilled) {
                let change = if self.is_exact || length > before {
                    length.abs_diff(before)
                } else {
                    0
                };
                let refill = Effect {
                    file: self.is_exact.then_some(File::Existing(ino)),
                    refilled: Some(ino),
                    ..self.effect(path, length > before, [change, 0])
                };
                self.list.push(refill);
                self.files.insert(path.clone(), existing(present));
                return;
            }
            let entries = [(path.clone(), present.clone())];
            self.names(path, false, &entries, None);
            self.leave_versions(path, &entries, !is_hidden(present) && is_hidden(wanted));
        }
        let counts_once = self.is_exact && of.client.is_upgraded();
        let gain = Effect {
            file: counts_once.then_some(file.0),
            ..self.effect(path, true, [length, 1])
        };
        self.list.push(gain);
        if let Some(link) = &step.link {
            self.further_versions(path, length, file.1);
            file.1 += 1;
            if let Link::Restored(first) = link {
                self.need_directories(first);
                self.files.insert(first.clone(), file);
            }
        }
        self.files.insert(path.clone(), file);
    }

    /// Returns the archive that keeps the old versions of `path`, and whether its versioning is suspended.
    fn archive_of(&self, path: &FsPath) -> Option<(FsPath, bool)> {
        let (depth, settings) = self.of.versioning_above(path)?;
        let root = above(path).find(|root| root.names().count() == depth)?;
        Some((root.join(VERSIONS_DIRECTORY).ok()?, settings.is_suspended))
    }

    /// Adds the version that each of `entries` leaves when it loses its name, and possibly a delete marker.
    fn leave_versions(&mut self, top: &FsPath, entries: &[(FsPath, Metadata)], has_marker: bool) {
        let Some((archive, is_suspended)) = self.archive_of(top) else {
            return;
        };
        for (path, found) in entries {
            let (length, below) = (found.entry.length, found.entry.children);
            let has_id = found.version_info().is_some_and(|info| info.id() != VersionId::Null);
            let is_kept = !is_suspended || has_id;
            let weight = match found.entry.is_directory() {
                // Each entry may need a version, a marker and a directory for a long name.
                true if below > 0 => [length.saturating_add(below), 3 * below + 1],
                true => [0; 2],
                false => [
                    u64::from(has_marker && is_hidden(found)) + if is_kept { length } else { 0 },
                    u64::from(has_marker) + u64::from(is_kept),
                ],
            };
            if weight[1] > 0 {
                self.gain(&archive, weight);
                self.need_directories(path);
            }
        }
    }

    /// Adds the versions that a new name at `path` leaves at the `others` of the file's names.
    fn further_versions(&mut self, path: &FsPath, length: u64, others: u64) {
        if let Some((archive, false)) = self.archive_of(path) {
            self.gain(&archive, [length.saturating_mul(others), others]);
        }
    }

    /// Notes the directories that an old version of `path` needs in its archive.
    fn need_directories(&mut self, path: &FsPath) {
        let Some((archive, _)) = self.archive_of(path) else {
            return;
        };
        let key = Vec::from_iter(path.names().skip(archive.names().count() - 1)).join("/");
        if let Ok(stored) = remote_below(&archive, &archived_path(&key, 0)) {
            let creation = self.effect(&archive, true, [0, 1]);
            for directory in above(&stored).take_while(|directory| archive.holds(directory)) {
                self.directories.entry(directory).or_insert_with(|| creation.clone());
            }
        }
    }
}

/// Returns the quotas that `effects` may concern, after checking that their directories can be written.
async fn quotas(of: &Comparison<'_>, steps: &[Step], effects: &[Effect], linked: &Linked) -> Result<Vec<Quota>, Error> {
    let (root, parents) = (
        &FsPath::root(),
        BTreeSet::from_iter(effects.iter().map(|effect| effect.parent)),
    );
    let reports = parents.iter().map(|directory| async move {
        // A key that may write only below this directory has passed the check of its rights already.
        match of.client.check_right(*directory, root, Right::Write).await {
            Err(error) if error.code() != ErrorCode::WrongRole => return Err(error),
            Ok(()) | Err(_) => {}
        }
        known(of.client.at(*directory).quota(root).await)
    });
    let (reports, mut existing) = (all(Vec::from_iter(reports)).await?, BTreeMap::new());
    for (parent, report) in parents.iter().zip(reports) {
        let Some(report) = report else { continue };
        for usage in report.above.iter().chain([&report.own]) {
            let mut way = report.path.names().take(usage.depth.into());
            let path = way.try_fold(FsPath::root(), |path, name| path.join(name))?;
            let (_, covered) = existing.entry(path).or_insert_with(|| (*usage, BTreeSet::new()));
            covered.insert(*parent);
        }
    }
    let mut quotas = Vec::new();
    for (path, (usage, covered)) in existing {
        if usage.limits.bytes.or(usage.limits.entries).is_some() {
            let found = known(of.stat(&path).await)?.flatten();
            quotas.push(Quota {
                path,
                ino: found.map_or(Ino(0), |found| found.entry.ino),
                usage,
                directories: Some(covered),
                names: BTreeMap::new(),
            });
        }
    }
    let mut seen = BTreeSet::from_iter(quotas.iter().map(|quota| quota.ino));
    for effect in effects {
        if let Some(found) = effect.refilled.and_then(|file| linked.get(&file)) {
            let others = found.quotas.iter().filter(|(ino, _)| seen.insert(**ino));
            quotas.extend(others.map(|(ino, quota)| Quota {
                path: effect.path.clone(),
                ino: *ino,
                usage: quota.usage,
                directories: Some(BTreeSet::new()),
                names: BTreeMap::new(),
            }));
        }
    }
    // A directory leaves the trash with its quota, which then limits the entries that follow it.
    // Any quota in its tree may also have a name of a refilled file.
    let has_refills = effects.iter().any(|effect| effect.refilled.is_some());
    for step in steps.iter().filter(|step| step.brings_tree()) {
        if let Some(top) = step.wanted.as_deref() {
            quotas.extend(Quota::returning(&expand(of, &step.path, top, true, has_refills).await?));
        }
    }
    for (path, pair) in of.pairs.iter().filter(|(_, pair)| pair.is_arriving) {
        if let Some(found) = pair
            .kept()
            .filter(|found| quotas.iter().all(|quota| quota.ino != found.entry.ino))
        {
            quotas.extend(Quota::returning(&[(path.clone(), found.clone())]));
        }
    }
    Ok(quotas)
}

impl Quota {
    /// Returns the quotas among the `entries` of a tree in the trash. A directory stands for the entries that were not listed.
    fn returning(entries: &[(FsPath, Metadata)]) -> Vec<Self> {
        let describe = |(path, directory): &(FsPath, Metadata)| {
            let mut usage = QuotaUse {
                depth: 0,
                limits: directory.settings.as_ref()?.quota?,
                bytes: directory.entry.length,
                entries: directory.entry.children,
                reserved_bytes: 0,
                reserved_entries: 0,
            };
            let mut names = BTreeMap::<File, u64>::new();
            for (_, found) in entries
                .iter()
                .filter(|(inside, _)| inside != path && path.holds(inside))
            {
                let (entry, count) = (&found.entry, names.entry(File::Existing(found.entry.ino)).or_default());
                usage.bytes += if *count == 0 { entry.length } else { 0 };
                usage.entries += 1 + if entry.is_directory() { entry.children } else { 0 };
                *count += 1;
            }
            Some(Self {
                path: path.clone(),
                ino: directory.entry.ino,
                usage,
                directories: None,
                names,
            })
        };
        Vec::from_iter(entries.iter().filter_map(describe))
    }

    fn covers(&self, effect: &Effect) -> bool {
        match &self.directories {
            Some(covered) => {
                covered.contains(&effect.parent) && effect.other_end.is_none_or(|end| !covered.contains(&end))
            }
            None => self.path != effect.path && self.path.holds(&effect.path),
        }
    }

    /// Refuses `effects` if this quota would.
    fn replay(&self, of: &Comparison<'_>, effects: &[Effect], linked: &Linked) -> Result<(), Error> {
        let own = |file: &Ino| linked.get(file)?.quotas.get(&self.ino);
        let count = |file: &Ino| (File::Existing(*file), own(file).map_or(0, |quota| quota.names));
        let mut names = BTreeMap::from_iter(linked.keys().map(count));
        names.extend(&self.names);
        let (mut growth, mut peak) = ([0_i128; 2], [None::<i128>; 2]);
        for concurrent in effects.chunk_by(|one, other| one.step.0 == other.step.0) {
            // The steps that grow may overtake the others of their turn.
            let mut highest = growth;
            for step in concurrent.chunk_by(|one, other| one.step == other.step) {
                let mut change = [0_i128; 2];
                for effect in step
                    .iter()
                    .filter(|effect| effect.refilled.is_some() || self.covers(effect))
                {
                    let moves_bytes = match effect.file {
                        None => true,
                        Some(file) if effect.refilled.is_some() => names.get(&file).is_some_and(|count| *count > 0),
                        Some(file) => {
                            let count = names.entry(file).or_default();
                            let before = *count;
                            *count = if effect.is_gain {
                                before + 1
                            } else {
                                before.saturating_sub(1)
                            };
                            before == 0 || *count == 0
                        }
                    };
                    let sign = if effect.is_gain { 1 } else { -1 };
                    let kept = effect
                        .refilled
                        .and_then(|file| own(&file))
                        .map_or([0; 2], |quota| quota.kept);
                    change[0] += sign * i128::from(moves_bytes) * i128::from(effect.weight[0]) + i128::from(kept[0]);
                    change[1] += sign * i128::from(effect.weight[1]) + i128::from(kept[1]);
                }
                for (unit, change) in change.into_iter().enumerate() {
                    growth[unit] += change;
                    highest[unit] += change.max(0);
                    if change > 0 && step[0].is_checked {
                        peak[unit] = peak[unit].max(Some(highest[unit]));
                    }
                }
            }
        }
        let usage = &self.usage;
        for (peak, limit, taken, unit) in [
            (
                peak[0],
                usage.limits.bytes,
                [usage.bytes, usage.reserved_bytes],
                "bytes",
            ),
            (
                peak[1],
                usage.limits.entries,
                [usage.entries, usage.reserved_entries],
                "entries",
            ),
        ] {
            let (Some(peak), Some(limit)) = (peak, limit) else {
                continue;
            };
            let needed = peak + i128::from(taken[0]) + i128::from(taken[1]);
            if needed > i128::from(limit) {
                let is_elsewhere = self.directories.as_ref().is_some_and(BTreeSet::is_empty);
                let place = if is_elsewhere { "above a hard link of" } else { "of" };
                let message = format!(
                    "cannot restore {}: the quota {place} {} is {limit} {unit}, but it would have to be at least {needed}",
                    of.target, self.path
                );
                let help = match self.directories {
                    Some(_) => "free some space there, raise the quota, or use --to PATH",
                    None => "restore only that directory, raise its quota, and then restore its entries",
                };
                return Err(Error::refused(ErrorCode::QuotaExceeded, message, help));
            }
        }
        Ok(())
    }
}
