//! Bucket policies: the subset of Amazon's policy language that the gateway evaluates. [`parse`] refuses everything
//! else, so no part of a stored policy is ever ignored. [`crate::access::rights`] combines a policy with keys and ACLs.

mod action;
mod parse;
mod pattern;

use std::cmp::Ordering;

pub(crate) use action::{Action, Class, Scope};

use gabion_client::versions::Retention;

use crate::http::network::Network;
use crate::http::proxies::Peer;

/// A policy that was checked against the name of its bucket.
#[derive(Debug)]
pub(crate) struct Policy {
    statements: Vec<Statement>,
}

#[derive(Debug, PartialEq, Eq)]
struct Statement {
    is_denial: bool,
    is_for_everyone: bool,
    /// The names of access keys.
    signers: Vec<String>,
    actions: Vec<Action>,
    covers_bucket: bool,
    /// Patterns for the keys of objects.
    objects: Vec<String>,
    conditions: Vec<Condition>,
}

#[derive(Debug, PartialEq, Eq)]
struct Condition {
    test: Test,
    has_wildcards: bool,
    is_negated: bool,
}

/// A property of a request, and the values of which it must have one.
#[derive(Debug, PartialEq, Eq)]
enum Test {
    Prefix(Vec<String>),
    Delimiter(Vec<String>),
    SecureTransport(Vec<bool>),
    SourceIp(Vec<Network>),
    /// The days of the requested retention must compare to one of the numbers in one of these ways.
    RetentionDays(&'static [Ordering], Vec<i64>),
}

/// What a request acts on in its bucket.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Target<'a> {
    Bucket,
    /// A listing of the bucket. A request without a prefix has the empty one.
    Listing {
        prefix: &'a str,
        delimiter: Option<&'a str>,
    },
    Object(&'a str),
}

/// The retention that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionDays {
    Absent,
    /// It is in the body. The policy gives the most favourable answer, and must be asked again once the body has arrived.
    NotYetKnown,
    /// The days until it ends. As in MinIO, a part of a day counts as a whole one.
    Remaining(i64),
}

impl RetentionDays {
    pub(crate) fn of(retention: Option<Retention>, now_ms: i64) -> Self {
        const DAY_MS: i64 = 86_400_000;
        retention.map_or(Self::Absent, |retention| {
            Self::Remaining((retention.until_ms - now_ms + DAY_MS - 1).div_euclid(DAY_MS))
        })
    }
}

/// What a policy is asked.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Question<'a> {
    /// The name of the access key; `None` if the request is anonymous.
    pub(crate) signer: Option<&'a str>,
    pub(crate) action: Action,
    pub(crate) target: Target<'a>,
    pub(crate) client: Peer,
    pub(crate) retention: RetentionDays,
}

/// What a policy answers. If several statements apply, the greatest answer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    Silent,
    AllowsEveryone,
    AllowsSigner,
    Denies,
}

impl Policy {
    pub(crate) fn answer(&self, question: &Question<'_>) -> Answer {
        let applicable = self.statements.iter().filter(|statement| statement.applies(question));
        let answers = applicable.map(|statement| statement.answer(question.signer));
        answers.max().unwrap_or(Answer::Silent)
    }

    /// Returns the most that any statement allows `signer` for `action`, whatever its resources and conditions.
    pub(crate) fn best_answer(&self, signer: Option<&str>, action: Action) -> Answer {
        let grants = self.statements.iter();
        let grants = grants.filter(|statement| !statement.is_denial && statement.actions.contains(&action));
        grants.map(|grant| grant.answer(signer)).max().unwrap_or(Answer::Silent)
    }

    /// Returns the policy that has the denials of both, and only the grants that they share.
    pub(crate) fn stricter(first: Option<Self>, second: Option<Self>) -> Self {
        let [mut statements, others] = [first, second].map(|policy| policy.map(|it| it.statements).unwrap_or_default());
        statements.retain(|statement| statement.is_denial || others.contains(statement));
        statements.extend(others.into_iter().filter(|statement| statement.is_denial));
        Self { statements }
    }

    fn grants_for_everyone(&self) -> impl Iterator<Item = &Statement> {
        let statements = self.statements.iter();
        statements.filter(|statement| statement.is_for_everyone && !statement.is_denial)
    }

    /// Whether any statement allows something without a signature.
    pub(crate) fn allows_anonymous(&self) -> bool {
        self.grants_for_everyone().next().is_some()
    }

    /// Whether the policy is public as S3 defines it: it allows something to everyone, and not only within certain networks.
    pub(crate) fn is_public(&self) -> bool {
        let confines = |condition: &Condition| match &condition.test {
            Test::SourceIp(networks) => !condition.is_negated && !networks.iter().any(Network::is_broad),
            Test::Prefix(_) | Test::Delimiter(_) | Test::SecureTransport(_) | Test::RetentionDays(..) => false,
        };
        self.grants_for_everyone()
            .any(|grant| !grant.conditions.iter().any(confines))
    }

    /// Returns the names of the access keys that the policy mentions.
    pub(crate) fn signers(&self) -> Vec<&str> {
        let names = self.statements.iter().flat_map(|statement| &statement.signers);
        names.map(String::as_str).collect()
    }
}

impl Statement {
    fn applies(&self, question: &Question<'_>) -> bool {
        let covers_target = || match question.target {
            Target::Bucket | Target::Listing { .. } => self.covers_bucket,
            Target::Object(key) => self.objects.iter().any(|object| pattern::matches(object, key)),
        };
        self.actions.contains(&question.action)
            && covers_target()
            && self
                .conditions
                .iter()
                .all(|condition| condition.holds(question).unwrap_or(!self.is_denial))
    }

    fn answer(&self, signer: Option<&str>) -> Answer {
        let is_named = self.signers.iter().any(|name| Some(name.as_str()) == signer);
        match (is_named, self.is_for_everyone) {
            (false, false) => Answer::Silent,
            _ if self.is_denial => Answer::Denies,
            (true, _) => Answer::AllowsSigner,
            (false, true) => Answer::AllowsEveryone,
        }
    }
}

impl Condition {
    /// As in S3, a variable that the request lacks matches no value, so only a negated condition holds for it. Returns `None` if
    /// the variable is not known yet.
    fn holds(&self, question: &Question<'_>) -> Option<bool> {
        let is_among = |actual: &str, values: &[String]| {
            values.iter().any(|value| match self.has_wildcards {
                true => pattern::matches(value, actual),
                false => value == actual,
            })
        };
        let Peer { address, is_secure } = question.client;
        let is_match = match (&self.test, question.target) {
            (Test::SecureTransport(values), _) => values.contains(&is_secure),
            (Test::SourceIp(networks), _) => networks.iter().any(|network| network.contains(address)),
            (Test::RetentionDays(orderings, values), _) => match question.retention {
                RetentionDays::Absent => false,
                RetentionDays::NotYetKnown => return None,
                RetentionDays::Remaining(days) => values.iter().any(|value| orderings.contains(&days.cmp(value))),
            },
            (Test::Prefix(values), Target::Listing { prefix, .. }) => is_among(prefix, values),
            (Test::Delimiter(values), Target::Listing { delimiter, .. }) => {
                delimiter.is_some_and(|text| is_among(text, values))
            }
            (Test::Prefix(_) | Test::Delimiter(_), Target::Bucket | Target::Object(_)) => false,
        };
        Some(is_match != self.is_negated)
    }
}
