//! Sends a snapshot to a master that lags too far behind the log: announces the files, learns which bytes are there already,
//! and sends the rest.
//!
//! Every part has its own timeout, so a transfer may take any time as long as it makes progress. An interrupted transfer is
//! resumed: the receiver keeps what it has.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::error::{ErrorCode, WireError};

use crate::blocking::blocking;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::wire::{Request, Response};
use crate::snapshots::SnapshotDir;
use crate::store::damage::DamageAlarm;
use crate::types::{MasterNode, Vote};

/// Size of one part in bytes.
pub(crate) const PART_BYTES: usize = 1 << 20;
/// Longest wait for one part to be stored.
const PART_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for the receiver to verify what it has, or to install the snapshot: it reads and links every file.
const WHOLE_TIMEOUT: Duration = Duration::from_secs(300);

fn unexpected(response: &Response) -> WireError {
    WireError::new(ErrorCode::Protocol, format!("unexpected response {response:?}"))
}

fn local(error: impl std::fmt::Display) -> WireError {
    WireError::new(ErrorCode::DiskFailed, format!("cannot read the snapshot: {error}"))
}

async fn disk_work<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, WireError> + Send + 'static,
) -> Result<T, WireError> {
    blocking(work).await.map_err(local)?
}

/// Sends `snapshot` to the master `to` with the leader's `vote`. Returns the vote that the receiver knows after it has
/// installed or refused the snapshot. A damaged snapshot raises `alarm`, and is not installed.
pub(crate) async fn send(
    links: &Arc<PeerConnections>,
    to: (u64, &MasterNode),
    vote: Vote,
    snapshot: &Arc<SnapshotDir>,
    alarm: &DamageAlarm,
) -> Result<Vote, WireError> {
    let measured = Arc::clone(snapshot);
    let files = disk_work(move || measured.files().map(<[_]>::to_vec).map_err(local)).await?;
    let last = snapshot.applied().last;
    let offer = Request::OfferSnapshot {
        last,
        files: files.clone(),
    };
    let purpose = Purpose::Snapshot;
    let have = match links.ask(to, purpose, &offer, WHOLE_TIMEOUT).await? {
        Response::Have(have) if have.len() == files.len() => have,
        other => return Err(unexpected(&other)),
    };
    for (index, (file, have)) in files.iter().zip(have).enumerate() {
        let path = snapshot.path().join(&file.name);
        let opened = Arc::new(disk_work(move || File::open(path).map_err(local)).await?);
        let mut offset = have;
        while offset < file.bytes {
            let len = usize::try_from(file.bytes - offset).map_or(PART_BYTES, |left| left.min(PART_BYTES));
            let source = Arc::clone(&opened);
            let part: Bytes = disk_work(move || {
                let mut part = vec![0; len];
                source.read_exact_at(&mut part, offset).map_err(local)?;
                Ok(part.into())
            })
            .await?;
            let request = Request::SnapshotPart {
                file: u32::try_from(index).map_err(local)?,
                offset,
                crc: crc32fast::hash(&part),
            };
            match links.exchange(to, purpose, &request, part, PART_TIMEOUT).await?.1 {
                Response::PartStored => offset += len as u64,
                other => return Err(unexpected(&other)),
            }
        }
    }
    // The CRCs protect only the transfer, because they were computed from files that may already have been damaged. This slow
    // check comes last, so that it is not repeated for a master that is down.
    let (sent, alarm) = (Arc::clone(snapshot), alarm.clone());
    disk_work(move || sent.verify(&alarm).map_err(local)).await?;
    let install = Request::InstallSnapshot { vote, last };
    match links.ask(to, purpose, &install, WHOLE_TIMEOUT).await? {
        Response::Installed { vote } => Ok(vote),
        other => Err(unexpected(&other)),
    }
}
