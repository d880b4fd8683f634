//! Signs and sends requests. Unlike an SDK, this client never repeats one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{HeaderMap, Request};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

/// The secret of every stored access key.
pub(super) const SECRET: &str = "simulated-secret";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The read timeout of the AWS command line.
const TIMEOUT: Duration = Duration::from_secs(60);
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub(super) const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// The names and values of a query, or of headers. The name of a header must be in lower case.
pub(super) type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A client of one gateway.
#[derive(Debug, Clone)]
pub(crate) struct S3 {
    pub(super) address: SocketAddr,
    /// Without an access key, requests are not signed.
    pub(super) key: Option<String>,
    /// The secret and the token of temporary credentials.
    pub(super) session: Option<[String; 2]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum S3Error {
    /// No complete response has arrived, so the outcome is unknown.
    Broken(String),
    Refused {
        status: u16,
        code: String,
    },
}

impl S3Error {
    /// Returns whether a fault can explain the error. A jump of the gateway's clock invalidates all signatures.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Broken(_)
                | Self::Refused {
                    status: 500 | 503 | 507,
                    ..
                }
        ) || matches!(self.code(), "RequestTimeTooSkewed" | "RequestTimeout")
    }

    pub(crate) fn code(&self) -> &str {
        match self {
            Self::Broken(_) => "",
            Self::Refused { code, .. } => code,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    status: u16,
    headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.body).expect("the response is a document")
    }
}

/// Returns the text of each element `name` in `xml`.
pub(super) fn elements(xml: &str, name: &str) -> Vec<String> {
    let text = |rest: &str| Some(quick_xml::escape::unescape(rest.split_once('<')?.0).ok()?.into_owned());
    xml.split(&format!("<{name}>"))
        .skip(1)
        .map(|rest| text(rest).expect("the document is well-formed"))
        .collect()
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    gabion_protocol::keys::hex(bytes.as_ref())
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes))
}

/// Adds the headers of a signature of version 4.
fn sign([key, secret]: [&str; 2], [method, path, query]: [&str; 3], headers: &mut BTreeMap<&str, String>, body: &[u8]) {
    let (time, payload) = (
        jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string(),
        sha256(body),
    );
    headers.extend([("x-amz-date", time.clone()), ("x-amz-content-sha256", payload.clone())]);
    let names = Vec::from_iter(headers.keys().copied()).join(";");
    let lines: String = headers
        .iter()
        .flat_map(|(name, value)| [*name, ":", value, "\n"])
        .collect();
    let request = sha256([method, path, query, &lines, &names, &payload].join("\n").as_bytes());
    let service = if (method, path) == ("POST", "/") { "sts" } else { "s3" };
    let scope = format!("{}/us-east-1/{service}/aws4_request", &time[..8]);
    let text = [ALGORITHM, &time, &scope, &request].join("\n");
    let signature = hex(scope
        .split('/')
        .chain([&*text])
        .fold(format!("AWS4{secret}").into_bytes(), |key, step| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), step.as_bytes())
                .as_ref()
                .to_vec()
        }));
    headers.insert(
        "authorization",
        format!("{ALGORITHM} Credential={key}/{scope}, SignedHeaders={names}, Signature={signature}"),
    );
}

impl S3 {
    /// Sends a request about `object`, which is `BUCKET/KEY`, only a bucket, or empty.
    pub(crate) async fn request(
        &self,
        method: &str,
        object: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
        body: &[u8],
    ) -> Result<Response, S3Error> {
        let request = self.build(method, object, query, headers, body);
        let response = tokio::time::timeout(TIMEOUT, Box::pin(self.exchange(request))).await;
        let response = response.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let response = response.map_err(|error| S3Error::Broken(format!("{error:#}")))?;
        let status = match response.status {
            // An operation that takes long sends its status before it knows the result.
            200 if method != "GET" && response.text().trim_end().ends_with("</Error>") => 500,
            200..300 => return Ok(response),
            status => status,
        };
        Err(S3Error::Refused {
            status,
            code: elements(response.text(), "Code").concat(),
        })
    }

    /// Returns a client with temporary credentials of this one's key, which outlast the run.
    pub(crate) async fn assume_role(&self) -> Result<Self, S3Error> {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let fields = b"Action=AssumeRole&Version=2011-06-15&DurationSeconds=604800";
        let response = self.request("POST", "", &[], &form, fields).await?;
        let field = |name: &str| elements(response.text(), name).concat();
        Ok(Self {
            address: self.address,
            key: Some(field("AccessKeyId")),
            session: Some([field("SecretAccessKey"), field("SessionToken")]),
        })
    }

    fn build(
        &self,
        method: &str,
        object: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
        body: &[u8],
    ) -> Request<Full<Bytes>> {
        let path = format!("/{}", utf8_percent_encode(object, IN_PATH));
        let sorted = BTreeMap::from_iter(query.iter().copied()).into_iter();
        let query =
            Vec::from_iter(sorted.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, IN_QUERY))))
                .join("&");
        let mut headers = BTreeMap::from_iter(headers.iter().map(|&(name, value)| (name, value.to_owned())));
        headers.extend([
            ("host", self.address.to_string()),
            ("content-length", body.len().to_string()),
        ]);
        if let Some(key) = &self.key {
            let mut secret = SECRET;
            if let Some([own, token]) = &self.session {
                secret = own.as_str();
                headers.insert("x-amz-security-token", token.clone());
            }
            sign([key.as_str(), secret], [method, &path, &query], &mut headers, body);
        }
        let request = Request::builder()
            .method(method)
            .uri(format!("{path}?{query}").trim_end_matches('?'));
        let request = headers
            .into_iter()
            .fold(request, |request, (name, value)| request.header(name, value));
        request
            .body(Bytes::copy_from_slice(body).into())
            .expect("the request is valid")
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> anyhow::Result<Response> {
        let socket = TcpStream::connect(self.address).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok(Response {
            status: head.status.as_u16(),
            headers: head.headers,
            body: body.collect().await?.to_bytes().into(),
        })
    }
}
