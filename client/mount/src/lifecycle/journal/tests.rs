use std::os::unix::fs::MetadataExt as _;

use gabion_client::{Entry, EntryKind, FsPath, Ino, Metadata};
use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockTarget};
use gabion_protocol::{ClusterId, HolderId};

use super::format::*;
use super::*;

fn sample_origin() -> Origin {
    Origin {
        cluster: ClusterId([1; 16]),
        fixed_options: "/".to_owned(),
        root: (Ino(2), FsPath::root(), None),
        client_number: [3, 4, 5],
        has_cluster_locks: true,
        negotiated: Negotiated {
            version: (7, 44),
            capabilities: 6,
        },
    }
}

/// Returns a record of each kind except `All`.
#[rustfmt::skip]
fn sample_records() -> Vec<Record> {
    let entry = Entry {
        name: "f".to_owned(), ino: Ino(2), kind: EntryKind::File, length: 3, crc: 4, replicas: 5, chunk_bytes: 6, children: 7,
        mode: 8, modified_ms: 9, degraded: false,
    };
    let file = Metadata { generation: 1, changed_ms: 2, ..Metadata::new(entry) };
    let ranges = LockRanges::from_iter([LockRange { start: 1, end: 2, is_exclusive: true }]);
    let held = vec![ParkedLock { owner: 1, handle: 2, pid: 3, users: [4, 5], ranges: ranges.clone(), is_closed: true }];
    let target = LockTarget { file: Ino(2), class: LockClass::Fcntl };
    let parked = Parked {
        files: [(2, ParkedFile {
            known: file.clone(), pages: Some(1), has_shrunk: true, has_grown: false, is_written: true, losses: 2,
            lost_truncation: 3, loss: 4,
        })].into(),
        handles: [(1, ParkedHandle {
            losses_before: 2, appends: true, has_edited: false, has_overwritten: true, is_closed: false, refusal: Some(3),
            reported: 4, reported_by_sync: 5,
        })].into(),
        locks: ParkedLocks {
            holder: Some((HolderId(1), [2, 3, 4])),
            targets: vec![ParkedTarget { target, granted: ranges, is_shared: true, is_local: false, is_index: true, held }],
            lost: [(6, [7].into())].into(),
        },
    };
    let place = |base| (Ino(base), FsPath::root(), Some((Ino(3), 4)));
    vec![
        Record::Opened(1, Box::new(SavedHandle { node: 2, flags: 3, user: 4, file })),
        Record::Released(9),
        Record::Listed(2, 3, SavedListing { cursors: [(4, "a".to_owned())].into(), is_partial: true }),
        Record::ReleasedListing(9),
        Record::Kept(2, true),
        Record::LookedUp(5, SavedNode { place: place(1), identity: place(2), lookups: 6 }, 7),
        Record::Forgot(5, 1),
        Record::Registered(HolderId(8)),
        Record::Locked(1, [2, 3]),
        Record::Unlocked(9),
        Record::Queued(true),
        Record::Changing(10),
        Record::Parked(Box::new(parked)),
    ]
}

fn attached(file: &File) -> Journal {
    let journal = Journal::default();
    journal.attach(file, read(file).unwrap()).unwrap();
    journal
}

#[test]
fn the_format_does_not_change() {
    let mut records = sample_records();
    let mut saved = Saved::default();
    records.iter().for_each(|record| saved.apply(record.clone()));
    records.push(Record::All(Box::new(Saved { parked: None, ..saved })));
    let bytes = frame(&(sample_origin(), records));
    let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let golden = "\
        e70000000000000001010101010101010101010101010101012f02012f0003040501072c060e010102060401660200030405\
        0607081200010400000000020903020301040161010409050201060501012f01030402012f01030406070705010808090102\
        030a090b010c0a0d010201660200030405060708120001040000000001010100010203080101020100010001060405010102\
        0304010201010102010100010101020304050101020101010601070001010206040166020003040506070812000104000000\
        0001020104016101020102010501012f01030402012f01030401010701080101020203010a0000";
    assert_eq!((VERSION, hex.concat().as_str()), (1, golden));
    assert_eq!((ALL_STORED, ONLY_SHARED), (0x4000_0000, 0xffff_fffe));
}

#[test]
fn a_crash_at_any_byte_leaves_the_complete_records_and_a_usable_journal() {
    let (mut expected, mut before) = (Saved::default(), Vec::new());
    for record in sample_records() {
        let bytes = frame(&record);
        for length in 0..bytes.len() {
            let file = create(&sample_origin()).unwrap();
            file.write_all_at(&[&before[..], &bytes[..length]].concat(), RECORDS)
                .unwrap();
            assert_eq!(read(&file).unwrap(), expected);
            attached(&file).record(|| Record::Changing(99));
            assert_eq!(
                read(&file).unwrap(),
                Saved {
                    last_change: 99,
                    ..expected.clone()
                }
            );
        }
        expected.apply(record);
        before.extend(bytes);
    }
}

#[test]
fn memory_depends_on_what_is_open_and_not_on_the_history() {
    let file = create(&sample_origin()).unwrap();
    let (journal, mut expected) = (attached(&file), Saved::default());
    let listing = SavedListing {
        cursors: [(3, "a".repeat(1000))].into(),
        is_partial: false,
    };
    let passing = (10..5000).flat_map(|number| {
        [
            Record::Listed(number, 0, listing.clone()),
            Record::ReleasedListing(number),
        ]
    });
    for record in sample_records().into_iter().chain(passing) {
        journal.record(|| record.clone());
        expected.apply(record);
    }
    assert_eq!(
        (origin(&file).unwrap(), read(&file).unwrap()),
        (sample_origin(), expected)
    );
    assert!(file.metadata().unwrap().blocks() * 512 < 2 * SLACK_BYTES);
}

#[test]
fn a_journal_of_a_later_release_is_refused() {
    let file = create(&sample_origin()).unwrap();
    file.write_all_at(&(VERSION + 1).to_le_bytes(), 0).unwrap();
    assert!(origin(&file).unwrap_err().to_string().contains("later release"));
}
