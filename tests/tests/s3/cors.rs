//! A browser may use a bucket from exactly the origins that its CORS rules name.

use gabion_tests::s3::Gateway;

use super::{put, start};

const RULES: &str = "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.example.net</AllowedOrigin>\
    <AllowedMethod>PUT</AllowedMethod><AllowedMethod>GET</AllowedMethod><AllowedHeader>Content-Type</AllowedHeader>\
    <AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>\
    <CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>HEAD</AllowedMethod></CORSRule></CORSConfiguration>";
const APP: &str = "https://app.example.net";
const ALLOWED: &str = "access-control-allow-origin";

#[test]
fn preflights_and_responses_follow_the_first_matching_rule() {
    let (cluster, other) = start(&[]);
    let s3 = Gateway::start(&cluster, &[]);
    put(&s3, "/data/k", "private");
    let preflight = |origin, method, headers| {
        let request = s3.request("OPTIONS", "/data/k").anonymous().header("origin", origin);
        let request = request.header("access-control-request-method", method);
        request.header("access-control-request-headers", headers)
    };
    preflight(APP, "PUT", "").fails(403, "AccessForbidden");
    other.request("PUT", "/data?cors").body(RULES).ok();

    let answer = preflight(APP, "PUT", "Content-Type, X-Amz-Meta-A").ok();
    let names = [
        "allow-origin",
        "allow-methods",
        "allow-headers",
        "allow-credentials",
        "expose-headers",
        "max-age",
    ];
    assert_eq!(
        names.map(|name| answer.header(&format!("access-control-{name}"))),
        [APP, "PUT, GET", "content-type, x-amz-meta-a", "true", "ETag", "60"]
    );
    let anyone = preflight("null", "HEAD", "").header("host", "data.localhost").ok();
    assert_eq!(
        (
            anyone.header(ALLOWED),
            anyone.header("access-control-allow-credentials")
        ),
        ("*", "")
    );
    for (origin, method, headers) in [
        (APP, "DELETE", ""),
        (APP, "PUT", "range"),
        ("https://example.org", "PUT", ""),
    ] {
        assert_eq!(
            preflight(origin, method, headers)
                .fails(403, "AccessForbidden")
                .header(ALLOWED),
            ""
        );
    }
    s3.request("OPTIONS", "/data/k").anonymous().fails(400, "BadRequest");

    let read = |origin| s3.request("GET", "/data/k").header("origin", origin);
    assert_eq!(read(APP).ok().header("access-control-expose-headers"), "ETag");
    assert_eq!(read("https://example.org").ok().header(ALLOWED), "");
    // The rules grant no access, but the page can read why it has none.
    assert_eq!(read(APP).anonymous().fails(403, "AccessDenied").header(ALLOWED), APP);
    let too_long = s3
        .request("PUT", &format!("/data/{}", "k".repeat(1025)))
        .header("origin", APP);
    assert_eq!(too_long.fails(400, "KeyTooLongError").header(ALLOWED), APP);
    assert!(s3.request("GET", "/data/k").ok().header("vary").starts_with("Origin"));

    for (valid, invalid) in [
        (">PUT<", ">PATCH<"),
        ("</AllowedOrigin>", "/</AllowedOrigin>"),
        ("//*.", "//*.*."),
        (">ETag<", ">a&#10;b<"),
    ] {
        let request = s3.request("PUT", "/data?cors").body(RULES.replace(valid, invalid));
        request.fails(400, "InvalidRequest");
    }
    let long_id = format!("<ID>{}</ID></CORSRule>", "a".repeat(256));
    for (valid, invalid, code) in [
        ("</CORSRule>", &*long_id, "InvalidArgument"),
        (">60<", ">2147483648<", "MalformedXML"),
        (">60<", ">-1<", "MalformedXML"),
    ] {
        s3.request("PUT", "/data?cors")
            .body(RULES.replace(valid, invalid))
            .fails(400, code);
    }
    other.request("DELETE", "/data?cors").ok();
    preflight(APP, "PUT", "").fails(403, "AccessForbidden");
}
