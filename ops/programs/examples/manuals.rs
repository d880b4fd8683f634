//! Writes the man pages and shell completions of all programs below a directory such as `/usr/share`, for `ops/package`. It is
//! an example so that it is not installed.

use std::fs::{self, create_dir_all};
use std::io;
use std::path::PathBuf;

use clap_complete::Shell;

const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions"),
    (Shell::Fish, "fish/vendor_completions.d"),
    (Shell::Zsh, "zsh/site-functions"),
];

fn main() -> io::Result<()> {
    let share = std::env::args_os().nth(1).map(PathBuf::from);
    let share = share.ok_or_else(|| io::Error::other("usage: manuals DIRECTORY"))?;
    let made = |below: &str| create_dir_all(share.join(below)).map(|()| share.join(below));
    for mut command in [
        gabion_cli::command(),
        // Its page replaces the short one of `gabion mount`, which has the same name.
        gabion_mount::command(),
        gabion_s3::command(),
        gabion_s3::import_command(),
        gabion_web::command(),
        gabion_csi::command(),
        gabion_master::program::command(),
        gabion_chunkserver::program::command(),
        gabion_ops::program::command(),
        gabion_local::command(),
        gabion_bench::command(),
    ] {
        clap_mangen::generate_to(command.clone(), made("man/man1")?)?;
        let name = command.get_name().to_owned();
        for (shell, below) in COMPLETIONS {
            let file = clap_complete::generate_to(shell, &mut command, &name, made(below)?)?;
            if shell == Shell::Bash {
                // clap_complete 4.6 spells a hyphen of the program's name in two ways, so that no subcommand would match.
                let script = fs::read_to_string(&file)?;
                fs::write(
                    file,
                    script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__")),
                )?;
            }
        }
    }
    Ok(())
}
