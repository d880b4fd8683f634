//! `gabion top MOUNT_POINT`: where the time of a mount's programs goes.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use gabion_client::TimeSplit;
use gabion_client::procedures::Control;
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure};
use gabion_protocol::text::printable;

use super::Screen;
use crate::args::top::Top as Arguments;
use crate::print::object;

fn table(split: &TimeSplit) -> String {
    let mut parts = vec![
        ("programs (not waiting)", split.programs_us),
        ("mount", split.mount_us),
        ("network", split.network_us),
        ("masters' queue", split.masters_queue_us),
        ("masters busy or away", split.masters_retry_us),
        ("masters' work", split.masters_work_us),
        ("disks", split.disks_us),
    ];
    parts.extend((split.unknown_us > 0).then_some(("servers without figures", split.unknown_us)));
    let total = parts.iter().map(|(_, time)| *time as f64).sum::<f64>().max(1.0);
    let table = Columns::of(&parts)
        .names("where", |(name, _)| *name)
        .numbers("time", |(_, time)| format!("{:.0}%", *time as f64 * 100.0 / total))
        .text();
    match &split.slowest_server {
        Some(server) if server.starts_with("chunkserver") => {
            format!(
                "{table}\nlongest wait: {}, or a server that it passes writes to\n",
                printable(server)
            )
        }
        Some(server) => format!("{table}\nlongest wait: {}\n", printable(server)),
        None => table,
    }
}

/// Runs `call`, which may wait for the mount at `name`.
async fn ask<T: Send + 'static>(
    name: &str,
    stop: &Control,
    call: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let result = tokio::select! {
        result = tokio::task::spawn_blocking(call) => result.unwrap_or_else(|error| Err(error.into())),
        () = stop.cancelled() => return Err(Failure::interrupted()),
    };
    result.map_err(|error| Failure::local("measure", name, &error))
}

pub(crate) async fn run(directory: &Path, arguments: &Arguments, stop: &Control) -> Result<(), Failure> {
    let screen = Screen::new(arguments)?;
    let name = printable(&directory.to_string_lossy()).to_string();
    // The dot refuses anything but a directory. It stays open, because opening it may need the masters.
    let path = directory.join(".");
    let directory = Arc::new(ask(&name, stop, move || File::open(path)).await?);
    loop {
        let directory = Arc::clone(&directory);
        let Some(split) = ask(&name, stop, move || TimeSplit::of_mount(&directory)).await? else {
            return Err(Failure::usage(
                format!("{name} is not in a mount of Gabion 0.4 or later"),
                "give a local mount point, or run `gabion top` without a path to see the load of the cluster",
            ));
        };
        let time = Moment(gabion_protocol::process::wall_ms());
        screen.show(&object().with("time", time).and(&split), time, &table(&split))?;
        if !screen.repeats {
            return Ok(());
        }
    }
}
