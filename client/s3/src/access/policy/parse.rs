//! Reads a policy, and names the first element that the gateway cannot evaluate.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use s3s::{S3Result, s3_error};
use serde_json::{Map, Value};

use super::{Action, Condition, Policy, Scope, Statement, Test, pattern};
use crate::documents::json_input;

/// The result of reading a part of a policy. The error is the reason, as the end of a sentence.
type Parsed<T> = Result<T, String>;

const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];

/// The numeric operators, each with the results of a comparison that match.
const NUMERIC: [(&str, &[Ordering]); 6] = [
    ("NumericEquals", &[Equal]),
    ("NumericGreaterThan", &[Greater]),
    ("NumericGreaterThanEquals", &[Greater, Equal]),
    ("NumericLessThan", &[Less]),
    ("NumericLessThanEquals", &[Less, Equal]),
    ("NumericNotEquals", &[Equal]),
];

impl Policy {
    /// Returns the policy in `text`, which must be about `bucket` alone. Fails with `MalformedPolicy`.
    pub(crate) fn parse(text: &str, bucket: &str) -> S3Result<Self> {
        let statements = json_input::parse(text).and_then(|document| statements(&document, bucket));
        let statements = statements.map_err(|why| s3_error!(MalformedPolicy, "The policy is refused: {why}."))?;
        Ok(Self { statements })
    }
}

fn statements(document: &Value, bucket: &str) -> Parsed<Vec<Statement>> {
    // mc writes "ID".
    let document = object(document, "the policy", &["Version", "Id", "ID", "Statement"])?;
    if let Some(version) = document.get("Version")
        && !VERSIONS.iter().any(|known| version == known)
    {
        return Err(format!("the Version {version} is not supported; use {:?}", VERSIONS[0]));
    }
    let numbered = (1..).zip(list(document, "Statement")?);
    numbered
        .map(|(number, value)| statement(value, bucket).map_err(|why| format!("in statement {number}, {why}")))
        .collect()
}

fn statement(value: &Value, bucket: &str) -> Parsed<Statement> {
    let elements = ["Sid", "Effect", "Principal", "Action", "Resource", "Condition"];
    let fields = object(value, "a statement", &elements)?;
    let mut statement = Statement {
        is_denial: match fields.get("Effect").and_then(Value::as_str) {
            Some("Allow") => false,
            Some("Deny") => true,
            _ => return Err("the Effect must be \"Allow\" or \"Deny\"".to_owned()),
        },
        is_for_everyone: false,
        signers: Vec::new(),
        actions: Vec::new(),
        covers_bucket: false,
        objects: Vec::new(),
        conditions: fields.get("Condition").map(conditions).transpose()?.unwrap_or_default(),
    };
    for principal in principals(fields)? {
        match principal {
            "*" => statement.is_for_everyone = true,
            _ => statement.signers.push(signer(principal)?.to_owned()),
        }
    }
    let own = format!("arn:aws:s3:::{bucket}");
    for resource in texts(fields, "Resource")? {
        match resource.strip_prefix(&own) {
            Some("") => statement.covers_bucket = true,
            Some(rest) if rest.starts_with('/') => statement.objects.push(rest[1..].to_owned()),
            _ => {
                return Err(format!(
                    "the Resource {resource:?} must be {own:?} or begin with \"{own}/\""
                ));
            }
        }
    }
    for name in texts(fields, "Action")? {
        for action in actions(name, &statement)? {
            if !statement.actions.contains(&action) {
                statement.actions.push(action);
            }
        }
    }
    check_listing_conditions(&statement)?;
    Ok(statement)
}

/// Refuses a condition on the parameters of a listing in a statement about objects. It would read like a limit on their keys, but
/// would not limit anything.
fn check_listing_conditions(statement: &Statement) -> Parsed<()> {
    let is_about_listing = |condition: &Condition| matches!(condition.test, Test::Prefix(_) | Test::Delimiter(_));
    let on_objects = statement.actions.iter().find(|action| action.scope() == Scope::Object);
    match on_objects.filter(|_| statement.conditions.iter().any(is_about_listing)) {
        Some(action) => Err(format!(
            "s3:prefix and s3:delimiter apply only to listings, not to {}; to select objects, put the prefix into the \
             Resource",
            action.name()
        )),
        None => Ok(()),
    }
}

fn principals(statement: &Map<String, Value>) -> Parsed<Vec<&str>> {
    match statement.get("Principal") {
        None => Err("the element Principal is missing".to_owned()),
        Some(everyone) if everyone == "*" => Ok(vec!["*"]),
        Some(kinds) => texts(object(kinds, "a Principal other than \"*\"", &["AWS"])?, "AWS"),
    }
}

/// Returns the access key that `principal` names. There are no accounts, so the account in it has no meaning.
fn signer(principal: &str) -> Parsed<&str> {
    let parts = principal
        .strip_prefix("arn:aws:iam::")
        .and_then(|rest| rest.split_once(":user/"));
    match parts {
        Some((_, name)) if !name.is_empty() && !principal.contains(['*', '?']) => Ok(name),
        _ => Err(format!(
            "the Principal {principal:?} must be \"*\" or \"arn:aws:iam:::user/NAME\", where NAME is an access key"
        )),
    }
}

/// Returns the actions that match `name` and apply to a resource of `statement`.
fn actions(name: &str, statement: &Statement) -> Parsed<Vec<Action>> {
    let wanted = name.to_ascii_lowercase();
    let mut actions = Action::ALL.to_vec();
    actions.retain(|action| pattern::matches(&wanted, &action.name().to_ascii_lowercase()));
    if actions.is_empty() {
        return Err(format!("the Action {name:?} is not supported"));
    }
    actions.retain(|action| match action.scope() {
        Scope::Bucket => statement.covers_bucket,
        Scope::Object => !statement.objects.is_empty(),
    });
    match actions.is_empty() {
        true => Err(format!("the Action {name:?} does not apply to any Resource")),
        false => Ok(actions),
    }
}

fn conditions(value: &Value) -> Parsed<Vec<Condition>> {
    let operators = [
        "Bool",
        "IpAddress",
        "NotIpAddress",
        "StringEquals",
        "StringLike",
        "StringNotEquals",
        "StringNotLike",
    ];
    let operators = [&operators[..], &NUMERIC.map(|(operator, _)| operator)].concat();
    let mut conditions = Vec::new();
    for (operator, tests) in object(value, "a Condition", &operators)? {
        let tests = tests.as_object().filter(|tests| !tests.is_empty());
        let tests = tests.ok_or_else(|| format!("{operator} must be an object that is not empty"))?;
        let numeric = NUMERIC.iter().find(|(numeric, _)| numeric == operator);
        for name in tests.keys() {
            let test = match (name.to_ascii_lowercase().as_str(), numeric) {
                ("aws:securetransport", _) if operator == "Bool" => {
                    Test::SecureTransport(scalars(tests, name, "true or false")?)
                }
                ("aws:sourceip", _) if operator.ends_with("IpAddress") => {
                    Test::SourceIp(texts(tests, name)?.into_iter().map(str::parse).collect::<Parsed<_>>()?)
                }
                ("s3:prefix", _) if operator.starts_with("String") => Test::Prefix(owned(texts(tests, name)?)),
                ("s3:delimiter", _) if operator.starts_with("String") => Test::Delimiter(owned(texts(tests, name)?)),
                ("s3:object-lock-remaining-retention-days", Some((_, orderings))) => {
                    Test::RetentionDays(orderings, scalars(tests, name, "a whole number")?)
                }
                _ => return Err(format!("the condition key {name:?} is not supported with {operator}")),
            };
            conditions.push(Condition {
                test,
                has_wildcards: operator.ends_with("Like"),
                is_negated: operator.contains("Not"),
            });
        }
    }
    Ok(conditions)
}

/// Returns `value` as an object. Fails if it is not one, or has an element that is not among the `known` ones.
fn object<'a>(value: &'a Value, what: &str, known: &[&str]) -> Parsed<&'a Map<String, Value>> {
    let fields = value
        .as_object()
        .ok_or_else(|| format!("{what} must be a JSON object"))?;
    match fields.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!(
            "the element {name:?} is not supported; {what} can contain {}",
            known.join(", ")
        )),
        None => Ok(fields),
    }
}

/// Returns the values of the element `name`, which holds one value or a list of them.
fn list<'a>(fields: &'a Map<String, Value>, name: &str) -> Parsed<&'a [Value]> {
    match fields.get(name) {
        None => Err(format!("the element {name} is missing")),
        Some(Value::Array(values)) if values.is_empty() => Err(format!("the element {name} is empty")),
        Some(Value::Array(values)) => Ok(values),
        Some(value) => Ok(std::slice::from_ref(value)),
    }
}

fn texts<'a>(fields: &'a Map<String, Value>, name: &str) -> Parsed<Vec<&'a str>> {
    let text = |value: &'a Value| match value.as_str() {
        Some(text) if text.contains("${") => Err(format!("the policy variable in {text:?} is not supported")),
        Some(text) => Ok(text),
        None => Err(format!("the element {name} must contain strings, not {value}")),
    };
    list(fields, name)?.iter().map(text).collect()
}

/// Returns the values of the element `name`, which may be written with or without quotes.
fn scalars<T: std::str::FromStr>(fields: &Map<String, Value>, name: &str, expected: &str) -> Parsed<Vec<T>> {
    let scalar = |value: &Value| {
        let parsed = value.to_string().trim_matches('"').to_ascii_lowercase().parse();
        parsed.map_err(|_| format!("{name} must be {expected}, not {value}"))
    };
    list(fields, name)?.iter().map(scalar).collect()
}

fn owned(texts: Vec<&str>) -> Vec<String> {
    texts.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn whatever_is_not_evaluated_is_refused_by_name() {
        let valid = json!({
            "Effect": "Deny", "Principal": "*", "Action": "S3:get*", "Resource": "arn:aws:s3:::b/*",
            "Condition": { "Bool": { "aws:SecureTransport": false } },
        });
        let refusal = |text: &str| Some(Policy::parse(text, "b").err()?.message()?.to_owned());
        assert_eq!(refusal(&json!({ "Statement": valid }).to_string()), None);
        for (element, value, named) in [
            ("NotAction", json!("s3:GetObject"), "NotAction"),
            ("NotPrincipal", json!("*"), "NotPrincipal"),
            ("NotResource", json!("*"), "NotResource"),
            ("Effect", json!("deny"), "Effect"),
            ("Principal", json!({ "Service": "x" }), "Service"),
            ("Principal", json!({ "AWS": "arn:aws:iam::1:root" }), "1:root"),
            ("Principal", json!({ "AWS": "arn:aws:iam:::user/*" }), "user/*"),
            ("Action", json!("s3:GetObjekt"), "GetObjekt"),
            ("Action", json!(["s3:GetObject", "s3:ListBucket"]), "ListBucket"),
            ("Action", json!([]), "Action"),
            ("Resource", json!("arn:aws:s3:::b2/*"), "b2/*"),
            ("Resource", json!("arn:aws:s3:::b/${aws:username}"), "aws:username"),
            (
                "Condition",
                json!({ "IpAddress": { "aws:SourceIp": "::1/129" } }),
                "::1/129",
            ),
            (
                "Condition",
                json!({ "StringLike": { "aws:Referer": "x" } }),
                "aws:Referer",
            ),
            (
                "Condition",
                json!({ "StringLike": { "s3:prefix": "private/*" } }),
                "only to listings",
            ),
            (
                "Condition",
                json!({ "Bool": { "aws:SecureTransport": "no" } }),
                "\"no\"",
            ),
            (
                "Condition",
                json!({ "NumericLessThan": { "s3:object-lock-remaining-retention-days": "1y" } }),
                "\"1y\"",
            ),
            (
                "Condition",
                json!({ "StringEquals": { "s3:object-lock-remaining-retention-days": "1" } }),
                "StringEquals",
            ),
        ] {
            let mut statement = valid.clone();
            statement[element] = value;
            let message = refusal(&json!({ "Statement": [valid, statement] }).to_string()).unwrap();
            assert!(message.contains(named) && message.contains("statement 2"), "{message}");
        }
        let twice = format!(r#"{{"Statement": {valid}, "Statement": {valid}}}"#);
        assert!(refusal(&twice).unwrap().contains("\"Statement\" appears twice"));
        assert!(refusal(&"[".repeat(20_000)).is_some());
    }
}
