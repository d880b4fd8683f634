//! The retention and the legal hold of a version, as headers and documents spell them. The masters enforce both.

use gabion_client::versions::{RETENTION_MAX, Retention, RetentionMode, VersionChange};
use gabion_client::{AttributeChange, Metadata};
use hyper::HeaderMap;
use s3s::{S3Result, s3_error};

use crate::http::headers::header;
use crate::objects::attributes::{self, UPLOAD_PREFIX};
use crate::objects::versions;

pub(crate) const MODE: &str = "x-amz-object-lock-mode";
pub(crate) const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub(crate) const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";

/// What protects a version from deletion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) retention: Option<Retention>,
    pub(crate) has_legal_hold: bool,
}

impl Lock {
    /// Returns the lock of `found`.
    pub(crate) fn of(found: &Metadata) -> Self {
        let version = versions::info(found);
        Self {
            retention: version.retention,
            has_legal_hold: version.has_legal_hold,
        }
    }

    /// Returns the lock that a write asks for at `now_ms`. Fails with `InvalidArgument`.
    pub(crate) fn of_headers(headers: &HeaderMap, now_ms: i64) -> S3Result<Self> {
        let lock = Self::of_response(headers)?;
        let allowed = now_ms + 1..=now_ms.saturating_add_unsigned(RETENTION_MAX.ms());
        match lock
            .retention
            .is_none_or(|retention| allowed.contains(&retention.until_ms))
        {
            true => Ok(lock),
            false => Err(s3_error!(
                InvalidArgument,
                "{UNTIL} must be in the future, and within 100 years."
            )),
        }
    }

    /// Returns the lock that another store reports in `headers`. Its retention may have ended.
    pub(crate) fn of_response(headers: &HeaderMap) -> S3Result<Self> {
        Self::parse(|name| header(headers, name).filter(|text| !text.is_empty()))
    }

    /// Returns the lock with which a multipart `upload` was begun, without a retention that has ended by `now_ms`.
    pub(crate) fn of_upload(upload: &Metadata, now_ms: i64) -> S3Result<Self> {
        let mut lock = Self::parse(|name| attributes::text(upload, &format!("{UPLOAD_PREFIX}{name}")))?;
        lock.retention.take_if(|retention| retention.until_ms <= now_ms);
        Ok(lock)
    }

    fn parse<'a>(field: impl Fn(&'static str) -> Option<&'a str>) -> S3Result<Self> {
        let invalid = |why: &str| s3_error!(InvalidArgument, "The Object Lock headers are not valid: {why}.");
        Ok(Self {
            retention: parse_retention(field(MODE), field(UNTIL)).map_err(invalid)?,
            has_legal_hold: field(LEGAL_HOLD).map_or(Ok(false), parse_legal_hold).map_err(invalid)?,
        })
    }

    /// Adds the protections of `other` that this lock lacks.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            retention: self.retention.or(other.retention),
            has_legal_hold: self.has_legal_hold || other.has_legal_hold,
        }
    }

    /// Returns the names and values of the headers for this lock.
    pub(crate) fn fields(self) -> Vec<(&'static str, String)> {
        let mut fields = Vec::from_iter(self.has_legal_hold.then(|| (LEGAL_HOLD, "ON".to_owned())));
        if let Some(Retention { mode, until_ms }) = self.retention {
            fields.extend([
                (MODE, mode_name(mode).to_owned()),
                (UNTIL, attributes::exact_xml_time(until_ms)),
            ]);
        }
        fields
    }

    /// Returns the attributes that [`Self::of_upload`] reads.
    pub(crate) fn upload_attributes(self) -> impl Iterator<Item = AttributeChange> {
        let fields = self.fields().into_iter();
        fields.map(|(name, value)| attributes::set(format!("{UPLOAD_PREFIX}{name}"), value))
    }

    /// Returns the changes that lock a new version. They belong to the step that gives the file its key.
    pub(crate) fn changes(self) -> impl Iterator<Item = AttributeChange> {
        let retention = self.retention.map(|_| VersionChange::Retention {
            retention: self.retention,
            bypass_governance: false,
        });
        let legal_hold = self.has_legal_hold.then_some(VersionChange::LegalHold(true));
        retention.into_iter().chain(legal_hold).map(AttributeChange::from)
    }
}

pub(crate) fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

pub(crate) fn parse_mode(text: &str) -> Result<RetentionMode, &'static str> {
    let mut modes = [RetentionMode::Governance, RetentionMode::Compliance].into_iter();
    let found = modes.find(|mode| mode_name(*mode) == text.trim_ascii());
    found.ok_or("the mode must be GOVERNANCE or COMPLIANCE")
}

pub(crate) fn parse_retention(mode: Option<&str>, until: Option<&str>) -> Result<Option<Retention>, &'static str> {
    match (mode, until.map(|text| text.trim_ascii().parse::<jiff::Timestamp>())) {
        (None, None) => Ok(None),
        (Some(mode), Some(Ok(until))) => Ok(Some(Retention {
            mode: parse_mode(mode)?,
            until_ms: until.as_millisecond(),
        })),
        (_, Some(Err(_))) => Err("the date must have the form 2030-01-31T12:00:00Z"),
        _ => Err("a retention needs both a mode and a date"),
    }
}

pub(crate) fn parse_legal_hold(text: &str) -> Result<bool, &'static str> {
    match text.trim_ascii() {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => Err("a legal hold must be ON or OFF"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let sent = [
            (MODE, "COMPLIANCE"),
            (UNTIL, "1970-01-02T01:00:00.5+01:00"),
            (LEGAL_HOLD, "ON"),
        ];
        let lock = Lock::of_headers(&crate::http::headers::of(&sent), 0).unwrap();
        let golden = [
            attributes::set("s3.upload.x-amz-object-lock-legal-hold", "ON"),
            attributes::set("s3.upload.x-amz-object-lock-mode", "COMPLIANCE"),
            attributes::set(
                "s3.upload.x-amz-object-lock-retain-until-date",
                "1970-01-02T00:00:00.500Z",
            ),
        ];
        assert_eq!(Vec::from_iter(lock.upload_attributes()), golden);
    }
}
