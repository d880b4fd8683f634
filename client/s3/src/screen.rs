//! What is refused by the head of a request alone, because `s3s` would accept it, or hold its body in memory.

use hyper::Method;
use hyper::http::request::Parts;
use s3s::{S3Result, s3_error};

use crate::args::DEFAULT_REGION;
use crate::headers::{header, parameter, parameters};

/// The longest life of a presigned URL, as in S3.
const EXPIRES_SECONDS_MAX: u32 = 7 * 24 * 60 * 60;
/// Headers that ask for a promise which the gateway does not keep. To ignore them would deceive the client.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("x-amz-server-side-encryption", "Server-side encryption"),
    ("x-amz-copy-source-server-side-encryption", "Server-side encryption"),
    ("x-amz-object-lock-", "Object Lock"),
    ("x-amz-bucket-object-lock-", "Object Lock"),
    ("x-amz-grant-", "Access control with ACLs"),
    ("x-amz-write-offset-bytes", "Appending to an object"),
    ("x-amz-if-match-", "Matching on object size or timestamp"),
];

/// Fails unless the request carries a signature of version 4 that covers all it asks for, is for `region` if that is
/// given, and asks for nothing unsupported. Whether the signature is right is not checked here.
pub(crate) fn check(head: &Parts, region: Option<&str>) -> S3Result {
    let is_form = |value: &[u8]| value.to_ascii_lowercase().starts_with(b"multipart/form-data");
    // The content type of a POST that begins a multipart upload is the object's.
    if head.method == Method::POST
        && parameter(&head.uri, "uploads").is_none()
        && head
            .headers
            .get_all("content-type")
            .iter()
            .any(|value| is_form(value.as_bytes()))
    {
        return Err(s3_error!(
            NotImplemented,
            "Uploads from HTML forms are not supported. Use a presigned PUT instead."
        ));
    }
    let (credential, signed_headers) = signature_scope(head)?;
    let signed_region = credential.split('/').nth(2).unwrap_or_default();
    // s3cmd begins with the region "US", which s3s cannot take, and learns a better one from this error.
    if region.map_or_else(
        || signed_region.contains(char::is_uppercase),
        |own| own != signed_region,
    ) {
        let own = region.unwrap_or(DEFAULT_REGION);
        return Err(s3_error!(
            AuthorizationHeaderMalformed,
            "The region {signed_region:?} is wrong; expecting {own:?}."
        ));
    }
    // For the service "sts", s3s would hash the body itself, which it does not receive.
    if credential.split('/').nth(3) != Some("s3") {
        return Err(s3_error!(
            AuthorizationHeaderMalformed,
            "The service name in the request's credential scope must be \"s3\"."
        ));
    }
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
        check_supported(name, value.unwrap_or_default())?;
    }
    parameters(&head.uri).try_for_each(|(name, value)| check_supported(&name.to_ascii_lowercase(), &value))
}

/// Returns the credential and the list of signed headers, from the place where `s3s` will take them.
fn signature_scope(head: &Parts) -> S3Result<(String, String)> {
    let in_query = |name| parameter(&head.uri, name).map(String::from);
    let authorization = header(&head.headers, "authorization");
    if in_query("Signature").is_some() || authorization.is_some_and(|text| !text.starts_with("AWS4-HMAC-SHA256")) {
        // Clients recognise the first two sentences, which are S3's.
        return Err(s3_error!(
            InvalidRequest,
            "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256. In boto3, \
             set Config(signature_version=\"s3v4\")."
        ));
    }
    let scope = match (authorization, in_query("X-Amz-Signature")) {
        (None, None) => {
            return Err(s3_error!(
                AccessDenied,
                "The request is not signed. Run `gabion serve s3 keys show` to get an access key."
            ));
        }
        (Some(_), Some(_)) => {
            return Err(s3_error!(
                InvalidArgument,
                "The request has a signature in both the URL and the Authorization header. Use only one."
            ));
        }
        (Some(text), None) => {
            let field = |name| match text.split(name).collect::<Vec<_>>()[..] {
                [_, rest] => rest.split(',').next().map(str::to_owned),
                _ => None,
            };
            field("Credential=").zip(field("SignedHeaders="))
        }
        (None, Some(_)) => {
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
fn check_supported(name: &str, value: &str) -> S3Result {
    let feature = match name {
        "x-amz-acl" if !matches!(value, "" | "private") && !value.starts_with("bucket-owner-") => {
            Some("Access control with ACLs")
        }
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
        head.headers = crate::headers::of(headers);
        check(&head, region).map_or_else(|error| error.code().as_str().to_owned(), |()| "ok".to_owned())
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
        assert_eq!(outcome(&url("US", 1), &[], None), "AuthorizationHeaderMalformed");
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
