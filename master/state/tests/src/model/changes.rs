//! Files that change: the model holds a file as its bytes, each known by its chunk and where in that it is.

use std::rc::Rc;

use gabion_protocol::checksum;
use gabion_protocol::messages::master::{Change, FileChange, SharedChunk, SpliceAt};

use super::*;
use gabion_state::key::{Compaction, InputExtent};

/// A byte of a file: which of which chunk; `None` for the zeros nobody wrote.
type Byte = Option<(ChunkId, u64)>;

/// A file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct File {
    bytes: Vec<Byte>,
    crc: Option<u32>,
    replicas: u8,
}

/// What is told of a file: length, CRC, extents, replicas.
pub(super) type Told = (u64, u32, u64, u8);

impl File {
    pub(super) fn empty() -> Self {
        Self {
            bytes: Vec::new(),
            crc: Some(0),
            replicas: SETTINGS.replicas,
        }
    }

    /// A file of these chunks.
    pub(super) fn of(seals: &[Seal]) -> Rc<Self> {
        Rc::new(Self::empty().spliced(None, seals))
    }

    /// The same with another file behind it, if it has as many replicas.
    pub(super) fn followed_by(&self, next: &Self) -> Expected<Self> {
        if self.replicas != next.replicas {
            return Err(ErrorCode::InvalidArgument);
        }
        let both = |crc: u32, next_crc: u32| {
            let mut whole = RunningCrc::default();
            whole.append(crc, self.length());
            whole.append(next_crc, next.length());
            whole.crc()
        };
        Ok(Self {
            bytes: [self.bytes.as_slice(), &next.bytes].concat(),
            crc: self.crc.zip(next.crc).map(|(crc, next_crc)| both(crc, next_crc)),
            replicas: self.replicas,
        })
    }

    pub(super) fn crc(&self) -> Option<u32> {
        self.crc
    }

    pub(super) fn length(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub(super) fn told(&self) -> Told {
        let follows = |pair: &&[Byte]| match (pair[0], pair[1]) {
            (Some((chunk, at)), Some((next, next_at))) => (chunk, at + 1) == (next, next_at),
            (None, Some(_)) | (_, None) => false,
        };
        let written = self.bytes.iter().filter(|byte| byte.is_some()).count();
        let extents = written - self.bytes.windows(2).filter(follows).count();
        (self.length(), self.crc.unwrap_or(0), extents as u64, self.replicas)
    }

    /// The same with `new` at `at`, or at the end.
    pub(super) fn spliced(&self, at: Option<u64>, new: &[Seal]) -> Self {
        let mut whole = RunningCrc::default();
        for seal in new {
            whole.append(seal.crc, seal.length);
        }
        self.with(at, &bytes(new), whole)
    }

    /// The same with a record behind the last byte, which is a part of a chunk.
    fn with_record(&self, chunk: ChunkId, (from, length, crc): (u64, u64, u32)) -> Self {
        let new: Vec<Byte> = (from..from + length).map(|at| Some((chunk, at))).collect();
        let mut whole = RunningCrc::default();
        whole.append(crc, length);
        self.with(None, &new, whole)
    }

    fn with(&self, at: Option<u64>, new: &[Byte], whole: RunningCrc) -> Self {
        let start = at.unwrap_or_else(|| self.length());
        let end = start as usize + new.len();
        let mut file = self.clone();
        file.crc = match self.crc {
            _ if start == 0 && end >= self.bytes.len() => Some(whole.crc()),
            Some(crc) if start >= self.length() => {
                let mut all = RunningCrc::default();
                all.append(crc, self.length());
                all.append(checksum::zeros(start - self.length()), start - self.length());
                all.append(whole.crc(), whole.len());
                Some(all.crc())
            }
            _ => None,
        };
        file.bytes.resize(self.bytes.len().max(end), None);
        file.bytes[start as usize..end].copy_from_slice(new);
        file
    }

    fn truncated(&self, length: u64) -> Self {
        let mut file = self.clone();
        file.crc = match self.crc {
            _ if length == 0 => Some(0),
            Some(crc) if length >= self.length() => {
                let mut all = RunningCrc::default();
                all.append(crc, self.length());
                all.append(checksum::zeros(length - self.length()), length - self.length());
                Some(all.crc())
            }
            _ => None,
        };
        file.bytes.resize(length as usize, None);
        file
    }
}

impl File {
    /// Returns the file after the compaction `row` into `chunk`, or `None` if the compaction must be refused.
    pub(super) fn merged(&self, chunk: ChunkId, row: &Compaction, wanted: u8) -> Option<Self> {
        let of = |(offset, piece): (u64, &InputExtent)| {
            let (chunk, from) = (piece.chunk, piece.chunk_offset);
            (0..piece.length).map(move |at| ((offset + at) as usize, Some((chunk, from + at))))
        };
        let (mut file, mut moved) = (self.clone(), 0);
        for ((offset, copied), at) in row.placed().flat_map(of).zip(0..) {
            if self.bytes.get(offset) == Some(&copied) {
                file.bytes[offset] = Some((chunk, at));
                moved += 1;
            }
        }
        let needed = if row.gathered.is_some() { 1 } else { row.length() };
        (self.replicas == wanted && moved >= needed).then_some(file)
    }
}

fn bytes(seals: &[Seal]) -> Vec<Byte> {
    let of = |seal: &Seal| {
        let chunk = seal.chunk;
        (0..seal.length).map(move |at| Some((chunk, at)))
    };
    seals.iter().flat_map(of).collect()
}

/// What a program changes next.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Splice {
        path: FsPath,
        from_stock: bool,
        upload: usize,
        chunks: usize,
        at: Option<u64>,
        lie: bool,
    },
    SpliceGone {
        removal: usize,
        stock: usize,
    },
    /// Records of several writers share a chunk.
    Share {
        path: FsPath,
        stock: usize,
        records: u64,
    },
    Truncate {
        path: FsPath,
        length: u64,
    },
    Copies {
        path: FsPath,
        replicas: u8,
    },
}

pub(super) fn any_step() -> impl Strategy<Value = Step> {
    let at = prop_oneof![2 => Just(None), 3 => (0u64..2500).prop_map(Some)];
    prop_oneof![
        8 => (any_path(), any::<bool>(), 0usize..3, 1usize..3, at, prop::bool::weighted(0.1)).prop_map(
            |(path, from_stock, upload, chunks, at, lie)| Step::Splice { path, from_stock, upload, chunks, at, lie }
        ),
        1 => (0usize..3, 0usize..3).prop_map(|(removal, stock)| Step::SpliceGone { removal, stock }),
        3 => (any_path(), 0usize..3, 1u64..4).prop_map(|(path, stock, records)| Step::Share { path, stock, records }),
        4 => (any_path(), 0u64..2500).prop_map(|(path, length)| Step::Truncate { path, length }),
        2 => (any_path(), 0u8..5).prop_map(|(path, replicas)| Step::Copies { path, replicas }),
    ]
}

impl Model {
    pub(super) fn change(&mut self, step: Step) {
        match step {
            Step::Splice {
                path,
                from_stock,
                upload,
                chunks,
                at,
                lie,
            } => {
                if let Some(file) = self.changeable(&path) {
                    let ino = self.ino(&path);
                    let wanted = file.replicas;
                    let change = |seals: &[Seal]| match wanted == SETTINGS.replicas {
                        true => Ok(file.spliced(at, seals)),
                        false => Err(ErrorCode::InvalidArgument),
                    };
                    if let Some(file) = self.splice(ino, (from_stock, upload, chunks), at, lie, change) {
                        self.tree.insert(path, Node::File { file: Rc::new(file) });
                    }
                }
            }
            Step::SpliceGone { removal, stock } => {
                if let Some((at, true)) = self.removal(removal) {
                    let ino = self.removals[at].id.ino;
                    let gone = self.splice(ino, (true, stock, 1), None, false, |_| Err(ErrorCode::NotFound));
                    assert_eq!(gone, None);
                }
            }
            Step::Share { path, stock, records } => self.share(path, stock, records),
            Step::Truncate { path, length } => {
                if let Some(file) = self.changeable(&path) {
                    let what = Change::Truncate { length };
                    if let Some((outcome, file)) = self.compare(self.told(&path, what), Ok(file.truncated(length))) {
                        assert_eq!(outcome, Outcome::Truncated { length });
                        self.tree.insert(path, Node::File { file: Rc::new(file) });
                    }
                }
            }
            Step::Copies { path, replicas } => self.copies(path, replicas),
        }
    }

    pub(super) fn changeable(&self, path: &FsPath) -> Option<Rc<File>> {
        match self.tree.get(path) {
            Some(Node::File { file }) => Some(Rc::clone(file)),
            Some(Node::Directory | Node::Link { .. }) | None => None,
        }
    }

    pub(super) fn ino(&self, path: &FsPath) -> Ino {
        read::resolve(&self.machine.rows, path).unwrap().ino
    }

    fn told(&self, path: &FsPath, what: Change) -> ClientCommand {
        let (file, lease) = (self.ino(path), None);
        ClientCommand::ChangeFile(FileChange { file, lease, what })
    }

    /// Splices chunks of a draft or stock; the file as it is then.
    fn splice(
        &mut self,
        file: Ino,
        (from_stock, upload, chunks): (bool, usize, usize),
        at: Option<u64>,
        lie: bool,
        change: impl FnOnce(&[Seal]) -> Expected<File>,
    ) -> Option<File> {
        let (index, draft, mine) = match from_stock {
            true => self.stock(upload)?,
            false => self.draft(upload)?,
        };
        if draft.open.is_empty() {
            return None;
        }
        let mut taken = Draft {
            whole: RunningCrc::default(),
            ..draft.clone()
        };
        let mut seals = Vec::new();
        for order in 0..chunks.min(draft.open.len()) {
            seals.push(self.next_seal(&mut taken, order, order == 1));
        }
        let mut expected = mine.and_then(|()| change(&seals));
        if lie && expected.is_ok() {
            seals[0].file_offset += 1;
            expected = Err(ErrorCode::InvalidArgument);
        }
        let what = Change::Splice {
            upload: draft.ino,
            generation: draft.generation,
            seals,
            at: at.map_or(SpliceAt::End, SpliceAt::Offset),
        };
        let lease = None;
        let command = ClientCommand::ChangeFile(FileChange { file, lease, what });
        let (outcome, changed) = self.compare(command, expected)?;
        let offset = at.unwrap_or_else(|| changed.length() - taken.whole.len());
        let length = changed.length();
        assert_eq!(outcome, Outcome::Spliced { offset, length });
        let drafts = if from_stock { &mut self.stocks } else { &mut self.drafts };
        drafts[index].open = taken.open;
        drafts[index].lease = self.now + SETTINGS.upload_lease_ms;
        if from_stock && drafts[index].open.is_empty() {
            drafts.remove(index);
        }
        Some(changed)
    }

    /// Appends records that lie in one chunk of a stock, whosever that is.
    fn share(&mut self, path: FsPath, stock: usize, records: u64) {
        let Some((index, mut stock, _)) = self.stock(stock) else {
            return;
        };
        if stock.open.is_empty() {
            return;
        }
        let mut seal = self.next_seal(&mut stock, 0, false);
        let (chunk, records) = (seal.chunk, records.min(seal.length));
        let of = |number: u64| {
            let (from, end) = (number * seal.length / records, (number + 1) * seal.length / records);
            (from, end - from, number as u32)
        };
        let parts: Vec<_> = (0..records).map(of).collect();
        let mut whole = RunningCrc::default();
        parts.iter().for_each(|(_, length, crc)| whole.append(*crc, *length));
        seal.crc = whole.crc();
        for record in parts {
            let Some(file) = self.changeable(&path) else {
                return;
            };
            let (from, length, crc) = record;
            let expected = match file.replicas == SETTINGS.replicas {
                true => Ok(file.with_record(chunk, record)),
                false => Err(ErrorCode::InvalidArgument),
            };
            let what = Change::AppendShared {
                chunk: SharedChunk {
                    stock: stock.ino,
                    generation: stock.generation,
                    seal: seal.clone(),
                },
                from,
                length,
                crc,
            };
            let Some((outcome, file)) = self.compare(self.told(&path, what), expected) else {
                return;
            };
            let end = file.length();
            let offset = end - length;
            assert_eq!(outcome, Outcome::Spliced { offset, length: end });
            self.tree.insert(path.clone(), Node::File { file: Rc::new(file) });
            if from == 0 {
                self.stocks[index].open.clone_from(&stock.open);
                self.stocks[index].lease = self.now + SETTINGS.upload_lease_ms;
                self.stocks.retain(|stock| !stock.open.is_empty());
            }
        }
    }

    fn copies(&mut self, path: FsPath, replicas: u8) {
        let Some(file) = self.changeable(&path) else {
            return;
        };
        let expected = match replicas {
            0 => Err(ErrorCode::InvalidArgument),
            replicas => Ok(File {
                replicas,
                ..File::clone(&file)
            }),
        };
        let command = self.told(&path, Change::SetReplicas { replicas, from: 0 });
        if let Some((outcome, file)) = self.compare(command, expected) {
            assert_eq!(outcome, Outcome::ReplicasSet { next: None });
            self.tree.insert(path, Node::File { file: Rc::new(file) });
        }
    }

    /// The bytes of all files are where readers are told, and their chunks want enough replicas.
    pub(super) fn compare_bytes(&self) {
        for (path, node) in &self.tree {
            if let Node::File { file } = node {
                self.compare_file(path, file);
            }
        }
    }

    /// The same of one file, now or in a snapshot.
    pub(super) fn compare_file(&self, path: &FsPath, file: &File) {
        let place = read::resolve(&self.machine.rows, path).unwrap();
        let mut found: Vec<Byte> = Vec::new();
        loop {
            let offset = found.len() as u64;
            let (extents, more) = read::extents(&self.machine.rows, place.ino, place.at, offset, 2).unwrap();
            for part in extents {
                let skip = (found.len() as u64).saturating_sub(part.offset);
                found.resize(found.len().max(part.offset as usize), None);
                let at = part.extent.chunk_offset;
                found.extend((skip..part.extent.length).map(|byte| Some((part.extent.chunk, at + byte))));
                assert!(
                    part.chunk.wanted >= file.replicas,
                    "{path} wants {} replicas",
                    file.replicas
                );
            }
            if !more {
                break;
            }
        }
        found.resize(found.len().max(file.bytes.len()), None);
        assert_eq!(found, file.bytes, "{path}");
    }
}
