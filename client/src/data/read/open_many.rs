//! Opens many files with few queries.

use std::sync::Arc;

use gabion_protocol::FsPath;
use gabion_protocol::limits::{LOCATE_FILES_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::{Query, Response};

use super::FileReader;
use crate::data::state::ClientState;

/// The most bytes of paths in one query.
const PATH_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

impl FileReader {
    /// Opens the first of `paths` with one query. Returns a result for each of the first few, and at least one. A file that has no reader
    /// must be opened by itself, which also finds out why it cannot be.
    pub(crate) async fn open_some(client: &Arc<ClientState>, paths: &[FsPath]) -> Vec<Option<Self>> {
        let mut bytes = 0;
        let fitting = paths.iter().take(LOCATE_FILES_MAX).take_while(|path| {
            bytes += path.as_str().len();
            bytes <= PATH_BYTES_MAX
        });
        let paths = &paths[..fitting.count()];
        match Self::open_batch(client, paths).await {
            Some(readers) if !readers.is_empty() => readers.into_iter().map(Some).collect(),
            // If many files are missing, another batch for each would only double the queries.
            Some(_) | None => vec![None; paths.len().max(1)],
        }
    }

    async fn open_batch(client: &Arc<ClientState>, paths: &[FsPath]) -> Option<Vec<Self>> {
        if paths.len() < 2 {
            return None;
        }
        let session = client.masters.session().await.ok()?.id();
        let query = Query::LocateEach {
            paths: paths.to_vec(),
            session,
        };
        let Response::Answers(answers) = client.masters.query(query).await.ok()? else {
            return None;
        };
        let reader = |(path, answer)| match answer {
            Ok(Response::LocatedFile { located, handle }) => Some(Self::new(client, path, located, handle)),
            _ => None,
        };
        Some(paths.iter().zip(answers).map_while(reader).collect())
    }
}
