//! The request `AssumeRole` of the Security Token Service (STS), and its answers. As in MinIO, it is sent to the S3 endpoint, and there are no
//! roles: a key gets [temporary credentials](crate::access::keys::delegation) for itself.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use futures_util::TryStreamExt as _;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode};
use s3s::{HttpResponse, S3Error, S3ErrorCode, S3Result, s3_error};

use crate::access::keys::OwnPolicy;
use crate::access::keys::delegation::{SESSION_POLICY_BYTES_MAX, Token};
use crate::documents::xml_output::Xml;
use crate::errors::{self, from_cluster};
use crate::http::headers::header;
use crate::http::request::RequestBody;
use crate::http::response::plain_xml;
use crate::objects::attributes::xml_time;
use crate::pipeline::signers::{Signer, check_valid};
use crate::pipeline::verified::Gateway;
use crate::store;

pub(crate) const OPERATION: &str = "AssumeRole";
const VERSION: &str = "2011-06-15";
/// Leaves room for a session policy that is indented and percent-encoded.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The durations that MinIO accepts, and its default.
const SECONDS: RangeInclusive<i64> = 900..=365 * 24 * 3600;
const DEFAULT_SECONDS: i64 = 3600;

/// Returns whether a request is for STS. No request of S3 has this form.
pub(crate) fn is_request(head: &Parts) -> bool {
    let has_fields = |kind: &str| kind.starts_with("application/x-www-form-urlencoded");
    head.method == Method::POST
        && head.uri.path() == "/"
        && head.uri.query().is_none_or(str::is_empty)
        && header(&head.headers, "content-type").is_some_and(has_fields)
}

/// Returns the whole `body`, which the signature covers. Fails if it is too long.
pub(crate) async fn read_body(mut body: RequestBody) -> S3Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(piece) = body.try_next().await? {
        if bytes.len() + piece.len() > BODY_BYTES_MAX {
            return Err(invalid(format!("The request is longer than {BODY_BYTES_MAX} bytes.")));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

/// What a client asks for.
pub(crate) struct AssumeRole {
    seconds: i64,
    policy: Option<OwnPolicy>,
}

impl AssumeRole {
    /// Reads the fields in `body`. Those that only name a role or a session are ignored.
    pub(crate) fn parse(body: &[u8]) -> S3Result<Self> {
        let mut fields = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(body) {
            // To ignore either would give the credentials more rights than the client expects.
            if name.starts_with("PolicyArns.") {
                return Err(invalid(
                    "PolicyArns is not supported. Send the policy itself in Policy.",
                ));
            }
            if fields.insert(name, value).is_some() {
                return Err(invalid("A parameter may appear only once."));
            }
        }
        let field = |name: &str| fields.get(name).map(|value| &**value).filter(|value| !value.is_empty());
        if field("Version") != Some(VERSION) {
            let message = format!("The parameter Version must be {VERSION}.");
            return Err(errors::custom("MissingParameter", StatusCode::BAD_REQUEST, message));
        }
        if field("Action") != Some(OPERATION) {
            return Err(invalid("The gateway supports only the action AssumeRole."));
        }
        let seconds = field("DurationSeconds").map_or(Some(DEFAULT_SECONDS), |text| text.parse().ok());
        let seconds = seconds.filter(|seconds| SECONDS.contains(seconds)).ok_or_else(|| {
            let (min, max) = SECONDS.into_inner();
            invalid(format!("DurationSeconds must be between {min} and {max}."))
        })?;
        let policy = field("Policy").map(|text| OwnPolicy::within(text, SESSION_POLICY_BYTES_MAX));
        let policy = policy.transpose();
        let policy = policy.map_err(|why| invalid(format!("The session policy is refused: {why}.")))?;
        Ok(Self { seconds, policy })
    }

    /// Returns new temporary credentials for `signer`, whose signature has been verified. This changes nothing in the cluster.
    pub(crate) async fn run(self, gateway: &Gateway, signer: Signer) -> S3Result<HttpResponse> {
        let parent = signer.key;
        // They could otherwise prolong themselves, or shed their policy.
        if signer.delegate.is_some() {
            return Err(s3_error!(
                AccessDenied,
                "A service account or a temporary credential cannot get temporary credentials."
            ));
        }
        if !gateway.store.client().is_upgraded() {
            return Err(s3_error!(
                NotImplemented,
                "AssumeRole is not available until `gabion admin upgrade finish` has run."
            ));
        }
        let clocks = gateway.store.clocks();
        check_valid(&parent, clocks)?;
        let asked_ms = (clocks.earlier_ms() / 1000 + self.seconds) * 1000;
        if asked_ms <= clocks.later_ms() {
            return Err(s3_error!(
                ServiceUnavailable,
                "The credentials would expire at once, because the clocks of the gateway and the leader differ."
            ));
        }
        let expires_ms = parent.expires_ms.unwrap_or(i64::MAX).min(asked_ms);
        let nonce = store::random_hex::<8>().map_err(from_cluster)?;
        let token = Token::new(&parent, expires_ms, self.policy, nonce);
        let key = token.to_key(&parent).expect("the parent is not a delegate");
        let credentials = Xml::default()
            .text("AccessKeyId", &key.name)
            .text("SecretAccessKey", &key.secret)
            .text("SessionToken", &token.text)
            .text("Expiration", xml_time(expires_ms));
        let user = Xml::default()
            .text("Arn", format_args!("arn:aws:iam:::user/{}", parent.name))
            .text("AssumedRoleId", &key.name);
        let result = Xml::default()
            .child("AssumedRoleUser", user)
            .child("Credentials", credentials);
        Ok(respond("AssumeRoleResponse", result.into_root("AssumeRoleResult")))
    }
}

fn invalid(message: impl Into<String>) -> S3Error {
    errors::custom("InvalidParameterValue", StatusCode::BAD_REQUEST, message)
}

/// Returns the response that reports `error`. Its format and some of its codes differ from those of S3.
pub(crate) fn error_response(error: S3Error) -> HttpResponse {
    let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let code = match error.code() {
        S3ErrorCode::InvalidAccessKeyId | S3ErrorCode::SignatureDoesNotMatch => "AccessDenied",
        code => code.as_str(),
    };
    let fields = Xml::default()
        .text("Type", if status.is_server_error() { "Receiver" } else { "Sender" })
        .text("Code", code)
        .optional("Message", error.message());
    let mut response = respond("ErrorResponse", fields.into_root("Error"));
    *response.status_mut() = status;
    response
}

fn respond(root: &str, content: String) -> HttpResponse {
    let document = format!(r#"<{root} xmlns="https://sts.amazonaws.com/doc/{VERSION}/">{content}</{root}>"#);
    plain_xml(&document, HeaderMap::new())
}
