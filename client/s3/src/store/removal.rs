//! Removes the file of an object.

use gabion_client::{ChangeOptions, Error};

use crate::store::Object;

/// Where deleted objects go.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Removal {
    ToTrash,
    ForGood,
}

impl Removal {
    /// Removes the file of `object` under the conditions in `change`.
    pub(crate) async fn apply(self, object: &Object, change: ChangeOptions) -> Result<(), Error> {
        let Object { bucket, path, .. } = object;
        match self {
            Self::ToTrash => bucket.names().move_to_trash(path, change).await,
            Self::ForGood => bucket.names().delete(path, change).await,
        }
    }
}
