//! Objects: the conventions that the S3 gateway and the object store share, and the crate `gabion-object-store`.

use gabion_client::{Client, Error, FsPath, Metadata, objects};
use gabion_object_store::GabionStore;
use gabion_object_store::object_store::ObjectStore;
use gabion_object_store::object_store::list::PaginatedListStore;
use gabion_object_store::object_store::multipart::MultipartStore;

calls!(objects {
    fn new_upload_id() -> String;
    fn upload_began_ms(id: &str) -> Option<i64>;
    fn etag(file: &Metadata) -> String;
    fn stored_etag(file: &Metadata) -> Option<&str>;
    fn etag_attribute(etag: &str, length: u64, crc: u32) -> String;
    fn path_of(root: &FsPath, key: &str) -> Result<FsPath, Error>;
    async fn remove_empty_parents(client: &Client, root: &FsPath, removed: &FsPath) -> Result<(), Error>;
});

calls!(GabionStore {
    async fn open(client: Client, root: &FsPath) -> Result<GabionStore, Error>;
    fn with_trash(this: GabionStore, uses_trash: bool) -> GabionStore;
});

// The traits are those of the version of `object_store` that the crate exports.
implements!([ObjectStore + MultipartStore + PaginatedListStore] for GabionStore);

/// Each constant with its value. The values are stored in clusters, as the names of attributes and directories.
pub const STORED_NAMES: [(&str, &str); 7] = [
    (objects::ETAG, "s3.etag"),
    (objects::DIRECTORY_MARKER, "s3.directory"),
    (objects::TAGS, "s3.tags"),
    (objects::HEADER_PREFIX, "s3.header."),
    (objects::USER_PREFIX, "s3.meta."),
    (objects::UPLOADS, ".uploads"),
    (objects::UPLOAD_KEY, "s3.upload.key"),
];
