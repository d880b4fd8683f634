//! The policy of a form: the conditions under which its signer lets the holder upload a file.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use s3s::{S3Error, S3Result, s3_error};
use serde_json::Value;

use super::fields::Form;
use crate::documents::json_input;

/// The lengths that the file may have if nothing limits them.
pub(crate) const ANY_LENGTH: RangeInclusive<u64> = 0..=u64::MAX;
/// The fields that need no condition, besides those that begin with `x-ignore-`.
const EXEMPT: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

/// Checks `form`, which was sent to `bucket`, against its policy, and returns the lengths that its file may have. Fails
/// if the policy has expired by `now_ms`, a condition is false, or a field has no condition.
pub(crate) fn check_policy(form: &Form, bucket: &str, now_ms: i64) -> S3Result<RangeInclusive<u64>> {
    let conditions = conditions(form.field("policy").unwrap_or_default(), now_ms)?;
    let mut checker = Checker {
        form,
        bucket,
        covered: BTreeSet::new(),
        lengths: ANY_LENGTH,
    };
    conditions.iter().try_for_each(|condition| checker.check(condition))?;
    let names = form.fields().map(|(name, _)| name).chain(["bucket"]);
    let mut names = names.filter(|name| !EXEMPT.contains(name) && !name.starts_with("x-ignore-"));
    match names.find(|name| !checker.covered.contains(*name)) {
        Some(name) => Err(denied(&format!("Extra input fields: {name:?} has no condition"))),
        None => Ok(checker.lengths),
    }
}

/// Returns the conditions of a policy in base64. Fails if it is invalid or has expired.
fn conditions(encoded: &str, now_ms: i64) -> S3Result<Vec<Value>> {
    // Some encoders break their output into lines.
    let document = BASE64_STANDARD.decode(encoded.replace(['\r', '\n'], ""));
    let document = document.map_err(|_| invalid("it is not encoded in base64"))?;
    let policy = json_input::decode(&document).and_then(|text| json_input::parse(&json_input::standardize(&text)));
    let Value::Object(mut policy) = policy.map_err(|why| invalid(&why))? else {
        return Err(invalid("it is not a JSON object"));
    };
    let expiration = policy.remove("expiration");
    let expiration = expiration.and_then(|time| time.as_str()?.parse::<jiff::Timestamp>().ok());
    let expiration = expiration.ok_or_else(|| invalid("it needs an \"expiration\" such as 2030-01-31T12:00:00Z"))?;
    let Some(Value::Array(conditions)) = policy.remove("conditions") else {
        return Err(invalid("it needs a list of \"conditions\""));
    };
    match policy.keys().next() {
        Some(name) => Err(invalid(&format!("the element {name:?} is not supported"))),
        None if expiration.as_millisecond() <= now_ms => Err(denied("Policy expired")),
        None => Ok(conditions),
    }
}

struct Checker<'a> {
    form: &'a Form,
    bucket: &'a str,
    /// The fields that have had a condition so far.
    covered: BTreeSet<String>,
    lengths: RangeInclusive<u64>,
}

impl Checker<'_> {
    fn check(&mut self, condition: &Value) -> S3Result {
        let unsupported = || invalid(&format!("the condition {condition} is not supported"));
        let holds = match (condition, condition.as_array().map(Vec::as_slice)) {
            (Value::Object(pairs), _) if !pairs.is_empty() => {
                let mut holds = true;
                for (name, value) in pairs {
                    holds &= self.value(name) == text(value).ok_or_else(unsupported)?;
                }
                holds
            }
            (_, Some([Value::String(operator), first, second])) => {
                let name = first.as_str().and_then(|name| name.strip_prefix('$'));
                let operator = operator.to_ascii_lowercase();
                match (operator.as_str(), name, text(second)) {
                    ("eq", Some(name), Some(value)) => self.value(name) == value,
                    // Browsers use the last type in a list, so each one must match.
                    ("starts-with", Some(name), Some(start)) if name.eq_ignore_ascii_case("content-type") => {
                        let mut types = self.value(name).split(',');
                        types.all(|kind| kind.trim_ascii().starts_with(&start))
                    }
                    ("starts-with", Some(name), Some(start)) => self.value(name).starts_with(&start),
                    ("content-length-range", ..) => {
                        let not_lengths = || invalid(&format!("the limits in {condition} must be whole numbers"));
                        let (min, max) = length(first).zip(length(second)).ok_or_else(not_lengths)?;
                        self.lengths = min.max(*self.lengths.start())..=max.min(*self.lengths.end());
                        true
                    }
                    _ => return Err(unsupported()),
                }
            }
            _ => return Err(unsupported()),
        };
        holds.ok_or_else(|| denied(&format!("Policy Condition failed: {condition}")))
    }

    /// Returns the value that a condition on `name` is compared with. That of a missing field is empty.
    fn value(&mut self, name: &str) -> &str {
        let name = name.to_ascii_lowercase();
        let value = match name.as_str() {
            // What counts is where the form was sent, not what it says.
            "bucket" => self.bucket,
            _ => self.form.field(&name).unwrap_or_default(),
        };
        self.covered.insert(name);
        value
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Returns `value` as a number of bytes. Python writes a limit such as `1.5 * 1024 * 1024` with a decimal point.
fn length(value: &Value) -> Option<u64> {
    let text = text(value)?;
    text.strip_suffix(".0").unwrap_or(&text).parse().ok()
}

fn invalid(why: &str) -> S3Error {
    s3_error!(InvalidPolicyDocument, "The form's policy is not valid: {why}.")
}

/// The words are S3's, because applications look for them.
fn denied(why: &str) -> S3Error {
    s3_error!(AccessDenied, "Invalid according to Policy: {why}.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_may_be_written_as_in_amazons_reference() {
        let policy = r#"{ "expiration": "2007-12-01T12:00:00.000Z", "conditions": [ ["eq", "\$key", "a"], ] }"#;
        let found = conditions(&BASE64_STANDARD.encode(policy), 0).unwrap();
        assert_eq!(found, [serde_json::json!(["eq", "$key", "a"])]);
    }

    #[test]
    fn a_length_is_a_whole_number_in_any_notation() {
        let lengths = ["7", "7.0", "\"7\"", "7.5", "-7"].map(|json| length(&serde_json::from_str(json).unwrap()));
        assert_eq!(lengths, [Some(7), Some(7), Some(7), None, None]);
    }
}
