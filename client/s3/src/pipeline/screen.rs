//! What is refused by the head of a request alone, because `s3s` would accept it, or hold its body in memory.

use hyper::http::request::Parts;
use s3s::{S3Error, S3Result, s3_error};

use crate::access::acl::Acl;
use crate::forms;
use crate::http::headers::{header, is_aws_chunked, parameter, parameters};
use crate::signature::signature_v2;

/// The longest life of a presigned URL, as in S3.
const EXPIRES_SECONDS_MAX: u32 = 7 * 24 * 60 * 60;
/// Headers that ask for a promise which the gateway does not keep. To ignore them would deceive the client.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("x-amz-server-side-encryption", "Server-side encryption"),
    ("x-amz-copy-source-server-side-encryption", "Server-side encryption"),
    ("x-amz-object-lock-", "Object Lock"),
    ("x-amz-bucket-object-lock-", "Object Lock"),
    ("x-amz-grant-", "An ACL with individual grants"),
    ("x-amz-write-offset-bytes", "Appending to an object"),
    ("x-amz-if-match-", "Matching on object size or timestamp"),
];

/// How a request proves who has sent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signing {
    Version4,
    Version2,
    /// Its signature, if it has one, is in its body.
    Form,
    Anonymous,
}

/// Which kinds of signature a gateway accepts.
#[derive(Debug)]
pub(crate) struct Screen {
    /// The only region for which a signature of version 4 may be made; any if `None`.
    pub(crate) region: Option<String>,
    pub(crate) allows_anonymous: bool,
    pub(crate) allows_version_2: bool,
}

impl Screen {
    /// Returns how the request is signed. Fails unless the gateway accepts that, the signature covers all that the request
    /// asks for, and none of that is unsupported. Whether the signature is right is not checked here.
    pub(crate) fn check(&self, head: &Parts) -> S3Result<Signing> {
        let signing = signing(head)?;
        match signing {
            Signing::Version4 => {
                let (credential, signed_headers) = signature_scope(head)?;
                self.check_credential(&credential)?;
                check_signed(head, &signed_headers)?;
            }
            Signing::Version2 => self.check_version_2()?,
            Signing::Anonymous => self.check_anonymous()?,
            Signing::Form => {}
        }
        // Only the first pass through s3s removes the framing.
        if signing != Signing::Version4 && is_aws_chunked(&head.headers) {
            return Err(s3_error!(
                InvalidRequest,
                "A body in the encoding aws-chunked needs a signature of version 4."
            ));
        }
        for (name, value) in &head.headers {
            check_supported(name.as_str(), str::from_utf8(value.as_bytes()).unwrap_or_default())?;
        }
        parameters(&head.uri).try_for_each(|(name, value)| check_supported(&name.to_ascii_lowercase(), &value))?;
        Ok(signing)
    }

    /// Fails unless the `credential` of a signature of version 4 is for S3 in a region that the gateway serves.
    pub(crate) fn check_credential(&self, credential: &str) -> S3Result {
        let signed_region = credential.split('/').nth(2).unwrap_or_default();
        if let Some(own) = self.region.as_ref().filter(|own| *own != signed_region) {
            return Err(s3_error!(
                AuthorizationHeaderMalformed,
                "The region {signed_region:?} is wrong; expecting {own:?}."
            ));
        }
        // For the service "sts", s3s would hash the body itself, which it does not receive.
        match credential.split('/').nth(3) {
            Some("s3") => Ok(()),
            _ => Err(s3_error!(
                AuthorizationHeaderMalformed,
                "The service name in the request's credential scope must be \"s3\"."
            )),
        }
    }

    pub(crate) fn check_version_2(&self) -> S3Result {
        self.allows_version_2.then_some(()).ok_or_else(unsupported_mechanism)
    }

    pub(crate) fn check_anonymous(&self) -> S3Result {
        self.allows_anonymous.then_some(()).ok_or_else(|| {
            s3_error!(
                AccessDenied,
                "The request is not signed, and this gateway runs without --allow-anonymous. Run `gabion serve s3 keys \
                 show` to get an access key."
            )
        })
    }
}

fn signing(head: &Parts) -> S3Result<Signing> {
    if forms::is_form(head) {
        return Ok(Signing::Form);
    }
    let mut authorizations = head.headers.get_all("authorization").iter();
    let in_header = authorizations.next().map(|value| value.as_bytes());
    let [in_url_4, in_url_2] = ["X-Amz-Signature", "Signature"].map(|name| parameter(&head.uri, name).is_some());
    match (in_header, in_url_4, in_url_2) {
        (None, false, false) => Ok(Signing::Anonymous),
        (None, true, false) => Ok(Signing::Version4),
        (None, false, true) => Ok(Signing::Version2),
        (Some(value), false, false) if authorizations.next().is_none() => match value {
            _ if value.starts_with(b"AWS4-HMAC-SHA256") => Ok(Signing::Version4),
            _ if value.starts_with(signature_v2::SCHEME.as_bytes()) => Ok(Signing::Version2),
            _ => Err(unsupported_mechanism()),
        },
        _ => Err(s3_error!(
            InvalidArgument,
            "The request has more than one signature in its URL and its Authorization header. Use only one."
        )),
    }
}

fn unsupported_mechanism() -> S3Error {
    // Clients recognise the first two sentences, which are S3's.
    s3_error!(
        InvalidRequest,
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256. In boto3, set \
         Config(signature_version=\"s3v4\")."
    )
}

/// Fails if a header that affects the operation is not among the `signed_headers`, or signed as a parameter.
fn check_signed(head: &Parts, signed_headers: &str) -> S3Result {
    // Otherwise the holder of a URL for one PUT could add x-amz-copy-source, and get at any object of its signer.
    for (name, value) in &head.headers {
        let name = name.as_str();
        let must_be_signed = name == "host" || (name.starts_with("x-amz-") && name != "x-amz-content-sha256");
        // s3s leaves a value that is not UTF-8 out of the signature.
        let value = str::from_utf8(value.as_bytes());
        let is_signed = |value| {
            signed_headers.split(';').any(|signed| signed == name)
                || parameters(&head.uri).any(|signed| signed.0.eq_ignore_ascii_case(name) && signed.1 == value)
        };
        if must_be_signed && !value.is_ok_and(is_signed) {
            return Err(s3_error!(AccessDenied, "The header {name} is not signed."));
        }
    }
    Ok(())
}

/// Returns the credential and the list of signed headers, from the place where `s3s` will take them.
fn signature_scope(head: &Parts) -> S3Result<(String, String)> {
    let in_query = |name| parameter(&head.uri, name).map(String::from);
    let scope = match header(&head.headers, "authorization") {
        Some(text) => {
            let field = |name| match text.split(name).collect::<Vec<_>>()[..] {
                [_, rest] => rest.split(',').next().map(str::to_owned),
                _ => None,
            };
            field("Credential=").zip(field("SignedHeaders="))
        }
        None => {
            let seconds = in_query("X-Amz-Expires").and_then(|text| text.parse::<u32>().ok());
            if seconds.is_none_or(|seconds| seconds > EXPIRES_SECONDS_MAX) {
                return Err(s3_error!(
                    AuthorizationQueryParametersError,
                    "X-Amz-Expires must be a number of seconds no greater than {EXPIRES_SECONDS_MAX} (one week)."
                ));
            }
            in_query("X-Amz-Credential").zip(in_query("X-Amz-SignedHeaders"))
        }
    };
    scope.ok_or_else(|| {
        s3_error!(
            InvalidRequest,
            "Credential and SignedHeaders must each appear exactly once in the request."
        )
    })
}

/// Fails if the header or parameter `name`, in lower case, asks for a feature that the gateway lacks.
pub(crate) fn check_supported(name: &str, value: &str) -> S3Result {
    let feature = match name {
        "x-amz-acl" => return Acl::parse(value).map(drop),
        "versionid" if !matches!(value, "" | "null") => Some("Versioning"),
        _ if value.is_empty() || value.eq_ignore_ascii_case("false") => None,
        _ => UNSUPPORTED
            .iter()
            .find(|(prefix, _)| name.starts_with(prefix))
            .map(|(_, feature)| *feature),
    };
    feature.map_or(Ok(()), |feature| {
        Err(s3_error!(
            NotImplemented,
            "{feature} is not supported. Remove {name:?} from the request."
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(target: &str, headers: &[(&str, &str)], region: Option<&str>) -> String {
        let (mut head, ()) = hyper::Request::put(target).body(()).unwrap().into_parts();
        head.headers = crate::http::headers::of(headers);
        let screen = Screen {
            region: region.map(str::to_owned),
            allows_anonymous: false,
            allows_version_2: true,
        };
        screen
            .check(&head)
            .map_or_else(|error| error.code().as_str().to_owned(), |_| "ok".to_owned())
    }

    fn url(region: &str, seconds: u32) -> String {
        format!(
            "/b/k?X-Amz-Signature=0&X-Amz-SignedHeaders=host&X-Amz-Credential=k/d/{region}/s3&X-Amz-Expires={seconds}"
        )
    }

    #[test]
    fn a_region_binds_only_if_one_is_set() {
        assert_eq!(outcome(&url("mars-1", 1), &[], None), "ok");
        assert_eq!(outcome(&url("mars-1", 1), &[], Some("mars-1")), "ok");
        assert_eq!(
            outcome(&url("mars-1", 1), &[], Some("mars-2")),
            "AuthorizationHeaderMalformed"
        );
        assert_eq!(outcome(&url("US", 1), &[], None), "ok");
    }

    #[test]
    fn only_signatures_for_s3_count() {
        let other = url("r", 1).replace("/s3", "/sts");
        assert_eq!(outcome(&other, &[], None), "AuthorizationHeaderMalformed");
    }

    #[test]
    fn a_header_may_repeat_a_signed_parameter() {
        let target = url("r", 1) + "&X-Amz-Meta-A=1";
        assert_eq!(outcome(&target, &[("x-amz-meta-a", "1")], None), "ok");
        assert_eq!(outcome(&target, &[("x-amz-meta-a", "2")], None), "AccessDenied");
    }

    #[test]
    fn a_url_lasts_a_week_at_most() {
        assert_eq!(outcome(&url("r", 604_800), &[], None), "ok");
        assert_eq!(
            outcome(&url("r", 604_801), &[], None),
            "AuthorizationQueryParametersError"
        );
    }

    #[test]
    fn a_second_list_does_not_make_a_header_signed() {
        let copy = ("x-amz-copy-source", "b/other");
        let list = "AWS4-HMAC-SHA256 Credential=k/d/r/s3, SignedHeaders=x-amz-copy-source, Signature=0";
        assert_eq!(outcome("/b/k", &[copy, ("authorization", list)], None), "ok");
        assert_eq!(outcome(&url("r", 1), &[copy], None), "AccessDenied");
        assert_eq!(
            outcome(&url("r", 1), &[copy, ("authorization", list)], None),
            "InvalidArgument"
        );
        let two = format!("{list}, SignedHeaders=host");
        assert_eq!(
            outcome("/b/k", &[copy, ("authorization", &two)], None),
            "InvalidRequest"
        );
    }
}
