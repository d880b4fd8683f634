//! The policies of buckets and of access keys: the subset of Amazon's policy language that the gateway evaluates. [`parse`] refuses
//! everything else, so no part of a stored policy is ever ignored. [`crate::access::rights`] combines policies with keys and ACLs.

mod action;
mod condition;
mod elements;
pub(crate) mod minio;
mod parse;
mod pattern;
#[cfg(test)]
mod tests;
mod variable;

pub(crate) use action::{Action, Class, Scope};
pub(crate) use variable::{Head, RetentionDays};

use crate::http::proxies::Peer;
use crate::objects::imported::NamedId;
use condition::Condition;
use pattern::Pattern;

/// In practice, only a pattern for all keys matches this one.
const UNUSUAL_KEY: &str = "\0\0\0";

/// A policy that has been checked.
#[derive(Debug)]
pub(crate) struct Policy {
    statements: Vec<Statement>,
}

#[derive(Debug, PartialEq, Eq)]
struct Statement {
    is_denial: bool,
    /// Whether it is in the policy of a key. It then applies to that key, and its resources begin with the name of a bucket.
    is_of_key: bool,
    /// Whether it follows the rules of [`minio`].
    is_from_minio: bool,
    is_for_everyone: bool,
    /// The names of access keys.
    signers: Vec<String>,
    actions: Vec<Action>,
    /// Patterns for `BUCKET` and `BUCKET/KEY`. In the policy of a bucket, the name is left out.
    resources: Vec<Pattern>,
    /// Whether it applies to everything except `resources`.
    excludes_resources: bool,
    conditions: Vec<Condition>,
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

/// What a policy is asked.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Question<'a> {
    /// The name of the access key; `None` if the request is anonymous.
    pub(crate) signer: Option<&'a str>,
    pub(crate) action: Action,
    pub(crate) bucket: &'a str,
    pub(crate) target: Target<'a>,
    /// The version of the object that the request names.
    pub(crate) version: Option<NamedId>,
    pub(crate) client: Peer,
    pub(crate) head: &'a Head,
    pub(crate) now_ms: i64,
    /// How far the leader's clock is ahead of `now_ms`.
    pub(crate) lead_ms: i64,
    pub(crate) retention: RetentionDays,
}

/// What a policy answers. If several statements apply, the greatest answer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    Silent,
    AllowsEveryone,
    AllowsSigner,
    /// The policy of a service account or a temporary credential leaves the request out, whatever its parent may do.
    OutsideLimit,
    Denies,
    /// The denial is in the policy of the signer's key.
    DeniesOwnKey,
}

impl Policy {
    pub(crate) fn answer(&self, question: &Question<'_>) -> Answer {
        let applicable = self.statements.iter().filter(|statement| statement.applies(question));
        let answers = applicable.map(|statement| statement.answer(question.signer));
        answers.max().unwrap_or(Answer::Silent)
    }

    /// Returns the most that any statement allows `signer` for `action` on some part of `bucket`, whatever its conditions.
    pub(crate) fn best_answer(&self, signer: Option<&str>, action: Action, bucket: &str) -> Answer {
        let grants = self.statements.iter().filter(|statement| {
            !statement.is_denial && statement.actions.contains(&action) && statement.covers_some(action, bucket, signer)
        });
        grants.map(|grant| grant.answer(signer)).max().unwrap_or(Answer::Silent)
    }

    /// Returns whether `signer` is denied `action` in all of `bucket`, without any condition.
    pub(crate) fn always_denies(&self, signer: Option<&str>, action: Action, bucket: &str) -> bool {
        self.statements.iter().any(|statement| {
            statement.answer(signer) >= Answer::Denies
                && statement.conditions.is_empty()
                && statement.actions.contains(&action)
                && statement.covers(bucket, (action.scope() == Scope::Object).then_some(UNUSUAL_KEY), signer)
        })
    }

    /// Returns the policy that has the denials of both, and only the grants that they share.
    pub(crate) fn stricter(first: Option<Self>, second: Option<Self>) -> Self {
        let [mut statements, others] = [first, second].map(|policy| policy.map(|it| it.statements).unwrap_or_default());
        statements.retain(|statement| statement.is_denial || others.contains(statement));
        statements.extend(others.into_iter().filter(|statement| statement.is_denial));
        Self { statements }
    }

    /// Whether any statement follows the rules of [`minio`].
    pub(crate) fn is_from_minio(&self) -> bool {
        self.statements.iter().any(|statement| statement.is_from_minio)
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
        self.grants_for_everyone()
            .any(|grant| !grant.conditions.iter().any(Condition::confines))
    }

    /// Returns the names of the access keys that the policy mentions.
    pub(crate) fn signers(&self) -> Vec<&str> {
        let names = self.statements.iter().flat_map(|statement| &statement.signers);
        names.map(String::as_str).collect()
    }
}

impl Statement {
    fn applies(&self, question: &Question<'_>) -> bool {
        match self.is_from_minio {
            true => minio::question(question, self.is_denial).is_some_and(|question| self.matches(&question)),
            false => self.matches(question),
        }
    }

    fn matches(&self, question: &Question<'_>) -> bool {
        let key = match question.target {
            Target::Bucket | Target::Listing { .. } => None,
            Target::Object(key) => Some(key),
        };
        self.actions.contains(&question.action)
            && self.covers(question.bucket, key, question.signer)
            && self.holds(question)
    }

    /// One wrong clock must not give access. So a grant needs its conditions to hold on both clocks, and a denial on either.
    fn holds(&self, question: &Question<'_>) -> bool {
        let holds_after = |ms: i64| {
            let now_ms = question.now_ms.saturating_add(ms);
            let question = Question { now_ms, ..*question };
            self.conditions
                .iter()
                .all(|condition| condition.holds(&question, self.is_denial))
        };
        match self.is_denial {
            true => holds_after(0) || holds_after(question.lead_ms),
            false => holds_after(0) && holds_after(question.lead_ms),
        }
    }

    /// Returns the text that the resources are compared with.
    fn resource(&self, bucket: &str, key: Option<&str>) -> String {
        let bucket = if self.is_of_key { bucket } else { "" };
        key.map_or_else(|| bucket.to_owned(), |key| format!("{bucket}/{key}"))
    }

    fn covers(&self, bucket: &str, key: Option<&str>, signer: Option<&str>) -> bool {
        // MinIO compares the patterns of a key with `BUCKET/`. A pattern also matches if it is that text without the last slash.
        let resource = self.resource(
            bucket,
            key.or_else(|| (self.is_from_minio && self.is_of_key).then_some("")),
        );
        let trimmed = resource.strip_suffix('/').filter(|_| self.is_from_minio);
        let is_match = |pattern: &Pattern| {
            pattern.matches(&resource, signer) || trimmed.is_some_and(|text| pattern.spells(text, signer))
        };
        self.resources.iter().any(is_match) != self.excludes_resources
    }

    /// Returns whether the resources include some target of `action` in `bucket`.
    fn covers_some(&self, action: Action, bucket: &str, signer: Option<&str>) -> bool {
        let start = self.resource(bucket, Some(""));
        match action.scope() {
            Scope::Account | Scope::Bucket => self.covers(bucket, None, signer),
            Scope::Object if self.excludes_resources => self.covers(bucket, Some(UNUSUAL_KEY), signer),
            Scope::Object => self
                .resources
                .iter()
                .any(|pattern| pattern.can_begin_with(&start, signer)),
        }
    }

    fn answer(&self, signer: Option<&str>) -> Answer {
        let is_named = self.signers.iter().any(|name| Some(name.as_str()) == signer);
        match (is_named, self.is_for_everyone) {
            _ if self.is_of_key && self.is_denial => Answer::DeniesOwnKey,
            _ if self.is_of_key => Answer::AllowsSigner,
            _ if self.is_from_minio && signer.is_some() => Answer::Silent,
            (false, false) => Answer::Silent,
            _ if self.is_denial => Answer::Denies,
            (true, _) => Answer::AllowsSigner,
            (false, true) => Answer::AllowsEveryone,
        }
    }
}
