//! Owner, group and extended attributes.

use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{AttributeChange, Attributes, Entry, Op, Query, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error};

impl Client {
    /// Returns owner, group and extended attributes of what is at `path`. A symlink at the end of `path` is not
    /// followed.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is nothing at `path`, and any error of reaching the masters ([`Error`]).
    pub async fn attributes(&self, path: &FsPath) -> Result<Attributes, Error> {
        let query = Query::Attributes { path: path.clone() };
        let answer = self.state.masters.query(query).await;
        unpack!(answer, Response::Attributes(attributes) => attributes)
            .context(|| format!("cannot read the attributes of {path}"))
    }

    /// Changes owner, group or an extended attribute of the file or directory that `path` leads to, and returns its
    /// entry.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is nothing at `path` or no such attribute to remove, `ErrorCode::InvalidArgument`
    /// for a name that is not allowed, `ErrorCode::LimitExceeded` if all attributes together are too large,
    /// `ErrorCode::ReadOnly` in a snapshot, and any error of reaching the masters ([`Error`]).
    pub async fn change_attributes(&self, path: &FsPath, change: AttributeChange) -> Result<Entry, Error> {
        let op = Op::ChangeAttributes {
            path: path.clone(),
            change,
        };
        let answer = self.state.masters.command(op).await;
        unpack!(answer, Response::Entry(entry) => entry).context(|| format!("cannot change {path}"))
    }
}
