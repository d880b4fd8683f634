//! Commands that another program carries out, so that `gabion` itself stays quick to build and to start.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use gabion_client::terminal::Failure;
use gabion_options::ClusterOptions;
use gabion_protocol::ErrorCode;

use crate::args::{Arguments, Serve, Verb};

/// Replaces this process by the program that carries out the command. Returns only if the command is one of `gabion`
/// itself, or the program cannot be started.
pub(crate) fn hand_over(arguments: &Arguments) -> Result<(), Failure> {
    let (program, words) = match &arguments.verb {
        Verb::Mount(passed) => ("gabion-mount", passed.arguments.clone()),
        Verb::Umount(umount) => {
            let mut words = vec![OsString::from("--unmount")];
            words.extend(umount.lazy.then(|| "--lazy".into()));
            words.extend(["--".into(), umount.mountpoint.clone().into()]);
            ("gabion-mount", words)
        }
        Verb::Serve(Serve::S3(passed)) => ("gabion-s3", passed.arguments.clone()),
        Verb::Serve(Serve::Web(passed)) => ("gabion-web", passed.arguments.clone()),
        Verb::Import(passed) => ("gabion-s3", passed.arguments.clone()),
        _ => return Ok(()),
    };
    let verb = matches!(arguments.verb, Verb::Import(_)).then_some("import");
    let quiet = arguments.connection.quiet.then_some("--quiet");
    let error = command(program, &arguments.connection.cluster)
        .args(verb)
        .args(quiet)
        .args(words)
        .exec();
    Err(match error.kind() {
        ErrorKind::NotFound => Failure::code(
            ErrorCode::NotFound,
            format!("cannot start {program}: it was not found in the same directory as gabion or in PATH"),
            "install all of Gabion's programs, not just the gabion command",
        ),
        _ => Failure::local("start", program, &error),
    })
}

/// Returns a command that starts `program` with the common options. The program beside this one is preferred to one in
/// `PATH`, because it is of the same release.
fn command(program: &str, cluster: &ClusterOptions) -> Command {
    let beside = std::env::current_exe().map(|own| own.with_file_name(program));
    let mut command = Command::new(
        beside
            .ok()
            .filter(|path| path.exists())
            .unwrap_or_else(|| program.into()),
    );
    if !cluster.masters.is_empty() {
        command.env("GABION_MASTERS", cluster.masters.join(","));
    }
    if let Some(key_file) = &cluster.key_file {
        command.env("GABION_KEY_FILE", key_file);
    }
    if let Some(wait) = cluster.wait {
        command.env("GABION_WAIT", format!("{}ms", wait.millis()));
    }
    if let Some(tls) = cluster.tls {
        command.env("GABION_TLS", tls.to_string());
    }
    command
}
