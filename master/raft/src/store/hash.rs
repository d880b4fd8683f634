//! The hash by which masters compare their states at the same log index **[format]**.
//!
//! It is the SHA-256 of all rows of the state machine in key order. Each row is hashed as key length (u32 big-endian),
//! key, value length, value.

use sha2::{Digest, Sha256};

use super::state_db::View;
use gabion_state::rows::RowsError;

/// Returns the hash of the rows in `view`, in hexadecimal.
///
/// # Errors
/// [`RowsError`] if a row cannot be read.
pub fn state_hash(view: &View) -> Result<String, RowsError> {
    let mut hash = Sha256::new();
    let mut feed = |bytes: &[u8]| {
        let length = u32::try_from(bytes.len()).map_err(|_| RowsError::Corrupt {
            key: "(unknown)".to_owned(),
            why: format!("{} bytes exceeds the maximum row size", bytes.len()),
        })?;
        hash.update(length.to_be_bytes());
        hash.update(bytes);
        Ok(())
    };
    view.for_each(|key, value| {
        feed(key)?;
        feed(value)
    })?;
    Ok(gabion_protocol::keys::hex(&hash.finalize()))
}
