//! The record layer of TLS 1.3 after the handshake (RFC 8446, sections 5 and 7), for AES-128-GCM with SHA-256.
//!
//! It does what kernel TLS does elsewhere: records are sealed and opened in place in large buffers, and each direction
//! has its own state, so reading never waits for writing. The cipher and the key derivation are ring's.
//!
//! Invariants: no nonce is used twice with one key; a key seals about [`RECORDS_PER_KEY`] records at most; no byte of a
//! record is used before its tag is verified.

use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Okm, Prk};

use crate::buffer::{Buffer, Pool};

/// Bytes of a record's header.
pub(super) const HEADER_BYTES: usize = 5;
/// Most bytes of content in a record.
const CONTENT_BYTES_MAX: usize = 1 << 14;
const TAG_BYTES: usize = 16;
/// Bytes that a record adds to its content: the header, the content type and the tag.
const OVERHEAD_BYTES: usize = HEADER_BYTES + 1 + TAG_BYTES;
/// Most bytes of a record that a peer may send.
pub(super) const RECORD_BYTES_MAX: usize = HEADER_BYTES + CONTENT_BYTES_MAX + 256;
/// Size of the buffers in which records are sealed and opened. They stay in a core's cache between the copy, the cipher
/// and the system call.
pub(super) const BUFFER_BYTES: usize = 128 << 10;
/// Most bytes of content that are sealed at one time. A key update fits before them.
const BATCH_BYTES_MAX: usize = (BUFFER_BYTES / CONTENT_BYTES_MAX - 1) * CONTENT_BYTES_MAX;
/// Records after which a key is replaced. RFC 8446, section 5.5, allows 2^24.5.
pub(super) const RECORDS_PER_KEY: u64 = 1 << 23;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;
const CLOSE_NOTIFY: [u8; 2] = [1, 0];
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
/// A key update that asks the receiver to update its own key too.
const KEY_UPDATE_REQUESTED: [u8; 5] = [24, 0, 0, 1, 1];
/// Bytes of the record that holds a key update.
const KEY_UPDATE_BYTES: usize = KEY_UPDATE.len() + OVERHEAD_BYTES;

/// Returns both directions of a connection, given the traffic secrets of this side and of the peer.
pub(super) fn pair(own: Prk, peer: Prk) -> io::Result<(Sealer, Opener)> {
    let is_update_requested = Arc::new(AtomicBool::new(false));
    let sealer = Sealer {
        keys: Keys::new(own)?,
        records_per_key: RECORDS_PER_KEY,
        is_update_requested: Arc::clone(&is_update_requested),
    };
    let opener = Opener {
        idle_records: 0,
        keys: Keys::new(peer)?,
        is_update_requested,
    };
    Ok((sealer, opener))
}

/// Returns the length of the record that begins with `header`, including the header.
pub(super) fn record_len(header: &[u8; HEADER_BYTES]) -> io::Result<usize> {
    let len = HEADER_BYTES + usize::from(u16::from_be_bytes([header[3], header[4]]));
    match header {
        [20..=APPLICATION_DATA, 3, ..] if len <= RECORD_BYTES_MAX => Ok(len),
        _ => Err(invalid("the peer sent something that is not a TLS record")),
    }
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// The keys of one direction.
struct Keys {
    secret: Prk,
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    /// The number of the next record.
    sequence: u64,
}

struct IvLength;

impl KeyType for IvLength {
    fn len(&self) -> usize {
        NONCE_LEN
    }
}

/// `HKDF-Expand-Label` with an empty context. `take` reads the output.
fn expand<L: KeyType, T>(secret: &Prk, label: &[u8], kind: L, take: impl FnOnce(Okm<'_, L>) -> T) -> io::Result<T> {
    const PREFIX: &[u8] = b"tls13 ";
    let (len, label_len) = ((kind.len() as u16).to_be_bytes(), [(PREFIX.len() + label.len()) as u8]);
    let info = [&len[..], &label_len, PREFIX, label, &[0]];
    secret.expand(&info, kind).map(take).map_err(cipher_failed)
}

fn cipher_failed(_: ring::error::Unspecified) -> io::Error {
    io::Error::other("the TLS cipher failed")
}

impl Keys {
    fn new(secret: Prk) -> io::Result<Box<Self>> {
        let key = expand(&secret, b"key", &AES_128_GCM, |output| UnboundKey::from(output))?;
        let mut iv = [0; NONCE_LEN];
        expand(&secret, b"iv", IvLength, |output| output.fill(&mut iv))?.map_err(cipher_failed)?;
        Ok(Box::new(Self {
            secret,
            key: LessSafeKey::new(key),
            iv,
            sequence: 0,
        }))
    }

    /// Returns the keys that follow a key update.
    fn next(&self) -> io::Result<Box<Self>> {
        Self::new(expand(&self.secret, b"traffic upd", HKDF_SHA256, |output| {
            Prk::from(output)
        })?)
    }

    /// Returns the nonce of the next record, and counts that record.
    fn nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        for (byte, count) in nonce[NONCE_LEN - 8..].iter_mut().zip(self.sequence.to_be_bytes()) {
            *byte ^= count;
        }
        self.sequence += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Consecutive records whose content is being filled in.
pub(super) struct Batch {
    /// Room for a key update, followed by the records.
    buffer: Buffer,
}

impl Batch {
    /// Returns records for `wanted` bytes of content, or for as many as a batch holds.
    pub(super) fn new(pool: &Pool, wanted: usize) -> Self {
        let content = wanted.min(BATCH_BYTES_MAX);
        let len = content + content.div_ceil(CONTENT_BYTES_MAX) * OVERHEAD_BYTES;
        let buffer = pool.take(KEY_UPDATE_BYTES + len);
        Self { buffer }
    }

    fn records(&mut self) -> impl Iterator<Item = &mut [u8]> {
        self.buffer.as_mut()[KEY_UPDATE_BYTES..].chunks_mut(CONTENT_BYTES_MAX + OVERHEAD_BYTES)
    }

    /// Returns the places of the content. All of them must be filled, because a pooled buffer holds older bytes.
    pub(super) fn slots(&mut self) -> Vec<IoSliceMut<'_>> {
        self.records().map(|record| IoSliceMut::new(content(record))).collect()
    }
}

/// Returns the place of the content in `record`.
fn content(record: &mut [u8]) -> &mut [u8] {
    let len = record.len() - OVERHEAD_BYTES;
    &mut record[HEADER_BYTES..][..len]
}

/// Seals the records that this side sends.
pub(in crate::net) struct Sealer {
    keys: Box<Keys>,
    pub(super) records_per_key: u64,
    is_update_requested: Arc<AtomicBool>,
}

impl Sealer {
    /// Seals `batch` and returns the bytes to send. They begin with a key update if one is due, because a requested update must
    /// precede the next data (RFC 8446, section 4.6.3).
    pub(super) fn seal(&mut self, mut batch: Batch) -> io::Result<Bytes> {
        let is_update_due =
            self.is_update_requested.swap(false, Ordering::Relaxed) || self.keys.sequence >= self.records_per_key;
        if is_update_due {
            let record = &mut batch.buffer.as_mut()[..KEY_UPDATE_BYTES];
            content(record).copy_from_slice(&KEY_UPDATE);
            self.seal_record(HANDSHAKE, record)?;
            self.keys = self.keys.next()?;
        }
        for record in batch.records() {
            self.seal_record(APPLICATION_DATA, record)?;
        }
        let start = if is_update_due { 0 } else { KEY_UPDATE_BYTES };
        Ok(batch.buffer.freeze().slice(start..))
    }

    /// Returns the last record of a connection.
    pub(in crate::net) fn close(mut self) -> io::Result<Bytes> {
        let mut record = vec![0; CLOSE_NOTIFY.len() + OVERHEAD_BYTES];
        content(&mut record).copy_from_slice(&CLOSE_NOTIFY);
        self.seal_record(ALERT, &mut record)?;
        Ok(record.into())
    }

    /// Returns a record without data.
    #[cfg(test)]
    pub(super) fn empty_record(&mut self) -> io::Result<Vec<u8>> {
        let mut record = vec![0; OVERHEAD_BYTES];
        self.seal_record(APPLICATION_DATA, &mut record)?;
        Ok(record)
    }

    /// Seals `record`, whose content is in place already.
    fn seal_record(&mut self, content_type: u8, record: &mut [u8]) -> io::Result<()> {
        let (header, body) = record.split_at_mut(HEADER_BYTES);
        let [high, low] = (body.len() as u16).to_be_bytes();
        header.copy_from_slice(&[APPLICATION_DATA, 3, 3, high, low]);
        let (inner, tag) = body.split_at_mut(body.len() - TAG_BYTES);
        inner[inner.len() - 1] = content_type;
        let nonce = self.keys.nonce();
        let sealed = self
            .keys
            .key
            .seal_in_place_separate_tag(nonce, Aad::from(header), inner);
        tag.copy_from_slice(sealed.map_err(cipher_failed)?.as_ref());
        Ok(())
    }
}

/// Opens the records that the peer sends.
pub(in crate::net) struct Opener {
    keys: Box<Keys>,
    is_update_requested: Arc<AtomicBool>,
    /// The number of records since the last one that carried data.
    idle_records: u8,
}

/// Consecutive records without data that a peer may send. Key updates are costly, and a peer needs no key to send them.
pub(super) const IDLE_RECORDS_MAX: u8 = 32;

impl Opener {
    /// Opens a complete `record` in place. Returns where in it the data is, or `None` if the peer has closed the connection.
    pub(super) fn open(&mut self, record: &mut [u8]) -> io::Result<Option<Range<usize>>> {
        let (header, body) = record.split_at_mut(HEADER_BYTES);
        let nonce = self.keys.nonce();
        let inner = self.keys.key.open_in_place(nonce, Aad::from(header), body);
        let inner = inner.map_err(|_| invalid("a TLS record was damaged or altered in transit"))?;
        if inner.len() > CONTENT_BYTES_MAX + 1 {
            return Err(invalid("a TLS record is too long"));
        }
        // Zeros after the content type are padding.
        let len = inner.iter().rposition(|byte| *byte != 0);
        let len = len.ok_or_else(|| invalid("a TLS record has no content type"))?;
        let has_data = inner[len] == APPLICATION_DATA && len > 0;
        self.idle_records = if has_data {
            0
        } else {
            self.idle_records.saturating_add(1)
        };
        if self.idle_records > IDLE_RECORDS_MAX {
            return Err(invalid("the peer sent too many TLS records without data"));
        }
        match (inner[len], &inner[..len]) {
            (APPLICATION_DATA, _) => Ok(Some(HEADER_BYTES..HEADER_BYTES + len)),
            (HANDSHAKE, message) if message == KEY_UPDATE || message == KEY_UPDATE_REQUESTED => {
                self.is_update_requested
                    .fetch_or(message == KEY_UPDATE_REQUESTED, Ordering::Relaxed);
                self.keys = self.keys.next()?;
                Ok(Some(0..0))
            }
            (ALERT, alert) if alert == CLOSE_NOTIFY => Ok(None),
            _ => Err(invalid("the peer sent a TLS alert or an unexpected TLS message")),
        }
    }
}
