use gabion_protocol::keys::hex;
use rocksdb::IteratorMode;
use tempfile::TempDir;

use super::format::{SECTOR_BYTES, decode, empty_file, encode, offset};
use super::*;

fn row(number: u64, length: usize) -> Row {
    (keys::entry(number).to_vec(), vec![number as u8; length])
}

/// Returns a file after the records `1..=last`, each of which has one row.
fn file_with(last: u64) -> Vec<u8> {
    let mut file = empty_file();
    for number in 1..=last {
        assert!(encode(
            number,
            &[row(number, 900)],
            &mut file[offset(number)..][..SLOT_BYTES]
        ));
    }
    file
}

#[test]
fn a_record_has_these_bytes() {
    let mut slot = [0xff; SLOT_BYTES];
    assert!(encode(0x0102, &[(vec![2], vec![7, 8]), (vec![3], vec![])], &mut slot));
    let sector = |piece: &str, crc| format!("0000000000000102{piece:0<1000}{crc}");
    assert_eq!(
        hex(&slot),
        sector("020102020708010300", "d0765bd1") + &sector("", "6d587c4e").repeat(7)
    );
    assert_eq!((offset(0x0102), empty_file().len()), (8192, 1 << 20));
    assert!(encode(1, &[row(1, 3987)], &mut slot) && !encode(1, &[row(1, 3988)], &mut slot));
}

#[test]
fn a_flipped_bit_is_an_error_or_changes_nothing() {
    let mut random = fastrand::Rng::with_seed(1);
    // In the second case, every slot is in use.
    for (stored, last) in [(250, 300), (44, 300)] {
        let mut file = file_with(last);
        let intact = decode(&file, stored).unwrap();
        assert_eq!(
            intact.rows,
            Vec::from_iter((stored + 1..=last).map(|number| row(number, 900)))
        );
        for number in last - SLOTS + 1..=last {
            let (at, bit) = (offset(number) + random.usize(..SLOT_BYTES), 1 << random.u8(..8));
            file[at] ^= bit;
            match decode(&file, stored) {
                Ok(found) => assert!(number <= stored && found == intact, "{number}"),
                Err(why) => assert!(number > stored, "{number}: {why}"),
            }
            file[at] ^= bit;
        }
    }
}

#[test]
fn a_lost_write_is_not_taken_for_the_end() {
    let mut file = file_with(9);
    file[offset(5)..][..SLOT_BYTES].copy_from_slice(&empty_file()[..SLOT_BYTES]);
    assert_eq!(
        decode(&file, 2).unwrap_err(),
        "record 5 is missing, although record 6 exists"
    );
    assert!(decode(&file, 5).is_ok());
    assert!(decode(&file_with(300), 20).is_err(), "the database has lost a write");
}

/// The device stands in for a file system that refuses `O_DIRECT`.
#[test]
fn the_file_is_opened_without_o_direct_where_that_is_refused() {
    let (dir, mut direct) = (TempDir::new().unwrap(), File::options());
    let refused = direct
        .read(true)
        .custom_flags(OFlags::DIRECT.bits() as i32)
        .open("/dev/zero");
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidInput);
    std::os::unix::fs::symlink("/dev/zero", dir.path().join(FILE_NAME)).unwrap();
    assert_eq!(Content::read(dir.path()).0.unwrap(), vec![0; FILE_BYTES]);
}

/// Each power cut stores some sectors of the write that is in progress. Writes to the database are synced, so they are all there.
#[test]
fn power_cuts_lose_nothing_that_was_acknowledged() {
    for seed in 0..3 {
        let (dir, mut random) = (TempDir::new().unwrap(), fastrand::Rng::with_seed(seed));
        let (db, path) = (DB::open_default(dir.path()).unwrap(), dir.path().join(FILE_NAME));
        let store = |journal: &mut Journal, rows: &[Row]| {
            let mut batch = WriteBatch::default();
            journal.hand_over(&mut batch);
            rows.iter().for_each(|(key, value)| batch.put(key, value));
            db.write(batch).unwrap();
        };
        let (mut journal, mut model) = (Journal::create(dir.path()).unwrap(), Vec::new());
        for cut in 0..12 {
            // Some cuts follow each other at once, and some come after the ring has filled up.
            for _ in 0..[0, 0, 5, SLOTS, 300][random.usize(..5)] {
                let length = if random.u32(..400) == 0 {
                    5000
                } else {
                    random.usize(..3000)
                };
                model.push(row(model.len() as u64, length));
                let mut rows = model[model.len() - 1..].to_vec();
                if !journal.append(&mut rows).unwrap() {
                    store(&mut journal, &rows);
                }
            }
            let (before, unsure) = (
                std::fs::read(&path).unwrap(),
                (row(model.len() as u64, 0).0, vec![cut; 3900]),
            );
            journal.append(&mut vec![unsure.clone()]).unwrap();
            let mut file = std::fs::read(&path).unwrap();
            let lost = [0, 0x0f, 0xf0, random.u8(..)][random.usize(..4)];
            for (number, old) in before.chunks(SECTOR_BYTES).enumerate() {
                if lost >> (number % 8) & 1 == 1 {
                    file[number * SECTOR_BYTES..][..SECTOR_BYTES].copy_from_slice(old);
                }
            }
            model.extend((file != before && lost == 0).then_some(unsure));
            std::fs::write(&path, file).unwrap();

            let recovered = Journal::recover(&db, dir.path()).unwrap();
            journal = recovered.unwrap_or_else(|| Journal::create(dir.path()).unwrap());
            store(&mut journal, &[]);
            let rows = db.iterator(IteratorMode::From(&keys::entry(0), rocksdb::Direction::Forward));
            let rows = rows.map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec())).unwrap());
            assert!(rows.eq(model.iter().cloned()), "seed {seed}, cut {cut}");
        }
    }
}
