//! Keeps the masters' answers for the rest of a system call.
//!
//! The kernel looks up one name at a time, so a path would take a round trip for each of its names. Instead, the first lookup asks
//! for all of them at once. Every answer is thus still obtained during the call that uses it.
//!
//! Nothing tells the mount that a call has ended. But a later call differs in its registers or its path, or else it begins with the
//! same name again. That name is never among the answers that are kept, so it starts a new walk.

use std::collections::VecDeque;

use super::Call;

/// The most names that are asked for together with another one.
const AHEAD_MAX: usize = 16;

/// A system call with the path that it walks.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PathCall {
    pub(crate) call: Call,
    /// The path, with its names as the cluster stores them.
    pub(crate) path: String,
}

impl PathCall {
    /// Returns the names that the kernel will look up after `name`, unless it meets a symlink or an error.
    pub(crate) fn names_after(&self, name: &str) -> Vec<&str> {
        let mut names = self.path.split('/').filter(|name| !matches!(*name, "" | "."));
        let mut seen = Vec::from_iter(names.by_ref().take_while(|other| *other != name));
        let before = seen.len();
        for next in names.take(AHEAD_MAX) {
            if next == ".." || next == name || seen.contains(&next) {
                break;
            }
            seen.push(next);
        }
        seen.split_off(before)
    }
}

/// The answers that a call has not used up.
#[derive(Debug)]
pub(crate) struct Walk<Answer> {
    pub(crate) of: PathCall,
    /// The answer to the latest lookup, followed by those to the expected ones.
    pub(crate) answers: VecDeque<Answer>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(name: &str, path: &str) -> String {
        let call = Call::parse("1 0x0 0x0 0x0 0x0 0x0 0x0 0x7ffd12345678 0x0").unwrap();
        let path = path.to_owned();
        PathCall { call, path }.names_after(name).join(" ")
    }

    #[test]
    fn the_names_ahead_are_those_that_the_kernel_looks_up() {
        assert_eq!(after("a", "/mnt/a/./b//c/"), "b c");
        assert_eq!(after("a", "../a/b/../c"), "b");
        assert_eq!(after("c", "a/b/c"), "");
        assert_eq!(after("target", "link/b"), "");
        let long = Vec::from_iter((0..100).map(|number| number.to_string())).join("/");
        assert_eq!(after("3", &long).split(' ').count(), AHEAD_MAX);
    }

    #[test]
    fn a_name_with_which_the_next_call_could_begin_is_not_kept() {
        assert_eq!(after("a", "a/a/f"), "");
        assert_eq!(after("b", "a/b/c/a/f"), "c");
        assert_eq!(after("a", "a/b/c/b/f"), "b c");
    }
}
