//! The operations of S3 that the gateway has. [`crate::access::rights::operations`] lists their names; all others get 501.

use std::sync::Arc;

use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};

use crate::command::args::DEFAULT_REGION;
use crate::objects::attributes;
use crate::operations::delete::Removal;
use crate::operations::{buckets, configuration, copy, delete, listing, multipart, object_attributes, read, write};
use crate::pipeline::verified::Verified;
use crate::store::{Store, uploads};

type Answer<T> = S3Result<S3Response<T>>;

/// Returns the input that `s3s` has parsed from the path, the query and the document, and the request as it was sent. The
/// fields of the input that stand for headers are empty, except for the source of a copy.
fn split<T>(request: S3Request<T>) -> (T, Arc<Verified>) {
    (request.input, Verified::of(&request.extensions))
}

/// Carries out the requests that were admitted.
#[derive(Clone)]
pub(crate) struct Operations {
    pub(crate) store: Arc<Store>,
    pub(crate) region: String,
    /// Whether `region` was configured. If not, clients may name any region.
    pub(crate) is_region_fixed: bool,
    pub(crate) removal: Removal,
    pub(crate) part_bytes_min: u64,
}

#[async_trait::async_trait]
impl S3 for Operations {
    async fn list_buckets(&self, request: S3Request<ListBucketsInput>) -> Answer<ListBucketsOutput> {
        let (input, request) = split(request);
        let key = request
            .requester
            .key
            .as_ref()
            .expect("the gatekeeper admits only signed requests for this");
        buckets::list(&self.store, key, &self.region, input)
            .await
            .map(S3Response::new)
    }

    async fn create_bucket(&self, request: S3Request<CreateBucketInput>) -> Answer<CreateBucketOutput> {
        let (input, request) = split(request);
        if let Some(asked) = input
            .create_bucket_configuration
            .and_then(|asked| asked.location_constraint)
            && self.is_region_fixed
            && !["", &self.region].contains(&asked.as_str())
        {
            return Err(s3_error!(
                IllegalLocationConstraintException,
                "This endpoint serves only the region {}.",
                self.region
            ));
        }
        let document = request.document.get().cloned().unwrap_or_default();
        let settings = configuration::initial_settings(&request.rights(), &request.headers, &document)?;
        buckets::create(&self.store.bucket(&input.bucket)?, settings).await?;
        let location = Some(format!("/{}", input.bucket));
        Ok(S3Response::new(CreateBucketOutput { location }))
    }

    async fn head_bucket(&self, request: S3Request<HeadBucketInput>) -> Answer<HeadBucketOutput> {
        self.store.bucket(&request.input.bucket)?.require().await?;
        Ok(S3Response::new(HeadBucketOutput {
            bucket_region: Some(self.region.clone()),
            access_point_alias: Some(false),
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

    async fn list_object_versions(
        &self,
        request: S3Request<ListObjectVersionsInput>,
    ) -> Answer<ListObjectVersionsOutput> {
        listing::list_versions(&self.store.bucket(&request.input.bucket)?, request.input)
            .await
            .map(S3Response::new)
    }

    async fn get_object(&self, request: S3Request<GetObjectInput>) -> Answer<GetObjectOutput> {
        let (input, request) = split(request);
        let (headers, body) = read::get(&self.store, &input.key, input.part_number, &request).await?;
        let output = GetObjectOutput {
            body: Some(body.into()),
            ..Default::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }

    async fn head_object(&self, request: S3Request<HeadObjectInput>) -> Answer<HeadObjectOutput> {
        let (input, request) = split(request);
        let headers = read::head(&self.store, &input.key, input.part_number, &request).await?;
        Ok(S3Response::with_headers(Default::default(), headers))
    }

    async fn get_object_attributes(
        &self,
        request: S3Request<GetObjectAttributesInput>,
    ) -> Answer<GetObjectAttributesOutput> {
        let (input, request) = split(request);
        object_attributes::get(&self.store, input, &request.headers)
            .await
            .map(S3Response::new)
    }

    async fn put_object(&self, request: S3Request<PutObjectInput>) -> Answer<PutObjectOutput> {
        let (input, request) = split(request);
        let headers = write::put(&self.store, (&input.bucket, &input.key), &request).await?;
        Ok(S3Response::with_headers(Default::default(), headers))
    }

    async fn copy_object(&self, request: S3Request<CopyObjectInput>) -> Answer<CopyObjectOutput> {
        let (input, request) = split(request);
        copy::copy(&self.store, input, &request).await
    }

    async fn delete_object(&self, request: S3Request<DeleteObjectInput>) -> Answer<DeleteObjectOutput> {
        let (input, request) = split(request);
        delete::delete_object(&self.store, (&input.bucket, &input.key), &request, self.removal).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_objects(&self, request: S3Request<DeleteObjectsInput>) -> Answer<DeleteObjectsOutput> {
        let (input, request) = split(request);
        delete::delete_many(&self.store, input, &request.rights(), self.removal)
            .await
            .map(S3Response::new)
    }

    async fn get_object_tagging(&self, request: S3Request<GetObjectTaggingInput>) -> Answer<GetObjectTaggingOutput> {
        let object = self.store.readable(&request.input.bucket, &request.input.key).await?;
        Ok(S3Response::new(GetObjectTaggingOutput {
            tag_set: attributes::tags(&object.require().await?),
            version_id: None,
        }))
    }

    async fn put_object_tagging(&self, request: S3Request<PutObjectTaggingInput>) -> Answer<PutObjectTaggingOutput> {
        let object = self.store.readable(&request.input.bucket, &request.input.key).await?;
        write::set_tags(&object, &request.input.tagging.tag_set).await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_object_tagging(
        &self,
        request: S3Request<DeleteObjectTaggingInput>,
    ) -> Answer<DeleteObjectTaggingOutput> {
        write::set_tags(
            &self.store.readable(&request.input.bucket, &request.input.key).await?,
            &[],
        )
        .await?;
        Ok(S3Response::new(Default::default()))
    }

    async fn create_multipart_upload(
        &self,
        request: S3Request<CreateMultipartUploadInput>,
    ) -> Answer<CreateMultipartUploadOutput> {
        let (input, request) = split(request);
        multipart::create(&self.store, input, &request)
            .await
            .map(S3Response::new)
    }

    async fn upload_part(&self, request: S3Request<UploadPartInput>) -> Answer<UploadPartOutput> {
        let (input, request) = split(request);
        multipart::upload_part(&self.store, input, &request)
            .await
            .map(S3Response::new)
    }

    async fn upload_part_copy(&self, request: S3Request<UploadPartCopyInput>) -> Answer<UploadPartCopyOutput> {
        let (input, request) = split(request);
        multipart::copy_part(&self.store, input, &request)
            .await
            .map(S3Response::new)
    }

    async fn list_parts(&self, request: S3Request<ListPartsInput>) -> Answer<ListPartsOutput> {
        let (input, request) = split(request);
        multipart::list_parts(&self.store, input, &request)
            .await
            .map(S3Response::new)
    }

    async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> Answer<CompleteMultipartUploadOutput> {
        let (input, request) = split(request);
        multipart::complete(&self.store, input, &request, self.part_bytes_min).await
    }

    async fn abort_multipart_upload(
        &self,
        request: S3Request<AbortMultipartUploadInput>,
    ) -> Answer<AbortMultipartUploadOutput> {
        multipart::abort(&self.store, request.input).await?;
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
