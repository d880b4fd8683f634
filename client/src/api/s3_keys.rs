//! The access keys of S3 gateways. These calls serve the gateway, and are not part of the stable interface.

use std::collections::BTreeSet;

use gabion_protocol::messages::master::{ListedS3Key, Op, Query, Response, S3KeyChange, S3RootState};

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error, FsPath};

impl Client {
    /// Returns the S3 keys that are valid for the gateway at `root`, and the state of that directory.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` unless the key may manage the S3 keys, and any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn s3_keys(&self, root: &FsPath) -> Result<(Vec<ListedS3Key>, S3RootState), Error> {
        let mut all: Vec<ListedS3Key> = Vec::new();
        loop {
            let query = Query::S3Keys {
                root: root.clone(),
                after: all.last().map_or("", ListedS3Key::name).to_owned(),
            };
            let answer = self.state.masters.query(query).await;
            let page = unpack!(answer, Response::S3Keys(page) => page)
                .context(|| format!("cannot read the S3 keys of {root}"))?;
            all.extend(page.keys);
            if !page.more {
                return Ok((all, page.state));
            }
        }
    }

    /// Returns the names that the S3 keys of the gateway at `root` have ever had, and those at the other roots that this key may manage.
    ///
    /// # Errors
    /// As [`Self::s3_keys`].
    #[doc(hidden)]
    pub async fn s3_key_names(&self, root: &FsPath) -> Result<BTreeSet<String>, Error> {
        let mut all = BTreeSet::new();
        loop {
            let query = Query::S3KeyNames {
                root: root.clone(),
                after: all.last().cloned().unwrap_or_default(),
            };
            let answer = self.state.masters.query(query).await;
            let page = unpack!(answer, Response::S3KeyNames(page) => page)
                .context(|| format!("cannot read the S3 keys of {root}"))?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// Changes the S3 keys of the gateway at `root`.
    ///
    /// # Errors
    /// `ErrorCode::PreconditionFailed` if the stored key is not what `change` expects. Otherwise as [`Self::s3_keys`].
    #[doc(hidden)]
    pub async fn change_s3_keys(&self, root: &FsPath, change: S3KeyChange) -> Result<(), Error> {
        let op = Op::ChangeS3Keys {
            root: root.clone(),
            change: Box::new(change),
        };
        let answer = Box::pin(self.state.masters.command(op)).await;
        unpack!(answer, Response::Done => ()).context(|| format!("cannot change the S3 keys of {root}"))
    }
}
