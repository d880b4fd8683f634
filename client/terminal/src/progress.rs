//! Progress bars on standard error: only on a terminal, and only for what takes longer than a second.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::text;

/// A command that takes less time shows no bar.
const PATIENCE: Duration = Duration::from_secs(1);
/// Redraws per second: smooth to the eye, nothing to the CPU.
const REDRAWS_PER_SECOND: u8 = 8;

/// The progress of one command: a bar for its total, and one for each file in progress.
#[derive(Debug, Clone)]
pub struct Progress {
    bars: MultiProgress,
    total: ProgressBar,
    began: Instant,
    showing: Option<Arc<tokio::task::AbortHandle>>,
}

impl Progress {
    /// Creates the progress of `files` files with `bytes` bytes in all, 0 if that is not known. Nothing is shown if
    /// `quiet`, or if standard error is not a terminal.
    #[must_use]
    pub fn new(quiet: bool, files: u64, bytes: u64) -> Self {
        let bars = MultiProgress::with_draw_target(ProgressDrawTarget::hidden());
        let total = bars.add(bar(bytes, true).with_prefix(text::count(files, "file")));
        let showing =
            (!quiet && rustix::termios::isatty(std::io::stderr())).then(|| show_later(bars.clone(), total.clone()));
        Self {
            bars,
            total,
            began: Instant::now(),
            showing,
        }
    }

    /// Adds a bar for one file. It disappears when it is dropped.
    #[must_use]
    pub fn file(&self, name: &str, bytes: u64) -> FileProgress {
        let bar = bar(bytes, false).with_prefix(clip(&text::printable(name)));
        FileProgress {
            bar: self.bars.insert_before(&self.total, bar),
            total: self.total.clone(),
            bars: self.bars.clone(),
            done: AtomicU64::new(0),
        }
    }

    /// Removes the bars and returns how long the command has taken.
    pub fn finish(&self) -> Duration {
        if let Some(showing) = &self.showing {
            showing.abort();
        }
        self.total.finish_and_clear();
        self.began.elapsed()
    }
}

fn show_later(bars: MultiProgress, total: ProgressBar) -> Arc<tokio::task::AbortHandle> {
    let task = tokio::spawn(async move {
        tokio::time::sleep(PATIENCE).await;
        bars.set_draw_target(ProgressDrawTarget::stderr_with_hz(REDRAWS_PER_SECOND));
        total.enable_steady_tick(PATIENCE / 4);
    });
    Arc::new(task.abort_handle())
}

/// Returns a bar for `bytes`, which are 0 if they are not known.
fn bar(bytes: u64, total: bool) -> ProgressBar {
    let bar = match bytes {
        0 => ProgressBar::no_length(),
        _ => ProgressBar::new(bytes),
    };
    bar.with_style(style(bytes, total))
}

fn style(bytes: u64, total: bool) -> ProgressStyle {
    ProgressStyle::with_template(template(bytes, total))
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("━╸ ")
}

/// Returns the template of a bar. Only the total shows the time left: that of a single file says little while others
/// are in progress.
fn template(bytes: u64, total: bool) -> &'static str {
    // Fits a terminal of 80 columns.
    match (bytes, total) {
        (0, _) => "{prefix:24!} {binary_bytes:>11} {binary_bytes_per_sec:>13} {elapsed:>9}",
        (_, true) => {
            "{prefix:24!} {wide_bar} {percent:>3}% {binary_bytes:>11} {binary_bytes_per_sec:>13} {eta:>4} left"
        }
        (_, false) => "{prefix:24!} {wide_bar} {percent:>3}% {binary_bytes:>11} {binary_bytes_per_sec:>13}          ",
    }
}

/// Shortens a name from its beginning: its end says more.
fn clip(name: &str) -> String {
    const WIDTH: usize = 24;
    let length = name.chars().count();
    if length <= WIDTH {
        return name.to_owned();
    }
    let tail: String = name.chars().skip(length - (WIDTH - 1)).collect();
    format!("…{tail}")
}

/// Progress of one file of the command.
#[derive(Debug)]
pub struct FileProgress {
    bar: ProgressBar,
    total: ProgressBar,
    /// The bars among which it is shown.
    bars: MultiProgress,
    done: AtomicU64,
}

impl FileProgress {
    /// Adds `bytes` to the bytes done.
    pub fn advance(&self, bytes: u64) {
        self.done.fetch_add(bytes, Ordering::Relaxed);
        self.bar.inc(bytes);
        self.total.inc(bytes);
    }

    /// Sets the number of bytes done. It never decreases: bytes that are sent again were counted already.
    pub fn reach(&self, bytes: u64) {
        let before = self.done.fetch_max(bytes, Ordering::Relaxed);
        let more = bytes.saturating_sub(before);
        self.bar.inc(more);
        self.total.inc(more);
    }
}

impl Drop for FileProgress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
        // Finished bars are otherwise removed only when they are drawn, and each new one is inserted by a search of all.
        self.bars.remove(&self.bar);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_keep_their_end() {
        assert_eq!(clip("short"), "short");
        let clipped = clip(&format!("{}/end.bin", "x".repeat(100)));
        assert_eq!(clipped.chars().count(), 24);
        assert!(clipped.starts_with('…') && clipped.ends_with("/end.bin"));
    }

    #[test]
    fn bytes_count_once() {
        let progress = Progress::new(true, 2, 300);
        let (a, b) = (progress.file("a", 100), progress.file("b", 200));
        a.reach(60);
        a.reach(40);
        a.reach(100);
        b.advance(50);
        b.advance(150);
        assert_eq!(progress.total.position(), 300);
    }

    #[test]
    fn every_template_is_valid() {
        for (bytes, total) in [(0, true), (0, false), (1, true), (1, false)] {
            assert!(ProgressStyle::with_template(template(bytes, total)).is_ok());
        }
    }
}
