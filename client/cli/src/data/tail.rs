//! `gabion tail`: shows the end of a file, and what is appended to it.
//!
//! To find new bytes, the masters are asked for the file's entry: often while the file grows, and less often while it
//! does not. Only bytes that are in the file by then are read, so that what is shown is always a prefix of what the
//! file will hold.

use std::str::FromStr;
use std::time::Duration;

use gabion_client::FileReader;
use gabion_client::terminal::Failure;
use gabion_protocol::ErrorCode;
use gabion_protocol::ids::Ino;
use gabion_protocol::output::note;
use tokio::io::AsyncWriteExt as _;

use super::head::first_lines;
use crate::args::Tail;
use crate::context::Context;

/// Time between two queries while the file grows.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Time between two queries while nothing happens: a person does not notice a shorter one.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Bytes that are read at a time while the beginning of the last lines is searched.
const LOOK_BYTES: u64 = 64 << 10;

/// Where the output starts, in lines or bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start<T> {
    /// So many before the end.
    Last(T),
    /// At this one, counted from 1. It is written with a plus sign, as for the system's `tail`.
    At(T),
}

impl<T: FromStr> FromStr for Start<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        match text.trim_start().strip_prefix('+') {
            Some(amount) => amount.parse().map(Self::At),
            None => text.parse().map(Self::Last),
        }
    }
}

pub(crate) async fn run(context: &Context, tail: Tail) -> Result<(), Failure> {
    context.until_stopped(show(context, &tail)).await
}

async fn show(context: &Context, tail: &Tail) -> Result<(), Failure> {
    let follows = tail.follow || tail.follow_name;
    let reader = loop {
        match context.client.open(&tail.path).await {
            Ok(reader) => break reader,
            Err(error) if tail.follow_name && error.code() == ErrorCode::NotFound => {
                tokio::time::sleep(PAUSE_MAX).await;
            }
            Err(error) => return Err(error.into()),
        }
    };
    let length = reader.entry().length;
    let from = match (tail.bytes, tail.lines) {
        (Some(Start::Last(bytes)), _) => length.saturating_sub(bytes.0),
        (Some(Start::At(byte)), _) => byte.0.saturating_sub(1).min(length),
        (None, Start::Last(lines)) => last_lines(&reader, lines).await?,
        (None, Start::At(line)) => after_lines(&reader, line.saturating_sub(1)).await?,
    };
    write_out(&reader, from).await?;
    if !follows {
        return Ok(());
    }
    let place = Place {
        ino: reader.entry().ino,
        at: length,
    };
    follow(context, tail, place).await
}

/// How far a file was shown.
#[derive(Debug, Clone, Copy)]
struct Place {
    ino: Ino,
    at: u64,
}

/// Shows new bytes for ever.
async fn follow(context: &Context, tail: &Tail, mut place: Place) -> Result<(), Failure> {
    let path = &tail.path;
    let mut pause = PAUSE_MIN;
    let mut is_missing = false;
    loop {
        tokio::time::sleep(pause).await;
        let entry = match context.client.resolve(path).await {
            Ok((_, entry)) => entry,
            Err(error) if tail.follow_name && error.code() == ErrorCode::NotFound => {
                if !std::mem::replace(&mut is_missing, true) {
                    note(format_args!(
                        "gabion tail: {path} has been removed; waiting for it to reappear"
                    ));
                }
                pause = PAUSE_MAX;
                continue;
            }
            // A user who follows a file for days wants this to survive an outage.
            Err(error) if error.exit_code() == 5 => {
                note(format_args!("gabion tail: {}", error.report()));
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        is_missing = false;
        if (entry.ino, entry.length) == (place.ino, place.at) {
            pause = (pause * 2).min(PAUSE_MAX);
            continue;
        }
        pause = PAUSE_MIN;
        catch_up(context, tail, &mut place).await?;
    }
}

/// Shows the bytes that are new. If the file was removed or has changed meanwhile, the next query finds that out.
async fn catch_up(context: &Context, tail: &Tail, place: &mut Place) -> Result<(), Failure> {
    let path = &tail.path;
    let reader = match context.client.open(path).await {
        Ok(reader) => reader,
        Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::Conflict) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let entry = reader.entry();
    if entry.ino != place.ino {
        note(format_args!("gabion tail: {path} was replaced; following the new file"));
        *place = Place { ino: entry.ino, at: 0 };
    }
    if entry.length < place.at {
        note(format_args!("gabion tail: {path} was truncated"));
        place.at = 0;
    }
    write_out(&reader, place.at).await?;
    place.at = entry.length;
    Ok(())
}

/// Writes the file from the offset `from` on to standard output.
async fn write_out(reader: &FileReader, from: u64) -> Result<(), Failure> {
    let mut stdout = tokio::io::stdout();
    let mut stream = reader.stream_range(from, reader.entry().length - from);
    while let Some(bytes) = stream.next().await? {
        stdout.write_all(&bytes).await.map_err(Failure::stdout)?;
    }
    stdout.flush().await.map_err(Failure::stdout)
}

/// Returns the offset that follows the first `lines` lines of a file, or its length if it has fewer.
async fn after_lines(reader: &FileReader, mut lines: u64) -> Result<u64, Failure> {
    let (mut stream, mut offset) = (reader.stream(), 0);
    while lines > 0
        && let Some(bytes) = stream.next().await?
    {
        offset += first_lines(&bytes, &mut lines).len() as u64;
    }
    Ok(offset)
}

/// Returns the offset at which the last `lines` lines of a file begin. The last line need not end with a newline.
async fn last_lines(reader: &FileReader, lines: u64) -> Result<u64, Failure> {
    let length = reader.entry().length;
    if lines == 0 {
        return Ok(length);
    }
    let mut end = length;
    let mut left = lines;
    while end > 0 {
        let begin = end.saturating_sub(LOOK_BYTES);
        let bytes = reader.read_at(begin, end - begin).await?;
        if let Some(at) = line_begin(&bytes, end == length, &mut left) {
            return Ok(begin + at as u64);
        }
        end = begin;
    }
    Ok(0)
}

/// Returns the position in `bytes` of the line that is `left` lines before their end, if it begins there. If not,
/// `left` is reduced by the lines passed.
fn line_begin(bytes: &[u8], is_last: bool, left: &mut u64) -> Option<usize> {
    for (at, _) in bytes.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
        // The newline at the end of the file does not begin another line.
        if is_last && at + 1 == bytes.len() {
            continue;
        }
        *left -= 1;
        if *left == 0 {
            return Some(at + 1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plus_sign_counts_from_the_beginning() {
        assert_eq!(["2", "+2"].map(str::parse), [Ok(Start::Last(2_u64)), Ok(Start::At(2))]);
        for piece in [1, 2, 3, 100] {
            for (mut lines, offset) in [(0, 0), (1, 2), (2, 3), (3, 6), (4, 9), (5, 9)] {
                let pieces = b"a\n\nbb\nccc".chunks(piece);
                assert_eq!(
                    pieces.map(|bytes| first_lines(bytes, &mut lines).len()).sum::<usize>(),
                    offset
                );
            }
        }
    }

    #[test]
    fn lines_are_counted_from_the_end_over_any_number_of_pieces() {
        let begin = |text: &str, lines, piece| {
            let (bytes, mut end, mut left) = (text.as_bytes(), text.len(), lines);
            while end > 0 {
                let begin = usize::saturating_sub(end, piece);
                if let Some(at) = line_begin(&bytes[begin..end], end == bytes.len(), &mut left) {
                    return begin + at;
                }
                end = begin;
            }
            0
        };
        for piece in [1, 2, 3, 100] {
            assert_eq!(begin("a\nbb\nccc\n", 1, piece), 5);
            assert_eq!(begin("a\nbb\nccc\n", 2, piece), 2);
            assert_eq!(begin("a\nbb\nccc\n", 3, piece), 0);
            assert_eq!(begin("a\nbb\nccc", 1, piece), 5, "a last line need not end");
            assert_eq!(begin("a\n\n\n", 2, piece), 2, "empty lines count");
            assert_eq!(begin("no end", 9, piece), 0);
        }
    }
}
