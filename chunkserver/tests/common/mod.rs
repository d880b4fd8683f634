//! What the chunkserver's tests share: stores in directories of their own, and bytes to put there.
#![allow(dead_code, reason = "each program of tests uses its part")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub(crate) mod churn;
pub(crate) mod cluster;
#[path = "../../../tests/src/loopback.rs"]
pub(crate) mod loopback;
#[path = "../../../tests/src/skip.rs"]
#[expect(unreachable_pub, reason = "the harness of the system tests exports these functions")]
mod skip;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use bytes::Bytes;
use gabion_chunkserver::storage::{DISK_TIMEOUT, Data, DiskError, NewChunk, OpenChunk, Packet, Store, StoreOptions};
use gabion_protocol::buffer::Pool;
use gabion_protocol::checksum::block_crcs;
use gabion_protocol::hint::Hint;
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::{ChunkId, ClusterId, Generation, Ino, ReplicaNumber, StorageClass, Timeline, VolumeId};
pub(crate) use skip::skip;

pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Returns whether tests run at their full size, as they do with `GABION_TEST_LONG=1`.
pub(crate) fn is_long() -> bool {
    std::env::var_os("GABION_TEST_LONG").is_some_and(|value| value != "0" && !value.is_empty())
}

pub(crate) fn chunk(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    }
}

pub(crate) fn new_chunk(counter: u64) -> NewChunk {
    NewChunk {
        chunk: chunk(counter),
        generation: Generation(1),
        replica: ReplicaNumber(counter + 1000),
        owner: Ino(5),
        file_offset: 0,
        bytes_max: 8 << 20,
        hint: Hint::default(),
        class: StorageClass::default(),
    }
}

/// Bytes that differ by chunk and by place.
pub(crate) fn content(seed: u64, len: usize) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(len);
    bytes.into()
}

pub(crate) fn options(dir: &Path) -> StoreOptions {
    StoreOptions {
        dirs: vec![dir.to_owned()],
        cluster: CLUSTER,
        reserve: Some(0),
        direct_io: true,
        allow_shared_disks: true,
        classes: [].into(),
        pool: Pool::new(16 << 20),
        patience: DISK_TIMEOUT,
    }
}

pub(crate) fn open(dir: &Path) -> Store {
    Store::open(&options(dir)).unwrap().0
}

pub(crate) fn data_file(dir: &Path, counter: u64) -> PathBuf {
    let id = chunk(counter);
    dir.join("data")
        .join(format!("{:02x}", counter as u8))
        .join(id.to_string())
}

/// A length with which a chunk gets a file of its own.
pub(crate) const FILE_LEN: usize = 1_100_000;

/// Begins a chunk, and writes enough of it that it has a file and an open record.
pub(crate) async fn begin_file(store: &Store, new: &NewChunk) -> OpenChunk {
    let open = store.open_write(new.clone()).await.unwrap();
    open.write(0, vec![content(1, PACKET_BYTES)]).await.unwrap();
    open
}

/// Writes and seals a chunk as a stream.
pub(crate) async fn write(store: &Store, new: &NewChunk, bytes: &Bytes) -> Result<(), DiskError> {
    let mut open = store.open_write(new.clone()).await?;
    let mut at = 0;
    while at < bytes.len() {
        let part = bytes.slice(at..bytes.len().min(at + PACKET_BYTES));
        let packet = Packet::verify(new.chunk, at as u64, block_crcs(&part), part.clone())?;
        open.append(&packet)?;
        open.write(at as u64, vec![part.clone()]).await?;
        at += part.len();
    }
    let (length, crc) = (open.length(), open.crc());
    open.seal(length, crc).await
}

/// Reads a whole chunk and checks it as a client does: block by block, then the whole against the masters' CRC.
pub(crate) async fn read(store: &Store, new: &NewChunk) -> Result<Vec<u8>, DiskError> {
    let mut all = Vec::new();
    loop {
        let blocks = store
            .read(new.chunk, new.replica, all.len() as u64, PACKET_BYTES as u32)
            .await?;
        assert_eq!(blocks.offset, all.len() as u64);
        let bytes = match blocks.data {
            Data::Bytes(bytes) => bytes.to_vec(),
            Data::File { file, len } => {
                let mut bytes = vec![0; len];
                std::os::unix::fs::FileExt::read_exact_at(&*file, &mut bytes, blocks.offset).unwrap();
                bytes
            }
        };
        if block_crcs(&bytes) != blocks.crcs {
            let what = "the reader saw a wrong checksum".to_owned();
            return Err(DiskError::Damaged { chunk: new.chunk, what });
        }
        all.extend(bytes);
        if all.len() as u64 == blocks.chunk_length {
            return Ok(all);
        }
    }
}

pub(crate) async fn put_small(store: &Store, new: &NewChunk, bytes: &Bytes) -> Result<(u64, u32), DiskError> {
    let packet = Packet::verify(new.chunk, 0, block_crcs(bytes), bytes.clone())?;
    store.put_small(new.clone(), packet).await
}

/// What a server killed in a moment about now would leave of the disk in `dir`, as a disk of its own.
pub(crate) fn killed_now(dir: &Path) -> tempfile::TempDir {
    let last_writes = || {
        let found = Command::new("find")
            .arg(dir)
            .args(["-printf", "%p %s %T@ %C@\n"])
            .output();
        found.unwrap().stdout
    };
    loop {
        let copy = tempfile::tempdir().unwrap();
        let is_consistent = gabion_simulated_kernel::outside(|| {
            let before = last_writes();
            let copied = succeeds(Command::new("cp").arg("-a").arg(dir.join(".")).arg(copy.path()));
            // On the real kernel, the store's threads can write during the copy.
            copied && before == last_writes()
        });
        if is_consistent {
            return copy;
        }
    }
}

/// A tmpfs of some MiB.
pub(crate) struct SmallDisk(
    pub(crate) PathBuf,
    #[allow(dead_code, reason = "removed when dropped")] tempfile::TempDir,
);

impl SmallDisk {
    pub(crate) fn mount(mib: u32) -> Option<Self> {
        Self::mount_with(&format!("size={mib}m"))
    }

    pub(crate) fn mount_with(options: &str) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        std::fs::create_dir(&path).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(&path)
            .status();
        mounted.is_ok_and(|status| status.success()).then(|| Self(path, dir))
    }

    /// Takes all that is free but some, until [`Self::relieve`].
    pub(crate) fn fill(&self, but_bytes: u64) {
        let stat = rustix::fs::statvfs(&self.0).unwrap();
        let len = (stat.f_bavail * stat.f_frsize).saturating_sub(but_bytes);
        let filled = std::fs::write(self.0.join("filler"), vec![1; len as usize]);
        // A server may take some of it meanwhile.
        let got_full = |e: &std::io::Error| but_bytes == 0 && e.kind() == std::io::ErrorKind::StorageFull;
        assert!(filled.as_ref().err().is_none_or(got_full), "{filled:?}");
    }

    pub(crate) fn relieve(&self) {
        std::fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Some thread of a store may be about to end.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// A file system in a file, mounted through a loop device.
pub(crate) struct LoopDisk {
    image: PathBuf,
    pub(crate) mount: PathBuf,
    #[allow(dead_code, reason = "removed when dropped")]
    dir: tempfile::TempDir,
}

/// `EXT4_IOC_SHUTDOWN` without flushing the journal. XFS has the same call.
const SHUTDOWN: &str = "import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";

pub(crate) fn succeeds(command: &mut Command) -> bool {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

impl LoopDisk {
    pub(crate) const EXT4: &str = "mkfs.ext4 -q -F -b 4096 -E lazy_itable_init=0,lazy_journal_init=0";
    pub(crate) const XFS: &str = "mkfs.xfs -q";

    pub(crate) fn make() -> Option<Self> {
        Self::make_with(Self::EXT4)
    }

    pub(crate) fn make_with(mkfs: &str) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let disk = Self {
            image: dir.path().join("image"),
            mount: dir.path().join("mount"),
            dir,
        };
        std::fs::create_dir(&disk.mount).unwrap();
        std::fs::File::create(&disk.image).unwrap().set_len(512 << 20).unwrap();
        let mut words = mkfs.split(' ');
        let made = succeeds(Command::new(words.next()?).args(words).arg(&disk.image));
        (made && disk.mount()).then_some(disk)
    }

    fn mount(&self) -> bool {
        succeeds(
            Command::new("mount")
                .args(["-o", "loop"])
                .args([&self.image, &self.mount]),
        )
    }

    /// From now on nothing that is written ends, without an error; until the guard is dropped.
    pub(crate) fn freeze(&self) -> Frozen {
        assert!(succeeds(Command::new("fsfreeze").arg("-f").arg(&self.mount)));
        Frozen(self.mount.clone())
    }

    /// Returns how often the device has flushed its cache.
    pub(crate) fn flushes(&self) -> u64 {
        self.counter(15)
    }

    /// Returns how many read requests the device has served.
    pub(crate) fn reads(&self) -> u64 {
        self.counter(0)
    }

    fn counter(&self, column: usize) -> u64 {
        let device = rustix::fs::stat(&self.mount).unwrap().st_dev;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let counters = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).unwrap();
        counters.split_whitespace().nth(column).unwrap().parse().unwrap()
    }

    pub(crate) fn cut_power(&self) {
        assert!(
            succeeds(Command::new("python3").args(["-c", SHUTDOWN]).arg(&self.mount)),
            "no power cut"
        );
    }

    pub(crate) async fn remount(&mut self) {
        // A child of another test holds this process's files until it has started its program.
        cluster::until("the disk is unmounted", || {
            succeeds(Command::new("umount").arg(&self.mount))
        })
        .await;
        assert!(self.mount(), "the file system comes back");
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // A test that failed may still have files open there.
        let _ = succeeds(Command::new("umount").arg("--lazy").arg(&self.mount));
    }
}

/// A file system that answers no write.
pub(crate) struct Frozen(PathBuf);

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = succeeds(Command::new("fsfreeze").arg("-u").arg(&self.0));
    }
}
