//! Reads the CORS configuration of a bucket.

use hyper::header::HeaderName;
use s3s::{S3Result, s3_error};

use super::{Cors, Rule};
use crate::documents::xml_input::malformed;
use crate::documents::xml_tree::Element;

/// The most rules, as in S3.
const RULES_MAX: usize = 100;
/// The longest id of a rule, as in S3.
const ID_CHARS_MAX: usize = 255;
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];

impl Cors {
    /// Returns the rules in a `CORSConfiguration`. Fails with `MalformedXML` or `InvalidRequest`.
    pub(crate) fn parse(configuration: &Element) -> S3Result<Self> {
        configuration.allow_only(&["CORSRule"])?;
        if !(1..=RULES_MAX).contains(&configuration.children().len()) {
            return Err(malformed(format_args!(
                "it must have 1 to {RULES_MAX} CORSRule elements"
            )));
        }
        let rules = configuration.children().iter().map(rule).collect::<S3Result<_>>()?;
        Ok(Self { rules })
    }
}

fn rule(element: &Element) -> S3Result<Rule> {
    element.allow_only(&[
        "ID",
        "AllowedOrigin",
        "AllowedMethod",
        "AllowedHeader",
        "ExposeHeader",
        "MaxAgeSeconds",
    ])?;
    let id = element.optional_text("ID")?;
    if id.is_some_and(|id| id.chars().count() > ID_CHARS_MAX) {
        return Err(s3_error!(
            InvalidArgument,
            "The ID of a rule can have up to {ID_CHARS_MAX} characters."
        ));
    }
    // SDKs read the value back as a signed number of 32 bits.
    let max_age_seconds = element.value::<i32>("MaxAgeSeconds")?.map(u32::try_from).transpose();
    let values = |name: &str, is_valid: &dyn Fn(&str) -> bool, rule: &str| -> S3Result<Vec<String>> {
        let checked = element.all(name).map(|child| match child.text()?.trim_ascii() {
            text if is_valid(text) => Ok(text.to_owned()),
            text => Err(s3_error!(InvalidRequest, "The {name} {text:?} is not valid. {rule}")),
        });
        checked.collect()
    };
    let patterns = |name| -> S3Result<Vec<String>> {
        let is_valid = |text: &str| {
            !text.is_empty() && text.matches('*').count() <= 1 && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let found = values(
            name,
            &is_valid,
            "It must be ASCII, with no spaces and at most one wildcard.",
        )?;
        Ok(found.iter().map(|text| text.to_ascii_lowercase()).collect())
    };
    let rule = Rule {
        origins: patterns("AllowedOrigin")?,
        headers: patterns("AllowedHeader")?,
        methods: values(
            "AllowedMethod",
            &|text| METHODS.contains(&text),
            "Use GET, PUT, POST, DELETE or HEAD, in capital letters.",
        )?,
        exposed: values(
            "ExposeHeader",
            &|text| !text.contains('*') && HeaderName::try_from(text).is_ok(),
            "It must be the name of one header, without a wildcard.",
        )?,
        max_age_seconds: max_age_seconds.map_err(|_| malformed("MaxAgeSeconds cannot be negative"))?,
    };
    if let Some(origin) = rule.origins.iter().find(|origin| origin.ends_with('/')) {
        return Err(s3_error!(
            InvalidRequest,
            "The AllowedOrigin {origin:?} would never match. Remove the slash at its end."
        ));
    }
    match rule.origins.is_empty() || rule.methods.is_empty() {
        true => Err(malformed("every CORSRule needs an AllowedOrigin and an AllowedMethod")),
        false => Ok(rule),
    }
}
