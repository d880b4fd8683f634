//! `gabion upload`.

use gabion_client::Precondition;
use gabion_client::procedures::sync::Direction;
use gabion_client::procedures::transfer::Options;
use gabion_client::procedures::upload;
use gabion_client::terminal::Failure;

use super::report;
use crate::args::{self, Upload};
use crate::context::Context;

pub(crate) async fn run(context: &Context, upload: Upload) -> Result<(), Failure> {
    let Some((target, sources)) = upload.paths.split_last() else {
        return Err(Failure::usage("nothing to upload", "usage: gabion upload SRC… DST"));
    };
    let precondition = match upload.if_version {
        Some(version) => Some(Precondition::Version(version)),
        None => upload.if_absent.then_some(Precondition::Absent),
    };
    let options = Options::default()
        .recursive(upload.recursive)
        .replace(upload.force)
        .parents(upload.parents)
        .into_directory(target.as_os_str().as_encoded_bytes().ends_with(b"/"))
        .preserve(upload.moving.preserve)
        .resume(upload.resume)
        .dash_is_stdin(true)
        .precondition(precondition)
        .replicas(upload.replicas)
        .chunk_bytes(upload.chunk_size.map(|size| size.0))
        .selection(upload.patterns.selection(upload.moving.dereference))
        .jobs(upload.parallel.jobs);
    let target = args::remote_argument(target, "the destination", "remote destination: gabion upload SRC… DST")?;
    let (control, format) = (context.control(), upload.printing.output);
    let plan = upload::plan(&context.client, sources, &target, &options, &control).await?;
    if upload.dry_run {
        return report::show_plan(&plan, format, Direction::Up);
    }
    let report = plan.apply(&control).await?;
    report::end(context, report, Direction::Up, upload.resume, format)
}
