//! A program that uses everything that the releases of `gabion-client` and `gabion-object-store` exported. It must keep
//! compiling. Each module covers a part of the first release, e3b02ca, or the additions of a later one.
//!
//! It is compiled and, but for its few tests, never run. What programs relied on is in the types: arguments have the types
//! they had, and results are bound to typed variables. Of types that `gabion_client` gives out without exporting their
//! names, what they hold is read; where it takes such a value, [`any`] stands for it.
//!
//! | module | what of the library |
//! |---|---|
//! | [`client`] | finding a cluster, and every request to it |
//! | [`files`] | open files, streams, copies under way |
//! | [`values`] | structs and enums, built and taken apart |
//! | [`terminal`] | what command-line tools share |
//! | [`fba1805`] | everything that the second release added |
//! | [`afcdb17`] | everything that release 0.2.0 added |
//! | [`v0_3_0`] | everything that release 0.3.0 (887636e) added |
//!
//! **If this does not compile, programs do not either.** Fix the library in that case: it gets the better name beside the
//! old one, the new argument in a new function. Nothing here is changed or removed; a later release adds what it exports.
//!
//! From that follows what may grow. Structs that programs can build with all their fields, and enums that they can match
//! without a wildcard, stay as they are unless they are marked `non_exhaustive`. Only enums of what is asked of the cluster
//! (`Admin`, `AttributeChange`, `QuotaChange`, `TrashRef`) get variants, because no program takes them apart.
//!
//! **Completeness.** For e3b02ca it was checked against the compiler's list of the items of `gabion-client`, and of
//! `gabion-protocol` for the re-exported ones:
//!
//! ```text
//! RUSTC_BOOTSTRAP=1 cargo rustdoc -p gabion-client --lib -- -Z unstable-options --output-format json --cap-lints warn
//! ```
//!
//! Each item of its `index` that can be reached from the root through public items is named here: functions and methods with
//! their type in front (`Client::stat`), so that a search finds them.

#![allow(deprecated, reason = "old names are what this is about")]

#[macro_use]
mod macros;

pub mod afcdb17;
pub mod client;
pub mod fba1805;
pub mod files;
pub mod terminal;
pub mod v0_3_0;
pub mod values;

#[cfg(test)]
mod tests;

/// A value of a type that the caller's context tells, for a program that is only compiled.
///
/// # Panics
/// Always.
#[must_use]
pub fn any<T>() -> T {
    panic!("this program is compiled, not run")
}

/// Takes what programs hand to `tokio::spawn`.
pub fn spawned<T: Send + 'static>(_: impl Future<Output = T> + Send + 'static) {}
