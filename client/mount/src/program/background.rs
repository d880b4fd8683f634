//! Going into the background. `fork` is not safe here, so the program starts itself again. The parent exits when the child reports
//! on its standard output that it has mounted. Until then the child's errors reach the terminal.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::process::{Command, Stdio};

use gabion_client::terminal::Failure;
use nix::unistd::{dup2_stderr, setsid};

/// This variable is set in the child.
const CHILD: &str = "GABION_MOUNT_CHILD";

/// Whether [`start`] has started this process.
pub(crate) fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

/// Starts the child with `arguments`. Returns 0 when it has mounted, or else its exit code.
pub(crate) fn start(arguments: &[OsString]) -> Result<u8, Failure> {
    let wait = || {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).env(CHILD, "1");
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let mut said = child.stdout.take().expect("the output is a pipe");
        if said.read_exact(&mut [0]).is_ok() {
            return Ok(0);
        }
        let status = child.wait()?;
        let code = status.code().and_then(|code| u8::try_from(code).ok());
        code.ok_or_else(|| io::Error::other(status.to_string()))
    };
    wait().map_err(|error| Failure::local("start", "the background mount process", &error))
}

/// Sends standard error to `log`, if there is one. The child also leaves its terminal, and lets its parent end.
pub(crate) fn detach(log: Option<File>) -> io::Result<()> {
    // The working directory would keep its file system busy.
    std::env::set_current_dir("/")?;
    match log {
        Some(log) => dup2_stderr(log)?,
        None if is_child() => dup2_stderr(File::options().write(true).open("/dev/null")?)?,
        None => {}
    }
    if is_child() {
        setsid()?;
        io::stdout().write_all(b"\n")?;
    }
    Ok(())
}
