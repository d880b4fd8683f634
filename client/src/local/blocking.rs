//! Work on local files, done on threads that may block.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use gabion_protocol::limits::PACKET_BYTES;

use crate::Error;

/// Runs `work`, which may wait for a local disk, on a thread that may block, and returns its result. A disk that does
/// not answer, as may happen to one over a network, then delays nothing else of this client.
///
/// # Errors
/// Those of `work`, and [`ErrorCode::Interrupted`](gabion_protocol::ErrorCode::Interrupted) if the program ends before
/// it.
pub(crate) async fn on_disk_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(Error::interrupted("cannot access a local file")))
}

/// Returns the CRC-32 of the `length` bytes at `offset` of a local file, or `None` if the file ends before. It is
/// comparable with the CRCs that the masters keep of files and chunks.
///
/// # Errors
/// The error of the system if the file cannot be read.
pub(crate) async fn local_crc(file: Arc<File>, offset: u64, length: u64) -> io::Result<Option<u32>> {
    let reading = tokio::task::spawn_blocking(move || read_crc(&file, offset, length));
    match reading.await.map_err(io::Error::other)? {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        crc => crc.map(Some),
    }
}

fn read_crc(file: &File, offset: u64, length: u64) -> io::Result<u32> {
    let packet_len = |done: u64| usize::try_from(length - done).map_or(PACKET_BYTES, |left| left.min(PACKET_BYTES));
    let (mut hasher, mut buffer) = (crc32fast::Hasher::new(), vec![0; packet_len(0)]);
    for done in (0..length).step_by(PACKET_BYTES) {
        let packet = &mut buffer[..packet_len(done)];
        file.read_exact_at(packet, offset + done)?;
        hasher.update(packet);
    }
    Ok(hasher.finalize())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use gabion_protocol::checksum::crc;

    #[tokio::test]
    async fn a_range_has_its_crc_and_a_short_file_has_none() {
        let mut file = tempfile::tempfile().unwrap();
        let bytes: Vec<u8> = (0..PACKET_BYTES + 77).map(|i| (i % 251) as u8).collect();
        file.write_all(&bytes).unwrap();
        let file = Arc::new(file);
        let length = bytes.len() as u64;
        for (from, len) in [(0, length), (5, length - 5), (7, 9), (3, 0)] {
            let expected = crc(&bytes[from as usize..(from + len) as usize]);
            let found = local_crc(Arc::clone(&file), from, len).await.unwrap();
            assert_eq!(found, Some(expected));
        }
        assert_eq!(local_crc(file, 1, length).await.unwrap(), None);
    }
}
