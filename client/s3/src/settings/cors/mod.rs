//! Cross-origin resource sharing: the rules that tell a browser which other sites may use a bucket. They grant no
//! access, because every request is authorised as usual.

mod parse;

use hyper::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HeaderValue, VARY,
};
use hyper::{HeaderMap, StatusCode};
use s3s::S3Result;

use crate::errors;
use crate::http::headers::header;

/// The rules of a bucket. The first one that matches a request counts.
#[derive(Debug, Default)]
pub(crate) struct Cors {
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    /// In lower case, each with at most one `*`. The same holds for `headers`.
    origins: Vec<String>,
    headers: Vec<String>,
    methods: Vec<String>,
    exposed: Vec<String>,
    max_age_seconds: Option<u32>,
}

impl Cors {
    /// Returns the headers of the answer to a preflight request. Fails if that is incomplete, or no rule allows it.
    pub(crate) fn preflight(&self, request: &HeaderMap) -> S3Result<HeaderMap> {
        let (Some(origin), Some(method)) = (
            header(request, "origin"),
            header(request, "access-control-request-method"),
        ) else {
            let message = "An OPTIONS request needs the headers Origin and Access-Control-Request-Method.";
            return Err(errors::custom("BadRequest", StatusCode::BAD_REQUEST, message));
        };
        let lists = request.get_all("access-control-request-headers").iter();
        let lists = Vec::from_iter(lists.map(|list| String::from_utf8_lossy(list.as_bytes()).to_ascii_lowercase()));
        let names = lists.iter().flat_map(|list| list.split(',')).map(str::trim_ascii);
        let names = Vec::from_iter(names.filter(|name| !name.is_empty()));
        let rule = self.find(origin, method, &names).ok_or_else(|| {
            let message = "No CORS rule of this bucket allows the origin, the method and the headers of the request.";
            errors::custom("AccessForbidden", StatusCode::FORBIDDEN, message)
        })?;
        let mut answer = HeaderMap::new();
        rule.add_headers(origin, &mut answer);
        answer.extend(list(&names).map(|names| (ACCESS_CONTROL_ALLOW_HEADERS, names)));
        add_vary(&mut answer);
        Ok(answer)
    }

    /// Adds the headers that let a page from `origin` read the `response` to a request with `method`.
    pub(crate) fn add_headers(&self, origin: Option<&str>, method: &str, response: &mut HeaderMap) {
        if self.rules.is_empty() {
            return;
        }
        // Unlike S3, this also marks a response to a request without an origin. Otherwise a browser that has cached an
        // image for an <img> element would use that response for a script's request, and then block it.
        add_vary(response);
        if let Some(origin) = origin
            && let Some(rule) = self.find(origin, method, &[])
        {
            rule.add_headers(origin, response);
        }
    }

    fn find(&self, origin: &str, method: &str, headers: &[&str]) -> Option<&Rule> {
        let origin = origin.to_ascii_lowercase();
        self.rules.iter().find(|rule| {
            rule.methods.iter().any(|allowed| allowed == method)
                && matches_any(&rule.origins, &origin)
                && headers.iter().all(|name| matches_any(&rule.headers, name))
        })
    }
}

impl Rule {
    fn add_headers(&self, origin: &str, response: &mut HeaderMap) {
        if self.origins.iter().any(|allowed| allowed == "*") {
            response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        } else {
            response.extend(list(&[origin]).map(|origin| (ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
            response.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        response.extend(list(&self.methods).map(|methods| (ACCESS_CONTROL_ALLOW_METHODS, methods)));
        response.extend(list(&self.exposed).map(|names| (ACCESS_CONTROL_EXPOSE_HEADERS, names)));
        response.extend(self.max_age_seconds.map(|age| (ACCESS_CONTROL_MAX_AGE, age.into())));
    }
}

fn add_vary(response: &mut HeaderMap) {
    let names = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
    response.insert(VARY, HeaderValue::from_static(names));
}

/// Returns `items` as the value of a header, unless there are none.
fn list(items: &[impl std::borrow::Borrow<str>]) -> Option<HeaderValue> {
    items.join(", ").parse().ok().filter(|_| !items.is_empty())
}

fn matches_any(patterns: &[String], text: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.split_once('*') {
        Some((start, end)) => text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_only_for_its_own_place() {
        let patterns = ["https://*.example.net".to_owned(), "ab*ba".to_owned()];
        assert!(matches_any(&patterns, "https://a.b.example.net") && matches_any(&patterns, "abba"));
        for text in [
            "https://example.net",
            "http://a.example.net",
            "https://a.example.net.example.org",
            "aba",
        ] {
            assert!(!matches_any(&patterns, text), "{text}");
        }
    }
}
