//! `gabion ln` and `gabion readlink`.

use gabion_client::LinkOptions;
use gabion_client::procedures::parts::with_advice;
use gabion_client::terminal::{Failure, Tally};
use gabion_protocol::{ErrorCode, FsPath};

use crate::args::{MakeLinks, ReadLinks};
use crate::context::Context;
use crate::each::{each, finish, for_all};
use crate::namespace::names;
use crate::print::{object, print_list};
use crate::records;

pub(crate) async fn make(context: &Context, links: MakeLinks) -> Result<(), Failure> {
    const USAGE: &str = "gabion ln -s TARGET… PATH";
    if !links.symbolic {
        return Err(Failure::usage(
            "this command creates only symlinks; hard links need a mount",
            format!("add -s to create a symlink: {USAGE}"),
        ));
    }
    let Some((last, targets)) = links.paths.split_last() else {
        return Err(Failure::usage("no paths were given", USAGE));
    };
    let path = names::parse(last, &format!("usage: {USAGE}, where PATH is on the cluster"))?;
    let into = !links.no_target_directory && context.find(&path).await?.is_some_and(|entry| entry.is_directory());
    if !into && (last.ends_with('/') || targets.len() > 1) {
        return Err(Failure::code(
            ErrorCode::NotDirectory,
            format!("cannot create symlinks in {path}: it is not a directory"),
            "specify a directory as the last argument, or a single target followed by the path of the symlink",
        ));
    }
    let options = LinkOptions {
        replace: links.force,
        parents: links.parents,
        modified_ms: None,
    };
    for_all(targets, "symlink", "created", async |target| {
        let at = match into {
            true => below(&path, target)?,
            false => path.clone(),
        };
        let made = context.client.link(target, &at, options).await;
        made.map(drop).map_err(|error| with_advice(error).into())
    })
    .await
}

/// Returns the path in `directory` of a symlink to `target`, under the last name of that.
fn below(directory: &FsPath, target: &str) -> Result<FsPath, Failure> {
    let name = target.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    directory.join(name).map_err(|error| {
        Failure::code(
            ErrorCode::InvalidPath,
            format!("cannot derive a name for a symlink in {directory} from {target:?}: {error}"),
            "specify the full path of the symlink: gabion ln -s TARGET PATH",
        )
    })
}

pub(crate) async fn read(context: &Context, links: ReadLinks) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut found = Vec::new();
    each(&links.paths, &mut tally, async |path| {
        let target = match links.canonicalize {
            true => context.client.resolve(path).await?.0.to_string(),
            false => context.client.read_link(path).await?,
        };
        found.push((path, target));
        Ok(())
    })
    .await;
    let records = found
        .iter()
        .map(|(path, target)| object().with("path", path).with("target", target));
    print_list(links.printing.output, "links", records, &|output| {
        let shown = records::escaped_on_terminal();
        let lines = Vec::from_iter(found.iter().map(|(_, target)| shown(target))).join("\n");
        match links.no_newline || found.is_empty() {
            true => output.bytes(lines.as_bytes()),
            false => output.line(&lines),
        }
    })?;
    finish(tally, "symlink", "read")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_a_directory_has_its_targets_last_name() {
        let directory = FsPath::parse("/d").unwrap();
        for (target, name) in [("a", "/d/a"), ("../x/a", "/d/a"), ("/x/a/", "/d/a")] {
            assert_eq!(below(&directory, target).unwrap().as_str(), name);
        }
        for target in ["..", "/", "a/..", ""] {
            assert_eq!(below(&directory, target).unwrap_err().exit_code(), 2, "{target}");
        }
    }
}
