//! The condition keys of policies, and their values in a request.

use std::borrow::Cow;
use std::net::IpAddr;

use gabion_client::versions::Retention;
use hyper::{HeaderMap, Uri};
use s3s::dto::CopySource;

use super::{Action, Question, Target};
use crate::http::headers::{header, parameter};

const DAY_MS: i64 = 86_400_000;

/// A property of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Variable {
    Prefix,
    Delimiter,
    MaxKeys,
    SecureTransport,
    SourceIp,
    RetentionDays,
    Time,
    Username,
    VersionId,
    /// A position in [`HEADERS`].
    Header(usize),
}

/// The operators that can test a variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Text,
    Number,
    /// The seconds since 1970.
    Date,
    Flag,
    Address,
}

/// The requests that carry a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Carrier {
    Any,
    /// Those that copy an object or a part.
    Copy,
    /// Those that describe a new object. Of a multipart upload, only the first request does.
    Description,
    /// Those that make an object visible. Of a multipart upload, only the last request does.
    Commit,
}

/// The condition keys that stand for a header.
#[rustfmt::skip]
const HEADERS: [(&str, &str, Carrier); 16] = [
    ("aws:referer", "referer", Carrier::Any),
    ("aws:useragent", "user-agent", Carrier::Any),
    ("s3:if-match", "if-match", Carrier::Commit),
    ("s3:if-none-match", "if-none-match", Carrier::Commit),
    ("s3:x-amz-acl", "x-amz-acl", Carrier::Description),
    ("s3:x-amz-copy-source", COPY_SOURCE, Carrier::Copy),
    ("s3:x-amz-grant-full-control", "x-amz-grant-full-control", Carrier::Description),
    ("s3:x-amz-grant-read", "x-amz-grant-read", Carrier::Description),
    ("s3:x-amz-grant-read-acp", "x-amz-grant-read-acp", Carrier::Description),
    ("s3:x-amz-grant-write", "x-amz-grant-write", Carrier::Description),
    ("s3:x-amz-grant-write-acp", "x-amz-grant-write-acp", Carrier::Description),
    ("s3:x-amz-metadata-directive", "x-amz-metadata-directive", Carrier::Description),
    ("s3:x-amz-server-side-encryption", "x-amz-server-side-encryption", Carrier::Description),
    ("s3:x-amz-server-side-encryption-aws-kms-key-id", "x-amz-server-side-encryption-aws-kms-key-id", Carrier::Description),
    ("s3:x-amz-storage-class", "x-amz-storage-class", Carrier::Description),
    ("s3:x-amz-website-redirect-location", "x-amz-website-redirect-location", Carrier::Description),
];
const COPY_SOURCE: &str = "x-amz-copy-source";

/// The value of a variable in one request.
#[derive(Debug)]
pub(super) enum Value<'a> {
    Absent,
    /// Another request or a later check sees it. The policy gives the most favourable answer.
    Unknown,
    /// A proxy hides it. The policy gives the least favourable answer.
    Hidden,
    Text(Cow<'a, str>),
    Number(i64),
    Flag(bool),
    Address(IpAddr),
}

/// The retention that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionDays {
    Absent,
    /// It is in the body. The policy gives the most favourable answer, and must be asked again once the body has arrived.
    NotYetKnown,
    /// The time at which it ends.
    Until(i64),
}

impl RetentionDays {
    pub(crate) fn of(retention: Option<Retention>) -> Self {
        retention.map_or(Self::Absent, |retention| Self::Until(retention.until_ms))
    }
}

/// What conditions can see of the head of a request.
#[derive(Debug, Default)]
pub(crate) struct Head {
    /// S3's name for the operation.
    pub(super) operation: &'static str,
    /// Those of [`HEADERS`] that it has.
    headers: Vec<(usize, String)>,
    /// The source of a copy, as the client has spelled it.
    copy_source: Option<String>,
    /// Whether it is a listing of keys without that parameter.
    lacks_prefix: bool,
    max_keys: Option<i64>,
    /// Whether it is a request of a multipart upload other than the first.
    continues_upload: bool,
    /// Whether it is a request of a multipart upload other than the last.
    leaves_upload_open: bool,
}

impl Head {
    /// Returns the head of a request for the `operation` that S3 calls by this name.
    pub(crate) fn of(operation: &'static str, uri: &Uri, headers: &HeaderMap) -> Self {
        let read = |(position, (_, name, _)): (usize, &(&str, &str, Carrier))| {
            let text = header(headers, name).filter(|text| !text.is_empty())?;
            // Another spelling of the source must not get around a denial.
            let text = match (*name == COPY_SOURCE).then(|| CopySource::parse(text)) {
                Some(Ok(CopySource::Bucket { bucket, key, .. })) => format!("{bucket}/{key}"),
                _ => text.trim_ascii().to_owned(),
            };
            Some((position, text))
        };
        let is_part = operation.starts_with("UploadPart");
        Self {
            operation,
            copy_source: header(headers, COPY_SOURCE).map(str::to_owned),
            lacks_prefix: operation.starts_with("List")
                && operation != "ListBuckets"
                && parameter(uri, "prefix").is_none(),
            headers: HEADERS.iter().enumerate().filter_map(read).collect(),
            max_keys: parameter(uri, "max-keys").and_then(|text| text.parse().ok()),
            continues_upload: is_part || operation == "CompleteMultipartUpload",
            leaves_upload_open: is_part || operation == "CreateMultipartUpload",
        }
    }

    fn header(&self, position: usize, action: Action) -> Value<'_> {
        let is_elsewhere = match HEADERS[position].2 {
            Carrier::Any | Carrier::Copy => false,
            Carrier::Description => self.continues_upload,
            Carrier::Commit => self.leaves_upload_open,
        };
        match self.headers.iter().find(|(found, _)| *found == position) {
            _ if is_elsewhere && action == Action::PutObject => Value::Unknown,
            Some((_, text)) => Value::Text(text.into()),
            None => Value::Absent,
        }
    }
}

impl Variable {
    /// Returns the variable with this `name`, in any letter case, and the types as which it can be tested.
    pub(super) fn named(name: &str) -> Option<(Self, &'static [Type])> {
        let name = name.to_ascii_lowercase();
        Some(match name.as_str() {
            "aws:currenttime" => (Self::Time, &[Type::Date]),
            "aws:epochtime" => (Self::Time, &[Type::Date, Type::Number]),
            "aws:securetransport" => (Self::SecureTransport, &[Type::Flag]),
            "aws:sourceip" => (Self::SourceIp, &[Type::Address]),
            "aws:userid" | "aws:username" => (Self::Username, &[Type::Text]),
            "s3:delimiter" => (Self::Delimiter, &[Type::Text]),
            "s3:max-keys" => (Self::MaxKeys, &[Type::Number]),
            "s3:object-lock-remaining-retention-days" => (Self::RetentionDays, &[Type::Number]),
            "s3:prefix" => (Self::Prefix, &[Type::Text]),
            "s3:versionid" => (Self::VersionId, &[Type::Text]),
            _ => (
                Self::Header(HEADERS.iter().position(|(key, ..)| *key == name)?),
                &[Type::Text],
            ),
        })
    }

    /// Returns which requests of a multipart upload have the variable, unless all do.
    pub(super) fn carrier(self) -> Option<Carrier> {
        match self {
            Self::Header(position) => Some(HEADERS[position].2).filter(|carrier| *carrier != Carrier::Any),
            _ => None,
        }
    }

    /// Returns the value that MinIO would see. It looks at each request of a multipart upload by itself.
    pub(super) fn value_in_minio<'a>(self, question: &Question<'a>) -> Value<'a> {
        let head = question.head;
        let (value, is_always_set) = match self {
            Self::Prefix if head.lacks_prefix => (Value::Absent, false),
            Self::Header(position) => {
                let (_, name, carrier) = HEADERS[position];
                let found = head.headers.iter().find(|(found, _)| *found == position);
                let text = if name == COPY_SOURCE {
                    head.copy_source.as_ref()
                } else {
                    found.map(|(_, text)| text)
                };
                (
                    text.map_or(Value::Absent, |text| Value::Text(text.into())),
                    carrier == Carrier::Any,
                )
            }
            _ => (self.value(question), matches!(self, Self::Username | Self::VersionId)),
        };
        match value {
            Value::Absent if is_always_set => Value::Text("".into()),
            value => value,
        }
    }

    pub(super) fn value<'a>(self, question: &Question<'a>) -> Value<'a> {
        let text = |text: Option<&'a str>| text.map_or(Value::Absent, |text| Value::Text(text.into()));
        match (self, question.target) {
            (Self::Prefix, Target::Listing { prefix, .. }) => text(Some(prefix)),
            (Self::Delimiter, Target::Listing { delimiter, .. }) => text(delimiter),
            (Self::MaxKeys, Target::Listing { .. }) => question.head.max_keys.map_or(Value::Absent, Value::Number),
            (Self::Prefix | Self::Delimiter | Self::MaxKeys, _) => Value::Absent,
            (Self::SecureTransport, _) => Value::Flag(question.client.is_secure),
            (Self::SourceIp, _) if question.client.hides_client => Value::Hidden,
            (Self::SourceIp, _) => Value::Address(question.client.address),
            (Self::RetentionDays, _) => match question.retention {
                RetentionDays::Absent => Value::Absent,
                RetentionDays::NotYetKnown => Value::Unknown,
                // As in MinIO, a part of a day counts as a whole one.
                RetentionDays::Until(ms) => Value::Number((ms - question.now_ms + DAY_MS - 1).div_euclid(DAY_MS)),
            },
            (Self::Time, _) => Value::Number(question.now_ms.div_euclid(1000)),
            (Self::Username, _) => text(question.signer),
            (Self::VersionId, _) => question
                .version
                .map_or(Value::Absent, |version| Value::Text(version.to_string().into())),
            (Self::Header(position), _) => question.head.header(position, question.action),
        }
    }
}
