//! The operations of S3 that the gateway has. `s3s` answers all others with 501.

use std::sync::Arc;

use s3s::dto::*;
use s3s::host::{S3Host, VirtualHost};
use s3s::{S3, S3Request, S3Response, S3Result};

use crate::args::DEFAULT_REGION;
use crate::checksums::with_checksum;
use crate::delete::Removal;
use crate::headers::header;
use crate::store::Store;
use crate::uploads::Upload;
use crate::{access, attributes, buckets, copy, delete, listing, multipart, read, uploads, write};

type Answer<T> = S3Result<S3Response<T>>;

/// Carries out the requests that were admitted.
pub(crate) struct Operations {
    pub(crate) store: Arc<Store>,
    pub(crate) region: String,
    pub(crate) removal: Removal,
    pub(crate) part_bytes_min: u64,
}

#[async_trait::async_trait]
impl S3 for Operations {
    async fn list_buckets(&self, request: S3Request<ListBucketsInput>) -> Answer<ListBucketsOutput> {
        buckets::list(&self.store, access::signer(&request.extensions), request.input)
            .await
            .map(S3Response::new)
    }

    async fn create_bucket(&self, request: S3Request<CreateBucketInput>) -> Answer<CreateBucketOutput> {
        buckets::create(&self.store.bucket(&request.input.bucket)?).await?;
        let location = Some(format!("/{}", request.input.bucket));
        Ok(S3Response::new(CreateBucketOutput { location }))
    }

    async fn head_bucket(&self, request: S3Request<HeadBucketInput>) -> Answer<HeadBucketOutput> {
        self.store.bucket(&request.input.bucket)?.require().await?;
        Ok(S3Response::new(HeadBucketOutput {
            bucket_region: Some(self.region.clone()),
            ..Default::default()
        }))
    }

    async fn get_bucket_location(&self, request: S3Request<GetBucketLocationInput>) -> Answer<GetBucketLocationOutput> {
        self.store.bucket(&request.input.bucket)?.require().await?;
        let location_constraint = (self.region != DEFAULT_REGION).then(|| self.region.clone().into());
        Ok(S3Response::new(GetBucketLocationOutput { location_constraint }))
    }

    async fn get_bucket_versioning(
        &self,
        request: S3Request<GetBucketVersioningInput>,
    ) -> Answer<GetBucketVersioningOutput> {
        // Tools ask before they delete. An empty answer says that versioning was never enabled.
        self.store.bucket(&request.input.bucket)?.require().await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_bucket(&self, request: S3Request<DeleteBucketInput>) -> Answer<DeleteBucketOutput> {
        buckets::delete(&self.store.bucket(&request.input.bucket)?).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn list_objects(&self, request: S3Request<ListObjectsInput>) -> Answer<ListObjectsOutput> {
        listing::list_v1(&self.store.bucket(&request.input.bucket)?, request.input)
            .await
            .map(S3Response::new)
    }

    async fn list_objects_v2(&self, request: S3Request<ListObjectsV2Input>) -> Answer<ListObjectsV2Output> {
        listing::list_v2(&self.store.bucket(&request.input.bucket)?, request.input)
            .await
            .map(S3Response::new)
    }

    async fn get_object(&self, request: S3Request<GetObjectInput>) -> Answer<GetObjectOutput> {
        read::get(&self.store, request).await
    }

    async fn head_object(&self, request: S3Request<HeadObjectInput>) -> Answer<HeadObjectOutput> {
        read::head(&self.store, request).await
    }

    async fn get_object_attributes(
        &self,
        request: S3Request<GetObjectAttributesInput>,
    ) -> Answer<GetObjectAttributesOutput> {
        let found = self
            .store
            .object(&request.input.bucket, &request.input.key)?
            .require()
            .await?;
        let checksum = attributes::digests(&found).checksum.map(|checksum| {
            let output = Checksum {
                checksum_type: Some(checksum.kind()),
                ..Default::default()
            };
            with_checksum!(output, Some(checksum))
        });
        Ok(S3Response::new(GetObjectAttributesOutput {
            checksum,
            e_tag: Some(attributes::etag(&found)),
            object_size: Some(attributes::length(&found) as i64),
            last_modified: Some(attributes::timestamp(found.entry.modified_ms)),
            storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
            ..Default::default()
        }))
    }

    async fn put_object(&self, request: S3Request<PutObjectInput>) -> Answer<PutObjectOutput> {
        write::put(&self.store, request).await.map(S3Response::new)
    }

    async fn copy_object(&self, request: S3Request<CopyObjectInput>) -> Answer<CopyObjectOutput> {
        copy::copy(&self.store, request).await.map(S3Response::new)
    }

    async fn delete_object(&self, request: S3Request<DeleteObjectInput>) -> Answer<DeleteObjectOutput> {
        let object = self.store.object(&request.input.bucket, &request.input.key)?;
        delete::delete(&object, header(&request.headers, "if-match"), self.removal).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_objects(&self, request: S3Request<DeleteObjectsInput>) -> Answer<DeleteObjectsOutput> {
        delete::delete_many(&self.store, request.input, self.removal)
            .await
            .map(S3Response::new)
    }

    async fn get_object_tagging(&self, request: S3Request<GetObjectTaggingInput>) -> Answer<GetObjectTaggingOutput> {
        let object = self.store.object(&request.input.bucket, &request.input.key)?;
        Ok(S3Response::new(GetObjectTaggingOutput {
            tag_set: attributes::tags(&object.require().await?),
            version_id: None,
        }))
    }

    async fn put_object_tagging(&self, request: S3Request<PutObjectTaggingInput>) -> Answer<PutObjectTaggingOutput> {
        let object = self.store.object(&request.input.bucket, &request.input.key)?;
        write::set_tags(&object, &request.input.tagging.tag_set).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_object_tagging(
        &self,
        request: S3Request<DeleteObjectTaggingInput>,
    ) -> Answer<DeleteObjectTaggingOutput> {
        write::set_tags(&self.store.object(&request.input.bucket, &request.input.key)?, &[]).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn create_multipart_upload(
        &self,
        request: S3Request<CreateMultipartUploadInput>,
    ) -> Answer<CreateMultipartUploadOutput> {
        multipart::create(&self.store, request).await.map(S3Response::new)
    }

    async fn upload_part(&self, request: S3Request<UploadPartInput>) -> Answer<UploadPartOutput> {
        multipart::upload_part(&self.store, request).await.map(S3Response::new)
    }

    async fn upload_part_copy(&self, request: S3Request<UploadPartCopyInput>) -> Answer<UploadPartCopyOutput> {
        multipart::copy_part(&self.store, request).await.map(S3Response::new)
    }

    async fn list_parts(&self, request: S3Request<ListPartsInput>) -> Answer<ListPartsOutput> {
        multipart::list_parts(&self.store, request.input)
            .await
            .map(S3Response::new)
    }

    async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> Answer<CompleteMultipartUploadOutput> {
        multipart::complete(&self.store, request, self.part_bytes_min)
            .await
            .map(S3Response::new)
    }

    async fn abort_multipart_upload(
        &self,
        request: S3Request<AbortMultipartUploadInput>,
    ) -> Answer<AbortMultipartUploadOutput> {
        let object = self.store.object(&request.input.bucket, &request.input.key)?;
        Upload::open(&object, &request.input.upload_id).await?.remove().await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn list_multipart_uploads(
        &self,
        request: S3Request<ListMultipartUploadsInput>,
    ) -> Answer<ListMultipartUploadsOutput> {
        uploads::list(&self.store.bucket(&request.input.bucket)?, request.input)
            .await
            .map(S3Response::new)
    }
}

/// Finds the bucket in a host `BUCKET.DOMAIN`, whatever the port. With any other host the bucket is in the path; the
/// parsers of `s3s` would take such a host for the name of a bucket.
pub(crate) struct Domain {
    suffix: String,
}

impl Domain {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            suffix: format!(".{}", host_name(name)),
        }
    }
}

impl S3Host for Domain {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match host_name(host).strip_suffix(&self.suffix) {
            Some(bucket) => VirtualHost::new(host).with_bucket(bucket.to_owned()),
            None => VirtualHost::new(host),
        })
    }
}

fn host_name(host: &str) -> String {
    host.rsplit_once(':')
        .map_or(host, |(name, _port)| name)
        .to_ascii_lowercase()
}
