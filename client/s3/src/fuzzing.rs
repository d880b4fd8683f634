//! An entry point for fuzzers into everything that reads a request without the cluster.

use hyper::http::request::Parts;
use hyper::{HeaderMap, Request};
use s3s::S3Result;

use crate::access::acl::Acl;
use crate::access::policy::{Action, Question, Target};
use crate::forms;
use crate::http::address::Domain;
use crate::http::chunked::ChunkDecoder;
use crate::http::normalize;
use crate::http::proxies::Peer;
use crate::operations::configuration;
use crate::pipeline::screen::{Screen, Signing};
use crate::pipeline::{routes, sts};
use crate::settings::Kind;
use crate::signature::version4::ChunkSignatures;

const BUCKET: &str = "data";

/// Reads `bytes` as an HTTP request for the bucket `data`, and passes its head and its body to every parser that a request
/// can reach. A parser is tried even if an earlier one has refused the request. No input may make this panic.
///
/// Returns whether the request passes the screening, and all its signatures are valid for `secret` at `now_ms`.
#[doc(hidden)]
#[must_use]
pub fn screen_request(bytes: &[u8], secret: &str, now_ms: i64) -> bool {
    let end = memchr::memmem::find(bytes, b"\r\n\r\n");
    let (head, body) = end.map_or((&[][..], bytes), |end| (&bytes[..end], &bytes[end + 4..]));
    let parsed = parse_head(head);
    let is_http = parsed.is_some();
    let head = parsed.unwrap_or_else(|| Request::new(()).into_parts().0);
    let domain = Domain::new("localhost");
    let _ = (
        domain.path(&head).map(|path| routes::find(&head, &path)),
        domain.bucket(&head),
    );
    let _ = normalize::add_query_headers(&mut head.headers.clone(), &head.uri);
    read_body(&head, body);

    let screen = Screen {
        region: None,
        allows_anonymous: true,
        allows_version_2: true,
    };
    let form = read_form(&head.headers, body, secret, now_ms);
    let screened = screen.check(&head, &domain, now_ms).and_then(|signing| match signing {
        Signing::Version2(claim) => claim.verify(secret),
        Signing::Version4(claim) => claim
            .verify(secret)?
            .map_or(Ok(()), |signatures| read_chunks(body, signatures)),
        Signing::Form => form,
        Signing::Anonymous => Ok(()),
    });
    is_http && screened.is_ok()
}

/// Reads `body` as each kind of document whose size limit it keeps.
fn read_body(head: &Parts, body: &[u8]) {
    let _ = sts::AssumeRole::parse(body);
    if body.len() as u64 <= configuration::ACL_BYTES_MAX {
        let _ = Acl::of_document(body);
    }
    for kind in Kind::ALL
        .into_iter()
        .filter(|kind| body.len() as u64 <= kind.bytes_max())
    {
        let _ = use_setting(kind, head, body);
    }
}

fn read_chunks(body: &[u8], signatures: ChunkSignatures) -> S3Result {
    let (mut decoder, mut rest) = (ChunkDecoder::new(signatures), bytes::Bytes::copy_from_slice(body));
    while decoder.next(&mut rest)?.is_some() {}
    decoder.finish().map(drop)
}

fn parse_head(head: &[u8]) -> Option<Parts> {
    let mut lines = head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let mut words = lines.next()?.split(|byte| *byte == b' ');
    let mut request = Request::builder().method(words.next()?).uri(words.next()?);
    for line in lines.take(1000) {
        let (name, value) = line.split_at(memchr::memchr(b':', line)?);
        request = request.header(name, value[1..].trim_ascii());
    }
    let (mut head, ()) = request.body(()).ok()?.into_parts();
    head.headers = normalize::headers(&head.headers);
    Some(head)
}

fn read_form(headers: &HeaderMap, body: &[u8], secret: &str, now_ms: i64) -> S3Result {
    let delimiter = forms::delimiter(headers)?;
    let (form, offset) = forms::parse(body, &delimiter)?;
    let (request, policy) = (form.to_request(BUCKET), forms::check_policy(&form, BUCKET, now_ms));
    let signed = forms::Claim::of(&form).and_then(|claim| match claim {
        Some(claim) => claim.verify(secret).and_then(|()| policy.map(drop)),
        None => Ok(()),
    });
    forms::respond(
        &form,
        BUCKET,
        "http://localhost/data",
        &mut s3s::HttpResponse::default(),
    );
    let mut scanner = forms::FileScanner::new(delimiter);
    body[offset..]
        .chunks(7)
        .try_for_each(|piece| scanner.push(piece).map(drop))?;
    scanner.finish().and(request).and(signed)
}

fn use_setting(kind: Kind, head: &Parts, body: &[u8]) -> S3Result {
    let (_, settings) = configuration::check(kind, body, BUCKET)?;
    let question = Question {
        signer: None,
        action: Action::GetObject,
        bucket: BUCKET,
        target: Target::Object(head.uri.path()),
        version: None,
        head: &crate::access::policy::Head::of("PutObject", &head.uri, &head.headers),
        now_ms: 0,
        lead_ms: 0,
        client: Peer::default(),
        retention: crate::access::policy::RetentionDays::Absent,
    };
    let _ = (
        settings.policy.map(|policy| policy.answer(&question)),
        settings.lifecycle.prefixes(),
    );
    settings.cors.preflight(&head.headers).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_damaged_request_causes_a_panic() {
        let samples = [
            "POST /data?x-amz-a=1&Signature=a HTTP/1.1\r\ncontent-type: multipart/form-data; boundary=b\r\n\r\n--b\r\n\
             content-disposition: a; name=\"key\"\r\n\r\né${filename}\r\n--b\r\n\
             content-disposition: a; name=file; filename=\"é\"\r\n\r\ncontent\r\n--b--",
            "OPTIONS /data HTTP/1.1\r\norigin: a\r\nauthorization: AWS a:b\r\naccess-control-request-method: GET\r\n\r\n\
             <CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>\
             </CORSConfiguration>",
            r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::data/é*"}}"#,
        ];
        for sample in samples.map(str::as_bytes) {
            for at in 0..sample.len() {
                let _ = screen_request(&sample[..at], "secret", 0);
                let _ = screen_request(&[&sample[..at], &sample[at + 1..]].concat(), "secret", 0);
            }
        }
    }
}
