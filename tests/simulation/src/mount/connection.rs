//! The kernel's end of `/dev/fuse`, for one process of a mount.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use fuser::InitFlags;
use gabion_simulated_kernel::Device;
use parking_lot::Mutex;
use rustix::fs::FileType;
use rustix::io::{Errno, Result};
use tokio_util::sync::CancellationToken;

use super::channel::{Caller, Channel};
use super::inode::{Inode, PAGE_BYTES};
use super::wire::{Answer, Attributes, Entry, Opcode, body};
use crate::trace;
use crate::workload::next_number;

const ROOT: u64 = 1;
const NOTIFY_INVAL_INODE: u32 = 2;
const NOTIFY_INVAL_ENTRY: u32 = 3;

pub(super) struct Connection {
    pub(super) channel: Arc<Channel>,
    pub(super) root: Arc<Inode>,
    /// Held while an entry moves from one directory to another.
    pub(super) moving: tokio::sync::Mutex<()>,
    inodes: Mutex<BTreeMap<u64, Weak<Inode>>>,
}

impl Connection {
    pub(super) fn new(ended: CancellationToken) -> Arc<Self> {
        let (channel, mut attributes) = (Arc::new(Channel::new(ended)), Attributes::default());
        attributes.stat.mode = FileType::Directory.as_raw_mode();
        let root = Inode::new(ROOT, &channel, attributes);
        Arc::new(Self {
            inodes: Mutex::new([(ROOT, Arc::downgrade(&root))].into()),
            moving: tokio::sync::Mutex::default(),
            channel,
            root,
        })
    }

    /// Sends `INIT`, and waits until the mount has accepted the capabilities that this driver assumes.
    pub(super) async fn initialize(&self) {
        let assumed = InitFlags::FUSE_ATOMIC_O_TRUNC
            | InitFlags::FUSE_AUTO_INVAL_DATA
            | InitFlags::FUSE_DO_READDIRPLUS
            | InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_HANDLE_KILLPRIV_V2;
        let offered = assumed | InitFlags::FUSE_POSIX_LOCKS | InitFlags::FUSE_FLOCK_LOCKS | InitFlags::FUSE_MAX_PAGES;
        let arguments = body().u32s([7, 44, 128 << 10, offered.bits() as u32]).u32s([0; 12]);
        let answer = self.root.ask(Caller::default(), Opcode::Init, arguments).await;
        let [_major, _minor, _read_ahead, accepted] = answer.expect("the mount accepts this kernel").u32s();
        assert!(InitFlags::from_bits_retain(accepted.into()).contains(assumed));
    }

    fn find(&self, node: u64) -> Option<Arc<Inode>> {
        self.inodes.lock().get(&node)?.upgrade()
    }

    /// Returns the inode of an `entry` that was asked for at `asked`, and counts a lookup of it.
    pub(super) async fn inode(&self, entry: Entry, asked: u64) -> Arc<Inode> {
        let inode = self
            .find(entry.node)
            .unwrap_or_else(|| Inode::new(entry.node, &self.channel, entry.attributes));
        self.inodes.lock().insert(entry.node, Arc::downgrade(&inode));
        inode.state.lock().lookups += 1;
        inode.learn(entry.attributes, asked).await;
        inode
    }

    /// Obeys a notice. It blocks the mount's thread on the same locks as Linux, so a deadlock there is one here too.
    fn invalidate(&self, kind: u32, mut notice: Answer) -> Result<()> {
        let [node] = notice.u64s();
        tracing::trace!(target: "fuse", kind, node, "notice");
        let inode = self.find(node).ok_or(Errno::NOENT)?;
        inode.expire();
        match kind {
            NOTIFY_INVAL_INODE => {
                inode.state.lock().version = next_number();
                let [start, length] = notice.u64s();
                if start.cast_signed() >= 0 {
                    let end = if length.cast_signed() > 0 {
                        start + length
                    } else {
                        u64::MAX
                    };
                    inode
                        .pages
                        .blocking_lock()
                        .retain(|page, _| page + PAGE_BYTES <= start || end <= *page);
                    trace::count("mount: the kernel dropped stale pages");
                }
            }
            NOTIFY_INVAL_ENTRY => {
                let ([length, _flags], _locked) = (notice.u32s(), inode.lock.blocking_write());
                inode.drop_name(&notice.name(length));
            }
            _ => panic!("notice {kind} is not simulated"),
        }
        Ok(())
    }
}

impl Device for Connection {
    fn read(&self, buffer: &mut [u8]) -> Result<usize> {
        let request = self.channel.receive();
        buffer[..request.len()].copy_from_slice(&request);
        Ok(request.len())
    }

    fn write(&self, message: &[u8]) -> Result<()> {
        let mut message = Answer(Bytes::copy_from_slice(message));
        match (message.u32s(), message.u64s()) {
            ([_length, kind], [0]) => self.invalidate(kind, message)?,
            ([_length, 0], [id]) => self.channel.answer(id, Ok(message)),
            ([_length, error], [id]) => self
                .channel
                .answer(id, Err(Errno::from_raw_os_error(-error.cast_signed()))),
        }
        Ok(())
    }
}
