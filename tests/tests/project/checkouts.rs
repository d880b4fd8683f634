//! Checkouts share a target directory, but each must run and test its own code.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::{Path, PathBuf};

use gabion_tests::command::{Outcome, Tool};

const MANIFEST: &str = r#"
[package]
name = "gabion-example"
version = "0.1.0"
edition = "2024"

[workspace]
"#;

/// Makes a checkout with our scripts and a program that prints `name`.
fn checkout(home: &Path, name: &str) -> PathBuf {
    let dir = home.join(name);
    for below in ["ops", "src"] {
        std::fs::create_dir_all(dir.join(below)).unwrap();
    }
    let copy = Tool::new(Path::new("cp")).args(["-r", "../ops/cargo", "../ops/lib"]);
    let _ = copy.arg(dir.join("ops")).run().ok();
    std::fs::write(dir.join("Cargo.toml"), MANIFEST).unwrap();
    std::fs::write(dir.join("src/main.rs"), format!("fn main() {{ print!({name:?}); }}")).unwrap();
    dir
}

fn run_program(checkout: &Path) -> Outcome {
    Tool::new(&checkout.join("ops/cargo"))
        .args(["run", "--offline"])
        .directory(checkout)
        .env("CARGO_TARGET_DIR", checkout.with_file_name("target"))
        // With this variable set, the script does not build RocksDB.
        .env("ROCKSDB_LIB_DIR", checkout)
        .run()
        .ok()
}

#[test]
fn a_checkout_never_runs_the_build_of_another() {
    let home = tempfile::tempdir().unwrap();
    // Both exist before the first build, so their files are older than anything in the target directory.
    let [first, second] = ["first", "second one"].map(|name| checkout(home.path(), name));
    assert_eq!(run_program(&first).text(), "first");
    assert_eq!(run_program(&second).text(), "second one");
    assert_eq!(run_program(&first).text(), "first");

    let program = home.path().join("target/debug/gabion-example");
    let built = || program.metadata().unwrap().modified().unwrap();
    let before = built();
    assert_eq!(run_program(&first).text(), "first");
    assert_eq!(built(), before, "an unchanged checkout was compiled again");
}

#[test]
fn the_scripts_refuse_a_rust_that_is_too_old() {
    let home = tempfile::tempdir().unwrap();
    let dir = checkout(home.path(), "later");
    let manifest = MANIFEST.replace("edition", "rust-version = \"1.1000\"\nedition");
    std::fs::write(dir.join("Cargo.toml"), manifest).unwrap();
    let cargo = Tool::new(&dir.join("ops/cargo")).arg("--version");
    cargo.run().fails(1, &["needs Rust 1.1000 or later", "rustup update"]);
}
