//! What the masters have stored about a chunk, and how a replica here differs from it.

use gabion_protocol::messages::master::{Call, ChunkInfo, ChunkState, Freshness, Query, ReplicaState, Response};
use gabion_protocol::{ChunkId, ErrorCode, ReplicaNumber, ServerId, WireError};

use super::handle::{ANSWER, Masters};

impl Masters {
    /// Asks the leading master how a sealed replica with the length and CRC `sum` differs from what it has; `None` if it does
    /// not.
    ///
    /// # Errors
    /// [`WireError`] if no leading master answers.
    pub(crate) async fn differs(
        &self,
        chunk: ChunkId,
        replica: ReplicaNumber,
        sum: (u64, u32),
    ) -> Result<Option<String>, WireError> {
        let (server, _) = self.standing()?;
        let row = self.chunk_row(chunk).await?;
        Ok(row.and_then(|row| difference(&row, (server, replica), sum)))
    }

    /// Asks the leading master for the row of `chunk`; `None` if there is none.
    pub(super) async fn chunk_row(&self, chunk: ChunkId) -> Result<Option<ChunkInfo>, WireError> {
        let (query, freshness) = (Query::Chunk { chunk }, Freshness::Linearizable);
        let (what, request) = (
            format!("look up chunk {chunk}"),
            (Call::query(query, freshness), ANSWER),
        );
        let pick = |reply| match reply {
            Response::Chunk(row) => Some(row),
            _ => None,
        };
        match self.ask_in_turn(&what, request, Some(ErrorCode::NotFound), pick).await {
            Ok(row) => Ok(Some(row)),
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Returns how a sealed replica differs from what the masters agreed on. A row that does not list this replica as live says
/// nothing about it: it is being written, dropped, or was given up.
fn difference(
    row: &ChunkInfo,
    (server, replica): (ServerId, ReplicaNumber),
    (length, crc): (u64, u32),
) -> Option<String> {
    let own = (server, replica, ReplicaState::Live);
    let counts = row.state == ChunkState::Sealed && row.replicas.contains(&own);
    let same = (row.length, row.crc) == (length, crc);
    (counts && !same).then(|| {
        format!(
            "the replica has {length} bytes with checksum {crc:08x}, but the masters expect {} bytes with checksum \
             {:08x}",
            row.length, row.crc
        )
    })
}

#[cfg(test)]
mod tests {
    use gabion_protocol::Generation;

    use super::*;

    #[test]
    fn only_a_row_that_counts_the_replica_says_something_about_it() {
        let row = |state, length, crc, number, replica| ChunkInfo {
            chunk: ChunkId::from_bytes([0; 14]),
            state,
            generation: Generation(1),
            length,
            crc,
            references: 1,
            wanted: 3,
            replicas: vec![
                (ServerId(1), ReplicaNumber(number), replica),
                (ServerId(2), ReplicaNumber(8), ReplicaState::Live),
            ],
        };
        let says = |row: ChunkInfo| difference(&row, (ServerId(1), ReplicaNumber(7)), (9, 5));
        let (sealed, live) = (ChunkState::Sealed, ReplicaState::Live);
        assert_eq!(says(row(sealed, 9, 5, 7, live)), None);
        let what = says(row(sealed, 9, 6, 7, live)).unwrap();
        assert!(what.contains("00000005") && what.contains("00000006"), "{what}");
        assert!(says(row(sealed, 8, 5, 7, live)).is_some());
        assert_eq!(says(row(ChunkState::Open, 0, 0, 7, live)), None, "not sealed there yet");
        assert_eq!(says(row(ChunkState::Garbage, 8, 5, 7, live)), None, "wanted no more");
        assert_eq!(
            says(row(sealed, 8, 5, 7, ReplicaState::Dropping)),
            None,
            "on its way out"
        );
        assert_eq!(says(row(sealed, 8, 5, 9, live)), None, "another replica");
    }
}
