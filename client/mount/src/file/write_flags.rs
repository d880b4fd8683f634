//! Recognises `RWF_APPEND` and `RWF_NOAPPEND`, by which one write overrides the `O_APPEND` of its descriptor.
//!
//! FUSE does not pass these flags on. An append then looks like a write at the length that this machine knows, where it would replace
//! another machine's append. The flags show in the thread's system call, but reading that takes longer than a buffered write. So the
//! mount inspects the first write of each batch, the writes that break the pattern after it, and all writes once it has seen a flag.

use std::ops::Range;

use nix::libc::SYS_pwritev2;

use crate::kernel::callers::SystemCall;

const RWF_APPEND: u64 = 0x10;
const RWF_NOAPPEND: u64 = 0x20;

/// What is known about the writes of one handle.
#[derive(Debug, Default)]
pub(super) struct WriteFlags {
    /// Where the last write of the current batch has ended, and the highest such offset.
    ends: Option<(u64, u64)>,
    has_seen_flag: bool,
}

impl WriteFlags {
    /// Records a write of `range`, and returns whether its system call must be inspected. The descriptor `appends` by default.
    pub(super) fn note(&mut self, range: Range<u64>, appends: bool, continues_batch: bool) -> bool {
        let ends = self.ends.filter(|_| continues_batch);
        self.ends = Some((range.end, ends.map_or(0, |(_, highest)| highest).max(range.end)));
        let breaks_pattern = |(last, highest): (u64, u64)| match appends {
            true => range.start < highest,
            false => range.start >= highest && range.start != last,
        };
        self.has_seen_flag || ends.is_none_or(breaks_pattern)
    }

    /// Returns whether `call` appends. The descriptor `appends` by default.
    pub(super) fn is_append(&mut self, call: Option<&SystemCall>, appends: bool) -> bool {
        let opposite = if appends { RWF_NOAPPEND } else { RWF_APPEND };
        let has_flag = call.is_some_and(|call| call.number == SYS_pwritev2 && call.arguments[5] & opposite != 0);
        self.has_seen_flag |= has_flag;
        appends != has_flag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inspected<const N: usize>(flags: &mut WriteFlags, appends: bool, offsets: [u64; N]) -> Vec<u64> {
        let must_inspect = |offset: &u64| flags.note(*offset..offset + 10, appends, true);
        offsets.into_iter().filter(must_inspect).collect()
    }

    #[test]
    fn ordinary_writes_are_inspected_once_in_each_batch() {
        let mut flags = WriteFlags::default();
        assert_eq!(inspected(&mut flags, false, [50, 60, 70, 0, 30]), [50]);
        assert!(flags.note(40..50, false, false));
        assert_eq!(inspected(&mut WriteFlags::default(), true, [0, 10, 90]), [0]);
    }

    #[test]
    fn a_write_that_jumps_to_the_end_or_away_from_it_is_inspected() {
        assert_eq!(
            inspected(&mut WriteFlags::default(), false, [0, 90, 0, 100]),
            [0, 90, 100]
        );
        assert_eq!(inspected(&mut WriteFlags::default(), true, [90, 0]), [90, 0]);
    }

    #[test]
    fn a_flag_overrides_the_descriptor_and_makes_every_write_suspect() {
        let call = |number, flags| SystemCall {
            number,
            arguments: [3, 0, 1, 0, 0, flags],
        };
        let mut flags = WriteFlags::default();
        assert!(!flags.is_append(Some(&call(nix::libc::SYS_write, RWF_APPEND)), false));
        assert!(flags.is_append(Some(&call(SYS_pwritev2, RWF_APPEND)), true));
        assert_eq!(inspected(&mut flags, false, [0, 10]), [0]);
        assert!(flags.is_append(Some(&call(SYS_pwritev2, RWF_APPEND)), false));
        assert!(!flags.is_append(Some(&call(SYS_pwritev2, RWF_NOAPPEND)), true));
        assert_eq!(inspected(&mut flags, false, [20, 30]), [20, 30]);
    }
}
