//! Shows the events of a procedure on standard error.

use std::collections::HashMap;

use gabion_protocol::output::note;
use parking_lot::Mutex;

use super::progress::{FileProgress, Progress};
use super::text::printable;
use crate::procedures::{Control, Event};

/// The bars of the current phase.
#[derive(Default)]
struct Bars {
    phase: Option<Progress>,
    files: HashMap<u64, FileProgress>,
}

impl Bars {
    fn update(&mut self, event: Event<'_>) {
        match event {
            Event::PhaseStarted { files, bytes } => self.phase = Some(Progress::new(false, files, bytes)),
            Event::PhaseEnded => drop(self.phase.take().map(|phase| phase.finish())),
            Event::FileStarted { id, name, bytes } => {
                self.files
                    .extend(self.phase.iter().map(|phase| (id, phase.file(name, bytes))));
            }
            Event::FileAdvanced { id, bytes } => self.files.get(&id).into_iter().for_each(|bar| bar.advance(bytes)),
            Event::FileEnded { id } => drop(self.files.remove(&id)),
            Event::Note(_) | Event::Warning(_) => {}
        }
    }
}

/// Returns a control that is cancelled together with `control` and prints warnings. Unless it is `quiet`, it also prints
/// notes, and draws progress bars if `with_bars` is set and standard error is a terminal.
#[must_use]
pub fn show_events(control: &Control, quiet: bool, with_bars: bool) -> Control {
    let bars = (with_bars && !quiet && rustix::termios::isatty(std::io::stderr())).then(Mutex::<Bars>::default);
    control.on_event(move |event| match (event, &bars) {
        (Event::Warning(text), _) => note(format_args!("warning: {text}")),
        (Event::Note(text), _) if !quiet => note(printable(text)),
        (_, Some(bars)) => bars.lock().update(event),
        (_, None) => {}
    })
}
