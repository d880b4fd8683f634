//! `gabion head`: shows the beginning of files, and reads little more than that.

use gabion_client::terminal::{Failure, Tally, text};
use gabion_protocol::FsPath;
use tokio::io::AsyncWriteExt as _;

use crate::args::Head;
use crate::context::Context;
use crate::each::{each, finish};
use crate::namespace::glob;

/// Bytes read at a time until the last line is found.
const PIECE_BYTES: u64 = 64 << 10;

pub(crate) async fn run(context: &Context, head: Head) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let paths = glob::expand(context, &head.paths, &mut tally).await;
    let mut gap = "";
    each(&paths, &mut tally, async |path| {
        let title = format!("{gap}==> {} <==\n", text::printable(path.as_str()));
        gap = "\n";
        let title = (paths.len() > 1).then_some(title);
        context.until_stopped(show(context, &head, path, title)).await
    })
    .await;
    finish(tally, "file", "shown")
}

async fn show(context: &Context, head: &Head, path: &FsPath, title: Option<String>) -> Result<(), Failure> {
    let reader = context.client.open(path).await?;
    let mut stdout = tokio::io::stdout();
    if let Some(title) = title {
        stdout.write_all(title.as_bytes()).await.map_err(Failure::stdout)?;
    }
    let mut lines = head.lines;
    let most = head.bytes.map_or(u64::MAX, |bytes| bytes.0);
    let end = reader.entry().length.min(most);
    let mut at = 0;
    while at < end && lines > 0 {
        let bytes = reader.read_at(at, PIECE_BYTES.min(end - at)).await?;
        at += bytes.len() as u64;
        let shown = match head.bytes {
            Some(_) => &bytes[..],
            None => first_lines(&bytes, &mut lines),
        };
        stdout.write_all(shown).await.map_err(Failure::stdout)?;
    }
    stdout.flush().await.map_err(Failure::stdout)
}

/// Returns the first `lines` lines of `bytes`, and subtracts the complete ones from `lines`.
pub(super) fn first_lines<'a>(bytes: &'a [u8], lines: &mut u64) -> &'a [u8] {
    let mut length = 0;
    while *lines > 0 && length < bytes.len() {
        *lines -= u64::from(bytes[length] == b'\n');
        length += 1;
    }
    &bytes[..length]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_counted_over_pieces() {
        let mut lines = 3;
        assert_eq!(first_lines(b"a\nbb", &mut lines), b"a\nbb");
        assert_eq!(first_lines(b"\n\nc", &mut lines), b"\n\n");
        assert_eq!(lines, 0);
        let mut lines = 2;
        assert_eq!(first_lines(b"no end", &mut lines), b"no end");
    }
}
