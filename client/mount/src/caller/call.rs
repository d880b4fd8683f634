//! The system call in which a thread waits, as `/proc/THREAD/syscall` shows it.

use nix::libc::{self, c_int, c_long};

/// The calls that only report attributes.
const READS_ATTRIBUTES: &[c_long] = &[
    libc::SYS_statx,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_getxattr,
    libc::SYS_lgetxattr,
    libc::SYS_listxattr,
    libc::SYS_llistxattr,
    #[cfg(target_pointer_width = "64")]
    libc::SYS_newfstatat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_stat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_lstat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_access,
];

/// The other frequent calls that walk exactly one path, each with the position of that argument.
const WALKS_ONE_PATH: &[(c_long, usize)] = &[
    (libc::SYS_openat, 1),
    (libc::SYS_openat2, 1),
    (libc::SYS_mkdirat, 1),
    (libc::SYS_unlinkat, 1),
    (libc::SYS_symlinkat, 2),
    (libc::SYS_readlinkat, 1),
    (libc::SYS_fchmodat, 1),
    (libc::SYS_fchownat, 1),
    (libc::SYS_utimensat, 1),
    (libc::SYS_chdir, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_mkdir, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_unlink, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rmdir, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_symlink, 1),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_readlink, 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chmod, 0),
];

/// The calls that rename or exchange.
const RENAMES: &[c_long] = &[
    libc::SYS_renameat2,
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    libc::SYS_renameat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_rename,
];

/// A call that removes a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    Unlink,
    Rmdir,
}

/// A system call of a 64-bit program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Call {
    number: c_long,
    /// Six arguments, the stack pointer and the program counter.
    registers: [u64; 8],
}

impl Call {
    /// Parses a line of `/proc/THREAD/syscall`. Returns `None` unless the meaning of the call's number is certain.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let number = words.next()?.parse().ok()?;
        let mut registers = [0; 8];
        for register in &mut registers {
            *register = u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?;
        }
        // A 32-bit program numbers its calls differently, so its stack must be out of reach of 32 bits. That also excludes a
        // worker of io_uring, which has no such stack and shows the call during which it was created.
        let [.., stack, _] = registers;
        (stack > u32::MAX.into()).then_some(Self { number, registers })
    }

    /// Returns whether the call only reports attributes.
    pub(crate) fn reads_attributes(&self) -> bool {
        READS_ATTRIBUTES.contains(&self.number)
    }

    pub(crate) fn renames(&self) -> bool {
        RENAMES.contains(&self.number)
    }

    /// Returns whether the call waits for an `fcntl` lock that belongs to the process, and not to an open file description.
    pub(crate) fn waits_for_process_lock(&self) -> bool {
        (self.number, self.registers[1] as c_int) == (libc::SYS_fcntl, libc::F_SETLKW)
    }

    /// Returns what the call removes, if anything.
    pub(crate) fn removal(&self) -> Option<Removal> {
        match (self.number, self.registers[2] as c_int) {
            (libc::SYS_unlinkat, 0) => Some(Removal::Unlink),
            (libc::SYS_unlinkat, libc::AT_REMOVEDIR) => Some(Removal::Rmdir),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_unlink, _) => Some(Removal::Unlink),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_rmdir, _) => Some(Removal::Rmdir),
            _ => None,
        }
    }

    /// Returns the address of the call's only path in the program's memory.
    pub(super) fn path_address(&self) -> Option<u64> {
        let (_, position) = WALKS_ONE_PATH.iter().find(|(number, _)| *number == self.number)?;
        Some(self.registers[*position])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(number: c_long, third: i32, stack: &str) -> Option<Call> {
        Call::parse(&format!("{number} 0x1 0x2 {third:#x} 0x4 0x5 0x6 {stack} 0x7f01\n"))
    }

    #[test]
    fn only_a_call_of_a_64_bit_program_is_recognised() {
        assert!(call(libc::SYS_statx, 0, "0x7ffd12345678").is_some());
        assert_eq!(call(libc::SYS_statx, 0, "0x0"), None);
        assert_eq!(call(libc::SYS_statx, 0, "0xffd12345"), None);
        for line in ["-1 0x7ffd12345678 0x7f01\n", "running\n", ""] {
            assert_eq!(Call::parse(line), None);
        }
    }

    #[test]
    fn calls_are_told_apart() {
        for (number, third, expected) in [
            (libc::SYS_statx, 0, (true, None, None)),
            (libc::SYS_openat, 0, (false, None, Some(2))),
            (libc::SYS_chdir, 0, (false, None, Some(1))),
            (libc::SYS_readlinkat, 0, (false, None, Some(2))),
            (libc::SYS_unlinkat, 0, (false, Some(Removal::Unlink), Some(2))),
            (
                libc::SYS_unlinkat,
                libc::AT_REMOVEDIR,
                (false, Some(Removal::Rmdir), Some(2)),
            ),
            (libc::SYS_renameat2, 0, (false, None, None)),
            (libc::SYS_execve, 0, (false, None, None)),
        ] {
            let call = call(number, third, "0x7ffd12345678").unwrap();
            let found = (call.reads_attributes(), call.removal(), call.path_address());
            assert_eq!(found, expected, "{number}");
        }
    }
}
