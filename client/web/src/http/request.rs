//! Reads the parts of a request.

use std::str::FromStr;

use bytes::Bytes;
use gabion_client::FsPath;
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::COOKIE;
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;

use crate::problem::{Problem, Result};

/// How long a browser may be silent, or leave a response unread.
pub(crate) const SILENCE_MAX: std::time::Duration = std::time::Duration::from_secs(60);
/// The longest form. It has room for a whole page of the longest names.
const FORM_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Request {
    pub(crate) head: Parts,
    body: Incoming,
    /// The parameters of the query, and then those of the form once that is read.
    parameters: Vec<(String, String)>,
}

impl Request {
    pub(crate) fn new(request: hyper::Request<Incoming>) -> Self {
        let (head, body) = request.into_parts();
        let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
            .into_owned()
            .collect();
        Self { head, body, parameters }
    }

    /// Returns the first segment of the URL's path, and the rest with its leading slash.
    pub(crate) fn route(&self) -> (&str, &str) {
        let path = self.head.uri.path().strip_prefix('/').unwrap_or_default();
        path.split_at(path.find('/').unwrap_or(path.len()))
    }

    /// Returns the path in the cluster that follows the first segment.
    pub(crate) fn path(&self) -> Result<FsPath> {
        let text = percent_decode_str(self.route().1).decode_utf8();
        Ok(FsPath::parse(&format!(
            "/{}",
            text.map_err(|_| Problem::invalid("The address is not valid UTF-8."))?
        ))?)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        // Other programs on the same host may set cookies that are not text.
        let all = self
            .head
            .headers
            .get_all(COOKIE)
            .iter()
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        all.filter_map(|cookie| str::from_utf8(cookie).ok())
            .find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.parameters
            .iter()
            .filter(move |(other, _)| other == name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn text<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).next()
    }

    pub(crate) fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let value = self.text(name).map(str::parse).transpose();
        value.map_err(|_| Problem::invalid(format!("The value of “{name}” is not valid.")))
    }

    pub(crate) fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.optional(name)?
            .ok_or_else(|| Problem::invalid(format!("The request has no “{name}”.")))
    }

    /// Whether the console's script has sent the request, and wants errors as JSON.
    pub(crate) fn is_from_script(&self) -> bool {
        self.header("accept") == Some("application/json")
    }

    /// Returns the next bytes of the body, or `None` at its end.
    pub(crate) async fn next_bytes(&mut self) -> Result<Option<Bytes>> {
        match tokio::time::timeout(SILENCE_MAX, self.body.frame()).await {
            Ok(None) => Ok(None),
            Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
            Ok(Some(Err(_))) | Err(_) => Err(Problem::new(
                StatusCode::REQUEST_TIMEOUT,
                "The connection was interrupted.",
            )),
        }
    }

    /// Adds the fields of the form in the body to the parameters.
    pub(crate) async fn read_form(&mut self) -> Result<()> {
        let mut form = Vec::new();
        while let Some(bytes) = self.next_bytes().await? {
            form.extend_from_slice(&bytes);
            if form.len() > FORM_BYTES_MAX {
                return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "The form is too large."));
            }
        }
        self.parameters.extend(form_urlencoded::parse(&form).into_owned());
        Ok(())
    }

    /// Reads up to `bytes_max` of a body that is not needed. A browser shows no response before it has sent everything.
    pub(crate) async fn discard_body(&mut self, bytes_max: u64) {
        let mut read = 0;
        while read <= bytes_max
            && let Ok(Some(bytes)) = self.next_bytes().await
        {
            read += bytes.len() as u64;
        }
    }
}
