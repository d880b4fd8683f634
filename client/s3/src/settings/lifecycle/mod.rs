//! Lifecycle rules: when an object expires, and when an unfinished upload is aborted. [`crate::settings::expiry`] applies them.

mod headers;
mod parse;
pub(crate) mod versions;

use gabion_client::Metadata;

use crate::objects::attributes;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// The rules of a bucket that are enabled.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    id: String,
    filter: Filter,
    expiration: Option<Expiration>,
    upload_days: Option<u32>,
    noncurrent: Option<Noncurrent>,
    /// Whether it removes a delete marker as soon as that is the only version of its key.
    removes_markers: bool,
}

/// Lets an old version expire once it meets both conditions.
#[derive(Debug, Clone, Copy)]
struct Noncurrent {
    /// The days since it was superseded.
    days: Option<u32>,
    /// The number of old versions that must be newer.
    newer: u32,
}

/// Selects the objects that meet all its conditions.
#[derive(Debug, Default)]
struct Filter {
    prefix: String,
    tags: Vec<(String, String)>,
    longer_than: Option<u64>,
    shorter_than: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
enum Expiration {
    AfterDays(u32),
    AtMs(i64),
}

/// What the rules need to know about an object.
#[derive(Debug)]
pub(crate) struct Candidate<'a> {
    key: &'a str,
    length: u64,
    /// When it got its key and its content, or became an old version.
    arrived_ms: i64,
    /// When its age begins. A modification time can postpone that, but cannot bring it forward.
    since_ms: i64,
    tags: Vec<(String, String)>,
}

impl<'a> Candidate<'a> {
    /// Describes `object`, which must have been read with its tags and its age, for a clock that shows `now_ms`.
    /// Returns `None` for a directory, which never expires: it has no version by which a marker that was written again
    /// could be told from the old one.
    pub(crate) fn new(key: &'a str, object: &Metadata, now_ms: i64) -> Option<Self> {
        let arrived_ms = object.arrived_ms(now_ms);
        object.entry.is_file().then(|| Self {
            key,
            length: object.entry.length,
            arrived_ms,
            since_ms: arrived_ms.max(object.entry.modified_ms),
            tags: attributes::tags(object),
        })
    }
}

impl Lifecycle {
    /// Whether any rule lets objects expire.
    pub(crate) fn expires_objects(&self) -> bool {
        self.rules.iter().any(|rule| rule.expiration.is_some())
    }

    /// Returns when `object` expires, in milliseconds since 1970, and the id of the rule. The earliest time counts.
    pub(crate) fn expiry(&self, object: &Candidate<'_>) -> Option<(i64, &str)> {
        let rules = self.rules.iter().filter(|rule| rule.filter.selects(object));
        let times = rules.filter_map(|rule| match rule.expiration? {
            Expiration::AfterDays(days) => Some((midnight_after(object.since_ms, days), rule.id.as_str())),
            Expiration::AtMs(ms) => Some((ms, rule.id.as_str())),
        });
        times.min()
    }

    /// Returns when an upload for `key` that began at `began_ms` is aborted, and the id of the rule.
    pub(crate) fn abortion(&self, key: &str, began_ms: i64) -> Option<(i64, &str)> {
        let rules = self.rules.iter().filter(|rule| key.starts_with(&rule.filter.prefix));
        let times = rules.filter_map(|rule| Some((midnight_after(began_ms, rule.upload_days?), rule.id.as_str())));
        times.min()
    }

    /// Returns prefixes that together cover each object that can expire exactly once.
    pub(crate) fn prefixes(&self) -> Vec<&str> {
        self.prefixes_of(|rule| rule.expiration.is_some())
    }

    fn prefixes_of(&self, counts: fn(&Rule) -> bool) -> Vec<&str> {
        let rules = self.rules.iter().filter(|rule| counts(rule));
        let mut prefixes = Vec::from_iter(rules.map(|rule| rule.filter.prefix.as_str()));
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
        prefixes
    }
}

impl Filter {
    fn selects(&self, object: &Candidate<'_>) -> bool {
        object.key.starts_with(&self.prefix)
            && self.longer_than.is_none_or(|length| object.length > length)
            && self.shorter_than.is_none_or(|length| object.length < length)
            && self.tags.iter().all(|tag| object.tags.contains(tag))
    }
}

/// Adds `days` to a time, and rounds up to the next midnight in UTC, as S3 does.
fn midnight_after(ms: i64, days: u32) -> i64 {
    (ms.div_euclid(DAY_MS) + i64::from(days) + 1).saturating_mul(DAY_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::xml_tree::Element;

    pub(super) fn parse(rules: &[&str]) -> s3s::S3Result<Lifecycle> {
        let rules = rules
            .iter()
            .map(|rule| format!("<Rule><Status>Enabled</Status>{rule}</Rule>"));
        let document = format!("<L>{}</L>", String::from_iter(rules));
        Lifecycle::parse(&Element::parse(document.as_bytes(), "L")?)
    }

    #[test]
    fn an_object_expires_by_the_earliest_rule_that_selects_it() {
        let lifecycle = parse(&[
            "<ID>age</ID><Prefix>a</Prefix><Expiration><Days>3</Days></Expiration>",
            "<ID>all</ID><Filter><And><Prefix>ab</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>\
             <ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>3</ObjectSizeLessThan></And></Filter>\
             <Expiration><Date>1970-01-03T00:00:00.000Z</Date></Expiration>",
            "<Prefix>u</Prefix><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
             </AbortIncompleteMultipartUpload>",
        ])
        .unwrap();
        let expiry = |key, length, value: &str, since_ms| {
            lifecycle.expiry(&Candidate {
                key,
                length,
                arrived_ms: since_ms,
                since_ms,
                tags: vec![("k".to_owned(), value.to_owned())],
            })
        };
        assert_eq!(expiry("ab", 2, "v", 1), Some((2 * DAY_MS, "all")));
        for (key, length, value) in [("ac", 2, "v"), ("ab", 1, "v"), ("ab", 3, "v"), ("ab", 2, "w")] {
            assert_eq!(expiry(key, length, value, DAY_MS - 1), Some((4 * DAY_MS, "age")));
        }
        assert_eq!(expiry("a", 0, "", i64::MAX), Some((i64::MAX, "age")));
        assert_eq!(expiry("u", 2, "v", 1), None);
        assert_eq!(lifecycle.prefixes(), ["a"]);
        assert_eq!(
            ["u", "a"].map(|key| lifecycle.abortion(key, 1)),
            [Some((2 * DAY_MS, "")), None]
        );
    }

    #[test]
    fn a_rule_without_an_id_gets_one_that_no_other_rule_has() {
        let sent = "<L><Rule><A/></Rule><Rule><A/><ID>rule-1</ID></Rule><Rule><ID/></Rule></L>";
        let mut configuration = Element::parse(sent.as_bytes(), "L").unwrap();
        Lifecycle::name_rules(&mut configuration).unwrap();
        assert_eq!(
            configuration.to_xml(),
            "<L><Rule><ID>rule-2</ID><A></A></Rule><Rule><A></A><ID>rule-1</ID></Rule><Rule><ID>rule-3</ID></Rule></L>"
        );
    }

    #[test]
    fn a_rule_that_could_delete_more_than_was_meant_is_refused() {
        let day = "<Expiration><Days>1</Days></Expiration>";
        assert!(parse(&[&format!("<Filter/>{day}")]).is_ok());
        assert!(parse(&[&format!("<Prefix/>{day}")]).is_ok());
        for filter in [
            "",
            "<Filter>logs/</Filter>",
            "<Filter><prefix>a</prefix></Filter>",
            "<Filter><And/></Filter>",
            "<Filter/><Prefix>a</Prefix>",
            "<Filter><Prefix>a</Prefix><ObjectSizeLessThan>1</ObjectSizeLessThan></Filter>",
            "<Filter><ObjectSizeGreaterThan>1MB</ObjectSizeGreaterThan></Filter>",
            "<Prefix>a</Prefix><Prefix></Prefix>",
            "<Prefix><Key>a</Key></Prefix>",
        ] {
            assert!(parse(&[&format!("{filter}{day}")]).is_err(), "{filter}");
        }
        for expiration in [
            "",
            "<Days>0</Days>",
            "<Days>-1</Days>",
            "<Days>1e3</Days>",
            "<Date>2030-01-01T00:00:01Z</Date>",
            "<Days>1</Days><Date>2030-01-01T00:00:00Z</Date>",
        ] {
            let rule = format!("<Filter/><Expiration>{expiration}</Expiration>");
            assert!(parse(&[&rule]).is_err(), "{expiration}");
        }
    }
}
