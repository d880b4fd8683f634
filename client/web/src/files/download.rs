//! Sends a file, or a range of it.

use std::io;
use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use gabion_client::{AttributeFilter, FileReader, FsPath, Ino, Metadata};
use gabion_protocol::messages::master::FileVersion;
use hyper::StatusCode;

use super::{Files, Found, Source, filter, is_regular};
use crate::http::request::Request;
use crate::http::response::{self, Response};
use crate::problem::{Problem, Result};

/// Returns the type of a file that a page can show. None of these can contain a script, which is why SVG is missing.
pub(crate) fn media_type(name: &str) -> Option<&'static str> {
    Some(match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
        "avif" => "image/avif",
        "bmp" => "image/bmp",
        "gif" => "image/gif",
        "jpeg" | "jpg" => "image/jpeg",
        "png" => "image/png",
        "webp" => "image/webp",
        "m4v" | "mov" | "mp4" => "video/mp4",
        "mkv" | "webm" => "video/webm",
        "ogv" => "video/ogg",
        "flac" => "audio/flac",
        "m4a" => "audio/mp4",
        "mp3" => "audio/mpeg",
        "oga" | "ogg" | "opus" => "audio/ogg",
        "wav" => "audio/wav",
        _ => return None,
    })
}

pub(crate) fn is_pdf(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("pdf"))
}

/// Returns the bytes of a file of `length` that a `Range` header selects. `None` means all, as for several ranges.
fn range(header: &str, length: u64) -> Option<Range<u64>> {
    let (first, last) = header.trim().strip_prefix("bytes=")?.split_once('-')?;
    Some(match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if first <= last => first..length.min(last.saturating_add(1)),
        (Ok(first), Err(_)) if last.is_empty() => first..length,
        (Err(_), Ok(count)) if first.is_empty() => length.saturating_sub(count)..length,
        _ => return None,
    })
}

impl Files {
    /// Opens a state of the file at `found`, if the person may read it.
    pub(crate) async fn open(&self, found: &Found, source: Source) -> Result<(FileReader, Metadata)> {
        let (reader, opened) = match source {
            Source::Present => {
                let (base, rest) = found.handle()?;
                Box::pin(self.at(base).open(&rest, filter())).await?
            }
            Source::Version(id) => Box::pin(self.at(Ino::ROOT).open_version(&found.path, id, filter())).await?,
            Source::Trash(_) | Source::Removed(_) | Source::LastRemoval => {
                let ino = self.earlier(found, source).await?.entry.ino;
                Box::pin(self.at(ino).open(&FsPath::root(), filter())).await?
            }
        };
        self.require_state(found, source, &opened)?;
        match is_regular(&opened) {
            true => Ok((reader, opened)),
            false => Err(Problem::invalid(format!(
                "{} is a special file, and has no content.",
                found.path
            ))),
        }
    }

    pub(crate) async fn download(&self, request: &Request, found: &Found, source: Source) -> Result<Response> {
        let (reader, opened) = self.open(found, source).await?;
        let mut response = self.send(request, found, reader, &opened, None);
        if let Some(name) = found
            .path
            .name()
            .filter(|name| is_pdf(name) && request.text("view").is_some())
        {
            response::show_as_pdf(&mut response, name);
        }
        Ok(response)
    }

    /// Sends the file of a link, unless its content has changed since it was `found`.
    pub(crate) async fn download_shared(&self, request: &Request, found: &Found) -> Result<Option<Response>> {
        let (reader, opened) = self.open(found, Source::Present).await?;
        let shared = found.entry()?.version();
        Ok((opened.version() == shared).then(|| self.send(request, found, reader, &opened, Some(shared))))
    }

    /// Fails unless a file still has this `version`. A reader follows an overwrite, and may notice it only at the end.
    async fn require_version(&self, version: FileVersion) -> io::Result<()> {
        let now = self
            .at(version.ino)
            .stat(&FsPath::root(), AttributeFilter::None)
            .await?;
        match now.version() == version {
            true => Ok(()),
            false => Err(io::Error::other("the file has changed since it was shared")),
        }
    }

    /// Sends the file that was `opened`. If `only` names a version, the transfer breaks off before any byte of another one.
    fn send(
        &self,
        request: &Request,
        found: &Found,
        reader: FileReader,
        opened: &Metadata,
        only: Option<FileVersion>,
    ) -> Response {
        let (name, length) = (found.path.name().unwrap_or_default(), opened.entry.length);
        let etag = format!("\"{}-{length}\"", opened.version());
        let is_same = request.header("if-range").is_none_or(|known| known == etag);
        let part = request
            .header("range")
            .filter(|_| is_same)
            .and_then(|header| range(header, length));
        if part.as_ref().is_some_and(Range::is_empty) {
            let mut response = response::bytes(StatusCode::RANGE_NOT_SATISFIABLE, "text/plain", "");
            response::add(&mut response, "content-range", format!("bytes */{length}"));
            return response;
        }
        let (Range { start, end }, files) = (part.clone().unwrap_or(0..length), self.clone());
        let body = stream::once(async move {
            let turn = files.transfers.begin(end - start).await;
            let bytes = if end - start == length {
                reader.stream()
            } else {
                reader.stream_range(start, end - start)
            };
            bytes.into_bytes_stream().then(move |bytes| {
                let (_turn, files) = (&turn, files.clone());
                Box::pin(async move {
                    if let Some(version) = only {
                        files.require_version(version).await?;
                    }
                    bytes.map_err(io::Error::from)
                })
            })
        });
        let mut response = response::attachment(
            name,
            media_type(name).unwrap_or("application/octet-stream"),
            body.flatten(),
        );
        response::add(&mut response, "content-length", (end - start).to_string());
        response::add(&mut response, "accept-ranges", "bytes");
        response::add(&mut response, "etag", etag);
        if part.is_some() {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            response::add(
                &mut response,
                "content-range",
                format!("bytes {start}-{}/{length}", end - 1),
            );
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_never_leaves_the_file() {
        for (header, expected) in [
            ("2-3", 2..4),
            ("2-", 2..10),
            ("-3", 7..10),
            ("-30", 0..10),
            ("0-18446744073709551615", 0..10),
        ] {
            assert_eq!(range(&format!("bytes={header}"), 10), Some(expected));
        }
        assert!(range("bytes=10-", 10).unwrap().is_empty() && range("bytes=-0", 10).unwrap().is_empty());
        for whole in ["bytes=3-2", "bytes=0-1,4-5", "bytes=-", "lines=1-2"] {
            assert_eq!(range(whole, 10), None, "{whole}");
        }
    }
}
