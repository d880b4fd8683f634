//! Reads the head of a request: how it is signed, and whether it asks for something that the gateway refuses.

use hyper::http::request::Parts;
use s3s::{S3Error, S3Result, s3_error};

use crate::forms;
use crate::http::address::Domain;
use crate::http::headers::{is_aws_chunked, parameter, parameters};
use crate::pipeline::unsupported;
use crate::signature::version2;
use crate::signature::version4::{self, Credential};

/// How a request proves who has sent it.
#[derive(Debug)]
pub(crate) enum Signing {
    Version4(version4::Claim),
    Version2(version2::Claim),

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
    /// Returns how the request is signed. Fails unless the gateway accepts that at `now_ms`, the signature covers all that the request
    /// asks for, and none of that is unsupported. Whether the signature is right is not checked here.
    pub(crate) fn check(&self, head: &Parts, domain: &Domain, now_ms: i64) -> S3Result<Signing> {
        let signing = self.signing(head, domain, now_ms)?;
        if !matches!(signing, Signing::Version4(_)) && is_aws_chunked(&head.headers) {
            return Err(s3_error!(
                InvalidRequest,
                "A body in the encoding aws-chunked needs a signature of version 4."
            ));
        }
        for (name, value) in &head.headers {
            unsupported::check(name.as_str(), str::from_utf8(value.as_bytes()).unwrap_or_default())?;
        }
        parameters(&head.uri).try_for_each(|(name, value)| unsupported::check(&name.to_ascii_lowercase(), &value))?;
        Ok(signing)
    }

    fn signing(&self, head: &Parts, domain: &Domain, now_ms: i64) -> S3Result<Signing> {
        if forms::is_form(head) {
            return Ok(Signing::Form);
        }
        let version_4 = || {
            let claim = version4::Claim::of(head, now_ms)?;
            self.check_region(&claim.credential).map(|()| Signing::Version4(claim))
        };
        let version_2 = || {
            self.check_version_2()?;
            version2::Claim::of(head, domain.bucket_in_host(head).as_deref(), now_ms).map(Signing::Version2)
        };
        let mut authorizations = head.headers.get_all("authorization").iter();
        let in_header = authorizations.next().map(|value| value.as_bytes());
        let [in_url_4, in_url_2] = [version4::PARAMETER, "Signature"].map(|name| parameter(&head.uri, name).is_some());
        match (in_header, in_url_4, in_url_2) {
            (None, false, false) => self.check_anonymous().map(|()| Signing::Anonymous),
            (None, true, false) => version_4(),
            (None, false, true) => version_2(),
            (Some(value), false, false) if authorizations.next().is_none() => match value {
                _ if value.starts_with(version4::ALGORITHM.as_bytes()) => version_4(),
                _ if value.starts_with(version2::SCHEME.as_bytes()) => version_2(),
                _ => Err(unsupported_mechanism()),
            },
            _ => Err(s3_error!(
                InvalidArgument,
                "The request has more than one signature in its URL and its Authorization header. Use only one."
            )),
        }
    }

    /// Fails unless `credential` is for a region that the gateway serves.
    pub(crate) fn check_region(&self, credential: &Credential) -> S3Result {
        match &self.region {
            Some(own) if *own != credential.region => Err(s3_error!(
                AuthorizationHeaderMalformed,
                "The region {:?} is wrong; expecting {own:?}.",
                credential.region
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_version_2(&self) -> S3Result {
        self.allows_version_2.ok_or_else(unsupported_mechanism)
    }

    pub(crate) fn check_anonymous(&self) -> S3Result {
        self.allows_anonymous.ok_or_else(|| {
            s3_error!(
                AccessDenied,
                "The request is not signed, and this gateway runs without --allow-anonymous. Run `gabion serve s3 keys \
                 show` to get an access key."
            )
        })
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

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(target: &str, headers: &[(&str, &str)], region: Option<&str>) -> String {
        let (mut head, ()) = hyper::Request::put(target).body(()).unwrap().into_parts();
        let required = [
            ("host", "h"),
            ("date", "19700101T000000Z"),
            ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
        ];
        head.headers = crate::http::headers::of(&[headers, &required].concat());
        let screen = Screen {
            region: region.map(str::to_owned),
            allows_anonymous: false,
            allows_version_2: true,
        };
        screen
            .check(&head, &Domain::new("localhost"), 0)
            .map_or_else(|error| error.code().as_str().to_owned(), |_| "ok".to_owned())
    }

    fn url(region: &str, seconds: u32) -> String {
        format!(
            "/b/k?X-Amz-Signature=0&X-Amz-SignedHeaders=host&X-Amz-Credential=k/19700101/{region}/s3/aws4_request\
             &X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=19700101T000000Z&X-Amz-Expires={seconds}"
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
        let list = "AWS4-HMAC-SHA256 Credential=k/19700101/r/s3/aws4_request, SignedHeaders=host;x-amz-copy-source, Signature=0";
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
