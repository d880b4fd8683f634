//! Reads the lifecycle configuration of a bucket.

use std::collections::BTreeSet;

use s3s::{S3Result, s3_error};

use super::{DAY_MS, Expiration, Filter, Lifecycle, Noncurrent, Rule};
use crate::documents::xml_input::malformed;
use crate::documents::xml_tree::Element;

/// The longest id of a rule, as in S3.
const ID_CHARS_MAX: usize = 255;
const CONDITIONS: [&str; 4] = ["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"];
const ABORTION: &str = "AbortIncompleteMultipartUpload";
const MARKERS: &str = "ExpiredObjectDeleteMarker";
const NONCURRENT: &str = "NoncurrentVersionExpiration";

impl Lifecycle {
    /// Returns the enabled rules in a `LifecycleConfiguration`. Fails if any rule is invalid or unsupported.
    pub(crate) fn parse(configuration: &Element) -> S3Result<Self> {
        configuration.allow_only(&["Rule"])?;
        if configuration.children().is_empty() {
            return Err(malformed("it has no Rule"));
        }
        let (mut rules, mut ids) = (Vec::new(), BTreeSet::new());
        for element in configuration.children() {
            let rule = rule(element)?;
            if rule.id.chars().count() > ID_CHARS_MAX || !(rule.id.is_empty() || ids.insert(rule.id.clone())) {
                return Err(s3_error!(
                    InvalidArgument,
                    "The ID of a rule must be unique, and can have up to {ID_CHARS_MAX} characters."
                ));
            }
            match element.required("Status")?.text()? {
                "Enabled" => rules.push(rule),
                "Disabled" => {}
                _ => return Err(malformed("the Status of a rule must be Enabled or Disabled")),
            }
        }
        Ok(Self { rules })
    }

    /// Fails if a new `configuration` has an invalid action for old versions. [`Self::parse`] ignores such an action, because release
    /// 0.2.0 stored it unchecked, and the other actions must keep working.
    pub(crate) fn check_new(configuration: &Element) -> S3Result {
        for rule in configuration.children() {
            rule.optional(NONCURRENT)?.map(noncurrent).transpose()?;
        }
        Ok(())
    }

    /// Gives an unused ID to each rule of `configuration` that has none, as S3 does. Responses name a rule by its ID.
    pub(crate) fn name_rules(configuration: &mut Element) -> S3Result {
        let ids = configuration.children().iter().map(|rule| text(rule, "ID"));
        let ids: Vec<_> = ids.collect::<S3Result<_>>()?;
        let used = BTreeSet::from_iter(&ids);
        let unused = (1u32..).map(|number| format!("rule-{number}"));
        let rules = configuration.children_mut().iter_mut().zip(&ids);
        let unnamed = rules.filter(|(_, id)| id.is_empty());
        for ((rule, _), id) in unnamed.zip(unused.filter(|id| !used.contains(id))) {
            rule.set_first("ID", id);
        }
        Ok(())
    }
}

fn rule(element: &Element) -> S3Result<Rule> {
    let transitions = ["Transition", "NoncurrentVersionTransition"];
    if let Some(name) = transitions.into_iter().find(|name| element.all(name).next().is_some()) {
        return Err(s3_error!(
            NotImplemented,
            "{name} is not supported, because Gabion has only one storage class."
        ));
    }
    element.allow_only(&["ID", "Status", "Prefix", "Filter", "Expiration", ABORTION, NONCURRENT])?;
    let filter = match (element.optional("Filter")?, element.optional("Prefix")?) {
        (Some(_), Some(_)) => return Err(malformed("a Rule cannot have both a Filter and a Prefix")),
        (Some(found), None) => filter(found)?,
        (None, Some(_)) => conditions(element)?,
        // S3 refuses this too. A filter that was forgotten must not let the whole bucket expire.
        (None, None) => {
            return Err(malformed(
                "every Rule needs a Filter or a Prefix; an empty Filter selects all objects",
            ));
        }
    };
    let (expires, aborts) = (element.optional("Expiration")?, element.optional(ABORTION)?);
    if expires.or(aborts).or(element.optional(NONCURRENT)?).is_none() {
        return Err(s3_error!(InvalidRequest, "Every rule needs at least one action."));
    }
    if aborts.is_some() && (!filter.tags.is_empty() || filter.longer_than.or(filter.shorter_than).is_some()) {
        return Err(s3_error!(
            InvalidRequest,
            "{ABORTION} cannot be combined with a filter by tag or size."
        ));
    }
    Ok(Rule {
        id: text(element, "ID")?,
        filter,
        expiration: expires.map(expiration).transpose()?.flatten(),
        noncurrent: element.optional(NONCURRENT)?.and_then(|action| noncurrent(action).ok()),
        removes_markers: expires.map(|expires| expires.value(MARKERS)).transpose()? == Some(Some(true)),
        upload_days: aborts.map(|aborts| days(aborts, "DaysAfterInitiation")).transpose()?,
    })
}

fn filter(element: &Element) -> S3Result<Filter> {
    let parent = match element.children() {
        [and] if and.name == "And" && and.children().is_empty() => return Err(malformed("And cannot be empty")),
        [and] if and.name == "And" => and,
        [] | [_] => element,
        _ => return Err(malformed("a Filter with several conditions must put them into And")),
    };
    parent.allow_only(&CONDITIONS)?;
    conditions(parent)
}

fn conditions(parent: &Element) -> S3Result<Filter> {
    let tag = |tag: &Element| {
        tag.allow_only(&["Key", "Value"])?;
        Ok((tag.required("Key")?.text()?.to_owned(), text(tag, "Value")?))
    };
    let filter = Filter {
        prefix: text(parent, "Prefix")?,
        tags: parent.all("Tag").map(tag).collect::<S3Result<_>>()?,
        longer_than: parent.value("ObjectSizeGreaterThan")?,
        shorter_than: parent.value("ObjectSizeLessThan")?,
    };
    if !s3s::path::check_key(&filter.prefix) {
        return Err(s3_error!(
            InvalidArgument,
            "The Prefix of a rule cannot be longer than a key."
        ));
    }
    match filter.longer_than.zip(filter.shorter_than) {
        Some((low, high)) if low >= high => Err(s3_error!(
            InvalidRequest,
            "ObjectSizeLessThan must be greater than ObjectSizeGreaterThan."
        )),
        _ => Ok(filter),
    }
}

/// Returns `None` for a rule that only removes delete markers.
fn expiration(element: &Element) -> S3Result<Option<Expiration>> {
    element.allow_only(&["Days", "Date", MARKERS])?;
    let has_days = element.optional("Days")?.is_some();
    let date = element.value::<jiff::Timestamp>("Date")?;
    match (has_days, date, element.value::<bool>(MARKERS)?) {
        (true, None, None | Some(false)) => Ok(Some(Expiration::AfterDays(positive(element, "Days")?))),
        (false, Some(date), None | Some(false)) => match date.as_millisecond() {
            ms if ms % DAY_MS == 0 => Ok(Some(Expiration::AtMs(ms))),
            _ => Err(s3_error!(
                InvalidArgument,
                "The Date of a rule must be at midnight UTC."
            )),
        },
        (false, None, Some(_)) => Ok(None),
        _ => Err(malformed(
            "an Expiration needs exactly one of Days, Date and ExpiredObjectDeleteMarker",
        )),
    }
}

/// As in MinIO, a rule can keep a number of versions without naming an age. Some clients send 0 for a number that is not set.
fn noncurrent(element: &Element) -> S3Result<Noncurrent> {
    element.allow_only(&["NoncurrentDays", "NewerNoncurrentVersions"])?;
    let newer = element.value("NewerNoncurrentVersions")?.unwrap_or(0);
    let days = match element.value::<i32>("NoncurrentDays")? {
        None | Some(0) if newer > 0 => None,
        _ => Some(positive(element, "NoncurrentDays")?),
    };
    Ok(Noncurrent { days, newer })
}

/// Returns the number of days in `name`, which must be the only child of `parent`.
fn days(parent: &Element, name: &str) -> S3Result<u32> {
    parent.allow_only(&[name])?;
    positive(parent, name)
}

fn positive(parent: &Element, name: &str) -> S3Result<u32> {
    match parent.value::<i32>(name)? {
        Some(days @ 1..) => Ok(days.unsigned_abs()),
        _ => Err(s3_error!(InvalidArgument, "{name} must be a positive integer.")),
    }
}

/// Returns the text of the child `name`, or the empty text if there is no such child.
fn text(parent: &Element, name: &str) -> S3Result<String> {
    Ok(parent.optional_text(name)?.unwrap_or_default().to_owned())
}
