//! The usual operations on buckets and objects. Those that write an object return the id of its version, if it has one.

use percent_encoding::utf8_percent_encode;

use super::http::{IN_PATH, Pairs, Response, S3, S3Error, elements};

type Result<T> = std::result::Result<T, S3Error>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) key: String,
    pub(crate) id: String,
    pub(crate) is_latest: bool,
    pub(crate) is_delete_marker: bool,
}

fn version_id(response: Response) -> Option<String> {
    response.header("x-amz-version-id").map(str::to_owned)
}

impl S3 {
    pub(crate) async fn create_bucket(&self, bucket: &str, headers: Pairs<'_>) -> Result<()> {
        self.request("PUT", bucket, &[], headers, &[]).await.map(drop)
    }

    pub(crate) async fn set_versioning(&self, bucket: &str, is_enabled: bool) -> Result<()> {
        let status = if is_enabled { "Enabled" } else { "Suspended" };
        let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        self.request("PUT", bucket, &[("versioning", "")], &[], document.as_bytes())
            .await
            .map(drop)
    }

    pub(crate) async fn put(&self, object: &str, content: &[u8], headers: Pairs<'_>) -> Result<Option<String>> {
        self.request("PUT", object, &[], headers, content).await.map(version_id)
    }

    pub(crate) async fn put_in_parts(
        &self,
        object: &str,
        parts: &[&[u8]],
        headers: Pairs<'_>,
    ) -> Result<Option<String>> {
        let created = self.request("POST", object, &[("uploads", "")], headers, &[]).await?;
        let (upload, mut list) = (elements(created.text(), "UploadId").concat(), String::new());
        for (index, part) in parts.iter().enumerate() {
            let number = (index + 1).to_string();
            let stored = self
                .request(
                    "PUT",
                    object,
                    &[("uploadId", &upload), ("partNumber", &number)],
                    &[],
                    part,
                )
                .await?;
            let tag = stored.header("etag").expect("a part has an ETag");
            list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
        }
        let document = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        self.request("POST", object, &[("uploadId", &upload)], &[], document.as_bytes())
            .await
            .map(version_id)
    }

    pub(crate) async fn get(&self, object: &str, version: Option<&str>) -> Result<Vec<u8>> {
        let query = version.map(|id| ("versionId", id));
        Ok(self.request("GET", object, query.as_slice(), &[], &[]).await?.body)
    }

    pub(crate) async fn delete(&self, object: &str, version: Option<&str>) -> Result<()> {
        let query = version.map(|id| ("versionId", id));
        self.request("DELETE", object, query.as_slice(), &[], &[])
            .await
            .map(drop)
    }

    pub(crate) async fn copy(&self, from: &str, version: Option<&str>, to: &str) -> Result<Option<String>> {
        let query = version.map(|id| format!("?versionId={id}")).unwrap_or_default();
        let source = format!("{}{query}", utf8_percent_encode(from, IN_PATH));
        self.put(to, &[], &[("x-amz-copy-source", &source)]).await
    }

    pub(crate) async fn list(&self, bucket: &str, prefix: &str) -> Result<Vec<String>> {
        Ok(elements(
            self.listing(bucket, ("list-type", "2"), prefix).await?.text(),
            "Key",
        ))
    }

    /// Lists the versions and delete markers by their keys, and the newest first.
    pub(crate) async fn versions(&self, bucket: &str, prefix: &str) -> Result<Vec<Version>> {
        let listing = self.listing(bucket, ("versions", ""), prefix).await?;
        let entries = listing
            .text()
            .split("<Version>")
            .flat_map(|rest| rest.split("<DeleteMarker>"))
            .skip(1);
        let version = |entry: &str| Version {
            key: elements(entry, "Key").concat(),
            id: elements(entry, "VersionId").concat(),
            is_latest: elements(entry, "IsLatest") == ["true"],
            is_delete_marker: entry.contains("</DeleteMarker>"),
        };
        Ok(entries.map(version).collect())
    }

    async fn listing(&self, bucket: &str, kind: (&str, &str), prefix: &str) -> Result<Response> {
        let page = self
            .request("GET", bucket, &[kind, ("prefix", prefix)], &[], &[])
            .await?;
        assert_eq!(
            elements(page.text(), "IsTruncated"),
            ["false"],
            "the listing needs a second page"
        );
        Ok(page)
    }
}
