//! Edits, and queries for metadata.

use crate::messages::golden::*;
use crate::messages::master::{
    AttributeChange, AttributeFilter, AttributeUpdate, ChangeOptions, ChangedRange, Edit, EditAction, FileHandle,
    FileVersion, Located, Metadata, MetadataPage, MetadataQuery, MetadataRead, Op, Precondition, Query, RangeChanges,
    Response, Seal, SealedChunk, UploadOptions,
};

pub(crate) fn edits() -> Vec<String> {
    let (upload, generation) = (Ino(300), UploadGeneration(2));
    let seal = Seal {
        chunk: ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter: 42,
        },
        generation: Generation(1),
        file_offset: 0,
        length: 5,
        crc: 6,
        members: vec![ServerId(3)],
    };
    let chunk = Some(SealedChunk {
        upload,
        generation,
        seal: seal.clone(),
    });
    let options = UploadOptions {
        replicas: Some(2),
        chunk_bytes: None,
        replace: true,
        parents: false,
        mode: 0o644.into(),
        modified_ms: None,
    };
    let actions = [
        EditAction::Update,
        EditAction::Mkdir {
            parents: true,
            mode: 0o700.into(),
        },
        EditAction::Symlink { target: "t".to_owned() },
        EditAction::CreateFile {
            options,
            chunk: chunk.clone(),
        },
        EditAction::Commit {
            upload,
            generation,
            seals: vec![seal],
            length: 5,
            crc: 6,
        },
        EditAction::Compose { sources: vec![path()] },
        EditAction::Rename {
            from_base: Ino(7),
            from: path(),
            replace: true,
        },
        EditAction::Remove,
        EditAction::MoveToTrash,
        EditAction::Write(RangeChanges {
            lease: Some(9),
            chunk,
            ranges: vec![ChangedRange {
                offset: 4,
                length: 5,
                crc: Some(6),
            }],
            length: Some(10),
        }),
        EditAction::KeepOpen,
        EditAction::Release,
        EditAction::CopyRange(master::SourceRange {
            path: path(),
            version: FileVersion {
                ino: upload,
                generation: 2,
            },
            offset: 4,
            length: 5,
            crc: 6,
        }),
    ];
    covers(&actions, 12);
    let version = FileVersion {
        ino: upload,
        generation: 2,
    };
    let preconditions = [
        Precondition::Absent,
        Precondition::Exists,
        Precondition::Inode(upload),
        Precondition::Version(version),
    ];
    let op = |(action, precondition)| {
        let attributes = AttributeUpdate {
            mode: Some(0o600),
            modified_ms: Some(-1),
            changes: vec![AttributeChange::Remove { name: "n".to_owned() }],
        };
        let options = ChangeOptions {
            precondition: Some(precondition),
            requirements: Vec::new(),
            attributes,
            keep_open: true,
            no_symlinks: false,
        };
        Op::Edit(Box::new(Edit {
            base: Ino(8),
            path: path(),
            action,
            options,
        }))
    };
    let ops: Vec<Op> = actions
        .into_iter()
        .zip(preconditions.into_iter().cycle())
        .map(op)
        .collect();
    [lines("op", &ops), lines("error code", &[ErrorCode::PreconditionFailed])].concat()
}

pub(crate) fn metadata() -> Vec<String> {
    let query = |filter, read| {
        Query::Metadata(MetadataQuery {
            base: Ino(8),
            path: path(),
            filter,
            no_symlinks: true,
            read,
        })
    };
    let session = SessionId {
        opened: StateTime(2),
        random: 3,
    };
    let queries = [
        query(AttributeFilter::None, MetadataRead::Stat),
        query(
            AttributeFilter::Named(vec!["n".to_owned()]),
            MetadataRead::List { after: None, limit: 9 },
        ),
        query(AttributeFilter::All, MetadataRead::Open { session }),
    ];
    let metadata = Box::new(Metadata {
        generation: 2,
        changed_ms: 300,
        parent: Some(Ino(8)),
        ..Metadata::new(entry())
    });
    let responses = [
        Response::Metadata(metadata.clone()),
        Response::MetadataPage(MetadataPage {
            entries: vec![*metadata.clone()],
            more: true,
        }),
        Response::Opened {
            metadata,
            located: Located {
                entry: entry(),
                extents: vec![],
                servers: vec![],
                more: true,
            },
            handle: FileHandle {
                base: Ino(8),
                path: path(),
            },
        },
    ];
    [lines("query", &queries), lines("master response", &responses)].concat()
}
