//! Reads the body of a form: first its fields, which are held in memory, and then its file, which is passed on.

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyper::HeaderMap;
use s3s::{S3Result, s3_error};

use super::fields::Form;
use super::framing::{self, FIELDS_BYTES_MAX, FileScanner};
use crate::http::request::RequestBody;

/// The rest of a body, from the first byte of the file on.
pub(crate) struct Rest {
    /// The bytes that were read together with the fields.
    ahead: Option<Bytes>,
    body: stream::Fuse<RequestBody>,
    scanner: FileScanner,
    file_bytes: u64,
}

/// Reads the fields of the form in `body`. Fails if they are malformed or too long. This also buffers the first
/// piece of the file, so the request must have its share of the memory already.
pub(crate) async fn read_fields(headers: &HeaderMap, body: RequestBody) -> S3Result<(Form, Rest)> {
    let (delimiter, mut body, mut start) = (framing::delimiter(headers)?, body.fuse(), Vec::new());
    while start.len() <= FIELDS_BYTES_MAX
        && let Some(piece) = body.try_next().await?
    {
        start.extend_from_slice(&piece);
    }
    let (form, offset) = framing::parse(&start, &delimiter)?;
    let rest = Rest {
        ahead: Some(Bytes::from(start).slice(offset..)),
        body,
        scanner: FileScanner::new(delimiter),
        file_bytes: 0,
    };
    Ok((form, rest))
}

/// Returns the content of the file. It ends with an error unless it is complete and has one of the `lengths`, so that no
/// object appears.
pub(crate) fn file(rest: Rest, lengths: RangeInclusive<u64>) -> RequestBody {
    let pieces = stream::try_unfold((rest, lengths), |(mut rest, lengths)| async move {
        Ok(rest.next(&lengths).await?.map(|bytes| (bytes, (rest, lengths))))
    });
    pieces.fuse().boxed()
}

impl Rest {
    async fn next(&mut self, lengths: &RangeInclusive<u64>) -> S3Result<Option<Bytes>> {
        let piece = match self.ahead.take() {
            Some(ahead) => Some(ahead),
            None => self.body.try_next().await?,
        };
        let content = match piece {
            Some(piece) => Some(self.scanner.push(&piece)?),
            None => self.scanner.finish().map(|()| None)?,
        };
        self.file_bytes += content.as_ref().map_or(0, Bytes::len) as u64;
        let (min, max) = (*lengths.start(), *lengths.end());
        match content {
            _ if self.file_bytes > max => Err(s3_error!(
                EntityTooLarge,
                "The file is larger than the {max} bytes that the form's policy allows."
            )),
            None if self.file_bytes < min => Err(s3_error!(
                EntityTooSmall,
                "The file is smaller than the {min} bytes that the form's policy requires."
            )),
            content => Ok(content),
        }
    }
}
