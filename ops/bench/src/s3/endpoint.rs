//! As much of an S3 client as a measurement needs: signed requests on connections that stay open. An SDK would measure
//! itself too, with its checksums, parts and retries.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use gabion_protocol::keys::hex;
use parking_lot::Mutex;
use reqwest::{Client, Method, RequestBuilder};
use ring::{digest, hmac};

/// The region that servers outside AWS accept unless they are told another.
const REGION: &str = "us-east-1";

/// An access key, with the fields that `gabion-s3 keys` prints.
#[derive(serde::Deserialize)]
pub(super) struct AccessKey {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
}

/// The body of a request.
#[derive(Clone, Default)]
pub(crate) struct Payload {
    pub(super) bytes: Bytes,
    /// The SHA-256 of the bytes, if the signature covers them.
    hash: Option<Arc<str>>,
}

impl Payload {
    /// Returns `bytes` as a body. The hash is computed here and once, so that only the server's is measured.
    pub(crate) fn new(bytes: Bytes, is_signed: bool) -> Self {
        let hash = is_signed.then(|| sha256(&bytes).into());
        Self { bytes, hash }
    }
}

/// A bucket of an S3 server.
pub(crate) struct Bucket {
    address: String,
    name: String,
    key: AccessKey,
    /// The credential scope of the last request, and its signing key. SDKs keep it too, because it changes once a day.
    signer: Mutex<Option<(String, hmac::Key)>>,
    client: Client,
}

impl Bucket {
    /// Creates the bucket `name` at the endpoint `url`.
    pub(super) async fn create(url: &str, name: &str, key: AccessKey) -> Result<Self> {
        let address = url.trim_end_matches('/').strip_prefix("http://");
        let address = address.with_context(|| format!("{url} is not of the form http://HOST:PORT"))?;
        let bucket = Self {
            address: address.to_owned(),
            name: name.to_owned(),
            key,
            signer: Mutex::default(),
            client: gabion_http::client().no_proxy().tls_certs_only([]).build()?,
        };
        bucket.call(Method::PUT, "", Payload::default(), |_| ()).await?;
        Ok(bucket)
    }

    /// Sends a request and passes the pieces of the answer to `receive`. `resource` is what follows the bucket's name in
    /// the URL: encoded, and with the parameters sorted. Any status but success is an error.
    pub(super) async fn call(
        &self,
        method: Method,
        resource: &str,
        payload: Payload,
        mut receive: impl FnMut(&[u8]),
    ) -> Result<()> {
        let uri = format!("/{}{resource}", self.name);
        let request = self.signed(&method, &uri, payload);
        let exchange = async {
            let mut response = request.send().await?;
            let status = response.status();
            if !status.is_success() {
                bail!("{status}: {}", response.bytes().await?.escape_ascii());
            }
            while let Some(piece) = response.chunk().await? {
                receive(&piece);
            }
            Ok(())
        };
        exchange
            .await
            .with_context(|| format!("{method} http://{}{uri}", self.address))
    }

    /// Returns the signing key for `scope`.
    fn signer(&self, scope: &str) -> hmac::Key {
        let mut last = self.signer.lock();
        if let Some((_, signer)) = last.as_ref().filter(|(known, _)| known == scope) {
            return signer.clone();
        }
        let secret = format!("AWS4{}", self.key.secret_access_key);
        let mut signer = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        for part in scope.split('/') {
            signer = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&signer, part.as_bytes()).as_ref());
        }
        last.insert((scope.to_owned(), signer)).1.clone()
    }

    /// Returns the request with a signature of version 4.
    fn signed(&self, method: &Method, uri: &str, payload: Payload) -> RequestBuilder {
        const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let (host, hash) = (&self.address, payload.hash.as_deref().unwrap_or("UNSIGNED-PAYLOAD"));
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let headers = format!("host:{host}\nx-amz-content-sha256:{hash}\nx-amz-date:{time}\n");
        let canonical = format!("{method}\n{path}\n{query}\n{headers}\n{SIGNED}\n{hash}");
        let scope = format!("{}/{REGION}/s3/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(canonical.as_bytes()));
        let signature = hmac::sign(&self.signer(&scope), text.as_bytes());
        let (id, signature) = (&self.key.access_key_id, hex(signature.as_ref()));
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={SIGNED}, Signature={signature}");
        self.client
            .request(method.clone(), format!("http://{host}{uri}"))
            .header("host", host)
            .header("content-length", payload.bytes.len())
            .header("x-amz-content-sha256", hash)
            .header("x-amz-date", time)
            .header("authorization", authorization)
            .body(payload.bytes)
    }
}

/// Returns the SHA-256 of `bytes` in hexadecimal.
fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}
