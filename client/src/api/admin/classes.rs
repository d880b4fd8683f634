//! Calls about storage classes: policies, and what is stored in each class.

use gabion_protocol::messages::master::{
    Admin, Call, Response, SpaceByClass, StorageAnswer, StorageCall, StorageDirectory, StorageRequest, StorageUsage,
};
use gabion_protocol::{FsPath, StoragePolicy};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Sets the storage policy of the directory `path`, or removes it. Returns the policy that applies afterwards, which may be
    /// that of a parent directory.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of
    /// reaching the masters ([`Error`]).
    pub async fn set_storage_policy(
        &self,
        path: &FsPath,
        policy: Option<StoragePolicy>,
    ) -> Result<Option<StorageDirectory>, Error> {
        let request = Admin::Storage(StorageRequest::Set {
            path: path.clone(),
            policy,
        });
        let answer = self.state.masters.admin(request).await;
        unpack!(answer, Response::Storage(StorageAnswer::Policies(mut applied)) => applied.pop())
            .context(|| format!("cannot change the storage policy of {path}"))
    }

    /// Returns all storage policies.
    ///
    /// # Errors
    /// As [`Self::set_storage_policy`].
    pub async fn storage_policies(&self) -> Result<Vec<StorageDirectory>, Error> {
        let request = |last: Option<&StorageDirectory>| {
            let after = last.map(|last| last.directory);
            Call::Admin(Admin::Storage(StorageRequest::List { after }))
        };
        let page = |answer| unpack!(answer, Response::Storage(StorageAnswer::Policies(page)) => (page, true));
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| "cannot list the storage policies")
    }

    /// Returns the policy that applies to `path`, and in which classes the files at and below it are. The leader visits every file.
    ///
    /// # Errors
    /// As [`Self::set_storage_policy`].
    pub async fn storage_usage(&self, path: &FsPath) -> Result<(Option<StorageDirectory>, StorageUsage), Error> {
        let (mut total, mut next) = (StorageUsage::default(), None);
        loop {
            let request = StorageRequest::Survey {
                path: path.clone(),
                cursor: next,
            };
            let answer = self.state.masters.admin(Admin::Storage(request)).await;
            let part = unpack!(answer, Response::Storage(StorageAnswer::Surveyed { policy, usage, cursor }) => (policy, usage, cursor));
            let (policy, usage, cursor) = part.context(|| format!("cannot determine where {path} is stored"))?;
            total += usage;
            if cursor.is_none() {
                return Ok((policy, total));
            }
            next = cursor;
        }
    }

    /// Returns the cluster's space in each class.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn space_by_class(&self) -> Result<SpaceByClass, Error> {
        let answer = self.state.masters.ask(Call::Storage(StorageCall::Space)).await;
        unpack!(answer, Response::Storage(StorageAnswer::Space(space)) => space)
            .context(|| "cannot determine the space of the storage classes")
    }
}
