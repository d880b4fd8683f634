//! A request to the status port. hyper parses HTTP; Gabion parses the credentials, the host, the path and the query.
//!
//! A client that lacks the token gets only a probe's answer or a refusal. A server without a token refuses foreign hosts.

use gabion_status::respond_in_memory;

use crate::{Target, block_on};

/// An input is everything that a client sends.
pub const TARGET: Target = Target {
    name: "status_port",
    seeds,
    check,
    memory_bytes_max: 512 << 10,
};

/// The server compares hashes, so the fuzzer cannot learn this token from the comparisons that it traces.
const TOKEN: &str = "the-fuzzer-never-sees-this";

fn seeds() -> Vec<Vec<u8>> {
    let paths = [
        "/",
        "/live",
        "/ready",
        "/metrics",
        "/health?format=json",
        "/server/c1?page=2&still",
    ];
    let headers = [
        "Host: localhost:7051",
        "Host: [::1]:7051\r\nAuthorization: Bearer 0123456789abcdef",
        "Host: m1.example.net\r\nAuthorization: Basic YW5uOjAxMjM0NTY3ODlhYmNkZWY=",
    ];
    let requests = paths.map(|path| headers.map(|header| format!("GET {path} HTTP/1.1\r\n{header}\r\n\r\n")));
    requests.into_iter().flatten().map(String::into_bytes).collect()
}

fn check(request: &[u8]) -> bool {
    let guarded = respond(Some(TOKEN), request);
    assert!(reveals_nothing(&guarded), "answered without the token: {guarded}");

    let open = respond(None, request);
    assert!(
        !open.contains("<script"),
        "a page contains markup from the request: {open}"
    );
    if let Some(line_end) = request.iter().position(|byte| *byte == b'\n')
        && !request[..line_end].trim_ascii().is_empty()
    {
        let (line, headers) = request.split_at(line_end + 1);
        let foreign = respond(None, &[line, b"Host: example.net\r\n", headers].concat());
        assert!(reveals_nothing(&foreign), "answered for a foreign host: {foreign}");
    }
    matches!(status(&guarded), Some("200" | "401" | "503"))
}

fn respond(token: Option<&str>, request: &[u8]) -> String {
    String::from_utf8(block_on(respond_in_memory(token, request))).expect("every response is text")
}

fn status(response: &str) -> Option<&str> {
    response.split(' ').nth(1)
}

fn reveals_nothing(response: &str) -> bool {
    let Some((_, body)) = response.split_once("\r\n\r\n") else {
        return response.is_empty();
    };
    let is_refusal = status(response).is_some_and(|status| status.starts_with('4')) && body.lines().count() <= 1;
    // The answer to HEAD has no body.
    is_refusal || ["", "m1 is alive\n", "m1 is not ready: it is starting\n"].contains(&body)
}
