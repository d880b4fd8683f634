//! A request to the S3 gateway. hyper parses HTTP. Gabion screens and routes the request, verifies its signatures, and parses forms,
//! chunks, XML documents and policies.

use gabion_protocol::process::wall_ms;
use gabion_s3::screen_request;
use gabion_tests::s3::{Form, Key, Request};
use serde_json::json;

use crate::Target;

/// An input is one request, with its head and its body.
pub const TARGET: Target = Target {
    name: "s3_gateway",
    seeds,
    check: |input| screen_request(input, SECRET, NOW_SECONDS * 1000),
    // A policy of 20 KiB that consists of tiny JSON objects takes the most. It is parsed without a pause, so a gateway holds at
    // most one for each thread.
    memory_bytes_max: 4 << 20,
};

const SECRET: &str = "the-secret-of-the-seeds";
/// The start of the year 2026. The time is fixed, so that an input behaves the same in a later run.
const NOW_SECONDS: i64 = 1_767_225_600;

/// The XML documents of the operations, each with its method and its target.
const DOCUMENTS: [(&str, &str, &str); 8] = [
    (
        "POST",
        "/data?delete",
        "<Delete><Quiet>1</Quiet><Object><Key>a&amp;<![CDATA[b]]>&#233;</Key></Object></Delete>",
    ),
    (
        "POST",
        "/data/k?uploadId=1",
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><CompleteMultipartUpload><Part><PartNumber>1</PartNumber>\
         <ETag>\"0\"</ETag></Part></CompleteMultipartUpload>",
    ),
    ("PUT", "/data?tagging", TAGS),
    (
        "PUT",
        "/data?acl",
        "<AccessControlPolicy><AccessControlList><Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>\
         </Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>",
    ),
    (
        "PUT",
        "/data?cors",
        "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.example.net</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
         <AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>\
         </CORSConfiguration>",
    ),
    (
        "PUT",
        "/data?lifecycle",
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><And><Prefix>a</Prefix><Tag><Key>k</Key><Value>v</Value>\
         </Tag><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter><Expiration><Date>2030-01-01T00:00:00Z</Date>\
         </Expiration></Rule><Rule><ID>u</ID><Status>Disabled</Status><Prefix/><AbortIncompleteMultipartUpload>\
         <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>",
    ),
    (
        "PUT",
        "/data?ownershipControls",
        "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>",
    ),
    (
        "PUT",
        "/data?publicAccessBlock",
        "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>",
    ),
];
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

/// Begins a request as the system tests do. It is never sent.
fn request(method: &str, target: &str) -> Request {
    let key = Key {
        id: "gabion".to_owned(),
        secret: SECRET.to_owned(),
    };
    Request::new(([127, 0, 0, 1], 9000).into(), key, method, target).age(wall_ms() / 1000 - NOW_SECONDS)
}

fn seeds() -> Vec<Vec<u8>> {
    let write = request("PUT", "/data/%C3%A9?partNumber=1")
        .header("x-amz-meta-a", "b")
        .body("bytes");
    let form = Form::new(request("POST", "/data"), "data", "up/${filename}")
        .condition(json!(["starts-with", "$key", "up/"]))
        .condition(json!(["content-length-range", 1, 100]))
        .fixed("tagging", TAGS)
        .fixed("success_action_redirect", "https://example.net/done?a#b");
    let policy = json!({ "Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": { "AWS": ["*", "arn:aws:iam:::user/ann"] }, "Action": "s3:Get*",
        "Resource": "arn:aws:s3:::data/?/*",
        "Condition": { "Bool": { "aws:SecureTransport": false }, "StringNotLike": { "s3:prefix": "a*" } },
    }] });
    let utf16 = Vec::from_iter(format!("\u{feff}{policy}").encode_utf16().flat_map(u16::to_le_bytes));
    let mut requests = vec![
        write.clone().version_2(),
        write.clone().presigned_2(60),
        request("GET", "/k?response-expires=0&x-amz-meta-a=%0A").header("host", "data.localhost"),
        request("PUT", "/data/k").header("x-amz-copy-source", "data/a%20b"),
        request("GET", "/data?list-type=2&max-keys=&fetch-owner=TRUE").anonymous(),
        form.with("bytes"),
        form.clone().signed(60).with("bytes"),
        form.signed_2(60).with("bytes"),
        request("PUT", "/data?policy").body(policy.to_string()),
        request("PUT", "/data?policy").body(utf16),
    ];
    // The CORS rules in a body are tried on the head of the same request.
    requests.extend(DOCUMENTS.map(|(method, target, document)| {
        request(method, target)
            .header("origin", "https://app.example.net")
            .header("access-control-request-method", "PUT")
            .header("access-control-request-headers", "x-amz-acl")
            .body(document)
    }));
    let texts = [
        write.clone().presigned_head(60),
        write.with_signed_chunks(&["one", "two"]),
    ];
    requests
        .iter()
        .map(Request::to_bytes)
        .chain(texts.map(String::into_bytes))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forged_signature_is_not_accepted() {
        let forged = request("GET", "/data/k").version_2().appending("?acl");
        assert!(!TARGET.run(&forged.to_bytes()));
    }

    #[test]
    fn the_most_wasteful_requests_stay_within_the_memory() {
        let repeat = |unit: &str, kib: usize| unit.repeat((kib << 10) / unit.len() - 20);
        let nested = format!("{}0{},", "{\"\":".repeat(100), "}".repeat(100));
        let parameters = String::from_iter((0..5000).map(|number| format!("x-amz-{number}&")));
        for (query, body) in [
            (String::new(), format!("[{}0]", nested.repeat(40))),
            (
                String::new(),
                format!(
                    "<LifecycleConfiguration>{}</LifecycleConfiguration>",
                    repeat("<a/>", 24)
                ),
            ),
            (parameters, String::new()),
            (repeat("acl&", 60), String::new()),
        ] {
            TARGET.run(
                &request("PUT", &format!("/data?{query}"))
                    .body(body)
                    .version_2()
                    .to_bytes(),
            );
        }
    }
}
