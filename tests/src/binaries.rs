//! Finds the programs under test.

use std::path::PathBuf;

/// Returns the path of one of Gabion's programs. It is in `GABION_BIN` if that is set, and otherwise in the test's own build.
///
/// # Panics
/// If it has not been built: a test that silently ran another one would prove nothing.
#[must_use]
pub fn binary(name: &str) -> PathBuf {
    let chosen = std::env::var_os("GABION_BIN").filter(|dir| !dir.is_empty());
    existing(chosen.map_or_else(own_build, PathBuf::from).join(name))
}

/// Returns the path of a program that is never shipped, such as an example.
///
/// # Panics
/// If it has not been built.
#[must_use]
pub fn unshipped_binary(name: &str) -> PathBuf {
    existing(own_build().join(name))
}

fn own_build() -> PathBuf {
    let test = std::env::current_exe().expect("a running program has a path");
    let build = test.ancestors().nth(5);
    build
        .expect("test programs are in target/PROFILE/build/PACKAGE/HASH/out")
        .to_owned()
}

fn existing(path: PathBuf) -> PathBuf {
    assert!(
        path.is_file(),
        "{} does not exist; `ops/test` builds it",
        path.display()
    );
    path
}
