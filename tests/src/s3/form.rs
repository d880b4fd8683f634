//! HTML forms that upload a file, with a policy of the test's choice.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::Key;
use super::http::{ALGORITHM, Request};

const BOUNDARY: &str = "----boundary";

/// A form that is being filled in.
#[derive(Debug, Clone)]
#[must_use]
pub struct Form {
    request: Request,
    fields: Vec<(String, String)>,
    conditions: Vec<Value>,
}

impl Form {
    /// Begins a form that `request` will send, and that uploads the object `key` to `bucket`.
    pub fn new(request: Request, bucket: &str, key: &str) -> Self {
        let form = Self {
            request,
            fields: Vec::new(),
            conditions: vec![json!({ "bucket": bucket })],
        };
        form.field("key", key)
    }

    /// Adds a field without a condition.
    pub fn field(mut self, name: &str, value: &str) -> Self {
        self.fields.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds a condition to the policy.
    pub fn condition(mut self, condition: Value) -> Self {
        self.conditions.push(condition);
        self
    }

    /// Adds a field, and the condition that it has this value.
    pub fn fixed(self, name: &str, value: &str) -> Self {
        self.field(name, value).condition(json!({ name: value }))
    }

    /// Signs with another key.
    pub fn key(mut self, key: &Key) -> Self {
        self.request = self.request.key(key);
        self
    }

    /// Adds a signature of version 4 that was made an hour ago, and a policy that expires in `seconds` from now.
    pub fn signed(mut self, seconds: i64) -> Self {
        self.request = self.request.age(3600);
        let credential = format!("{}/{}", self.request.key.id, self.request.scope());
        let date = self.request.time.strftime("%Y%m%dT%H%M%SZ").to_string();
        let form = self
            .fixed("X-Amz-Algorithm", ALGORITHM)
            .fixed("X-Amz-Credential", &credential);
        let form = form.fixed("X-Amz-Date", &date);
        let policy = form.policy(3600 + seconds);
        let signature = form.request.sign_text(&policy);
        form.field("Policy", &policy).field("X-Amz-Signature", &signature)
    }

    /// Adds a signature of version 2, and a policy that expires in `seconds` from now.
    pub fn signed_2(self, seconds: i64) -> Self {
        let (policy, id) = (self.policy(seconds), self.request.key.id.clone());
        let signature = self.request.sign_2(&policy);
        self.field("AWSAccessKeyId", &id)
            .field("policy", &policy)
            .field("signature", &signature)
    }

    fn policy(&self, seconds: i64) -> String {
        let expiration = (self.request.time + SignedDuration::from_secs(seconds)).to_string();
        BASE64_STANDARD.encode(json!({ "expiration": expiration, "conditions": self.conditions }).to_string())
    }

    /// Returns the body that has `content` as the file `photo.jpg`.
    #[must_use]
    pub fn body(&self, content: impl AsRef<[u8]>) -> Vec<u8> {
        let start = format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=");
        let fields = self
            .fields
            .iter()
            .map(|(name, value)| format!("{start}\"{name}\"\r\n\r\n{value}\r\n"));
        let before = format!(
            "{}{start}\"file\"; filename=\"photo.jpg\"\r\n\r\n",
            String::from_iter(fields)
        );
        let after = format!("\r\n{start}\"submit\"\r\n\r\nUpload\r\n--{BOUNDARY}--\r\n");
        [before.as_bytes(), content.as_ref(), after.as_bytes()].concat()
    }

    /// Returns the request that uploads `content`.
    pub fn with(&self, content: impl AsRef<[u8]>) -> Request {
        let request = self.request.clone().anonymous().body(self.body(content));
        request.header("content-type", format!("multipart/form-data; boundary={BOUNDARY}"))
    }
}
