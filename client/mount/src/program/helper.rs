//! The command line of `mount.gabion`, as which mount(8) starts this program for `mount -t gabion` and `/etc/fstab`.

use std::ffi::OsString;
use std::path::Path;

use clap::Parser;
use gabion_client::terminal::Failure;

/// The exit code by which mount(8) says that a mount has failed.
pub(crate) const FAILED: u8 = 32;

const NAME: &str = "mount.gabion";
/// The name that mount(8) looks for when it takes the type from the kernel's table, as it does for a remount.
const KERNEL_TYPE_NAME: &str = "mount.fuse.gabion";

/// Options from the kernel's table, which mount(8) repeats in a remount.
const KERNEL_OPTIONS: &[&str] = &["default_permissions", "group_id", "user_id"];

/// Options that are meant for mount(8) or systemd, or that ask for what holds anyway.
const IGNORED: &[&str] = &[
    "",
    "_netdev",
    "acl",
    "async",
    "atime",
    "auto",
    "comment",
    "defaults",
    "dev",
    "dirsync",
    "exec",
    "group",
    "noatime",
    "noauto",
    "nodev",
    "nodiratime",
    "nofail",
    "nosuid",
    "nouser",
    "owner",
    "relatime",
    "rw",
    "user",
    "users",
];

/// Mounts a directory of a Gabion cluster on behalf of mount(8).
#[derive(Debug, Parser)]
#[command(name = NAME)]
struct Call {
    directory: OsString,
    mountpoint: OsString,
    /// Comma-separated `gabion mount` options, without the leading dashes
    #[arg(short, value_delimiter = ',')]
    options: Vec<String>,
    /// Ignore unknown options
    #[arg(short)]
    sloppy: bool,
    /// Check the options without mounting
    #[arg(short)]
    fake: bool,
    /// Print what was mounted
    #[arg(short)]
    verbose: bool,
    /// Has no effect
    #[arg(short)]
    no_mtab: bool,
}

/// Whether the command line `words` calls this program by the name of the helper.
pub(crate) fn is_called(words: &[OsString]) -> bool {
    let is_helper = |program| {
        [NAME, KERNEL_TYPE_NAME]
            .iter()
            .any(|name| Path::new(program).ends_with(name))
    };
    words.first().is_some_and(is_helper)
}

/// Returns the command line of `gabion-mount` that means the same as `words`, or `None` if nothing is to be mounted.
/// Fails for an unknown option.
pub(crate) fn translate(words: &[OsString]) -> Result<Option<Vec<OsString>>, Failure> {
    let call = Call::parse_from(words);
    let mut own = vec![OsString::from("gabion-mount")];
    let is_remount = call.options.iter().any(|option| option == "remount");
    for option in &call.options {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let flag = name.replace('_', "-");
        let word = match (flag.as_str(), value) {
            ("ro", "") => "--read-only".to_owned(),
            ("read-only" | "allow-other" | "now" | "local-locks" | "write-back" | "remount", "") => format!("--{flag}"),
            ("allow-idmap" | "numeric-ids", "") => format!("--{flag}"),
            ("noacl" | "no-acl", "") => "--no-acl".to_owned(),
            ("noexec" | "suid" | "sync", "") => format!("--flags={flag}"),
            // Commas separate options here.
            ("masters", _) => format!("--masters={}", value.replace('+', ",")),
            ("key-file" | "wait" | "tls" | "cache" | "memory" | "uid" | "gid" | "log" | "keeper", _) => {
                format!("--{flag}={value}")
            }
            ("disk-cache" | "disk-cache-size", _) => format!("--{flag}={value}"),
            _ if is_remount && KERNEL_OPTIONS.contains(&name) => continue,
            _ if call.sloppy || IGNORED.contains(&name) || name.starts_with("x-") => continue,
            _ => {
                return Err(Failure::usage(
                    format!("cannot mount: unknown option {option:?}"),
                    "use the options listed by `gabion mount --help`, without the leading dashes; join multiple \
                     master addresses with `+`, as in `masters=m1:7001+m2:7001`",
                ));
            }
        };
        own.push(word.into());
    }
    own.extend((!call.verbose).then(|| "--quiet".into()));
    own.extend(["--".into(), call.directory, call.mountpoint]);
    Ok((!call.fake).then_some(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<Option<OsString>, Failure> {
        let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
        assert!(is_called(&words));
        Ok(translate(&words)?.map(|words| words.join(" ".as_ref())))
    }

    #[test]
    fn options_become_flags() {
        let line = "/sbin/mount.gabion gabion:/a /m -n -o ro,_netdev,noexec,masters=a:1+b:2,key_file=/k_+,x-a.b=1";
        let own = "gabion-mount --read-only --flags=noexec --masters=a:1,b:2 --key-file=/k_+ --quiet -- gabion:/a /m";
        assert_eq!(translated(line).unwrap().unwrap(), own);
    }

    #[test]
    fn a_remount_accepts_the_options_from_the_kernels_table() {
        let line = "/sbin/mount.fuse.gabion gabion:/ /m -o ro,nosuid,noatime,remount,user_id=0,default_permissions";
        let own = "gabion-mount --read-only --remount --quiet -- gabion:/ /m";
        assert_eq!(translated(line).unwrap().unwrap(), own);
    }

    #[test]
    fn unknown_options_are_refused_unless_the_call_is_sloppy() {
        for options in ["masters=a:1,b:2", "user_id=0", "now=no"] {
            assert!(translated(&format!("mount.gabion / /m -o {options}")).is_err());
            assert!(
                translated(&format!("mount.gabion / /m -sf -o {options}"))
                    .unwrap()
                    .is_none()
            );
        }
    }
}
