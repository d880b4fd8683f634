//! What programs rely on beyond types: words and numbers that they compare, and what is done when nothing is said.

use gabion_client::procedures::{compare, salvage, snapshot, sync, transfer};
use gabion_client::{CreateOptions, DirOptions, ErrorCode};

use crate::fba1805::{health, objects};
use crate::terminal::NUMBERS;

/// Each code, the word that scripts find in `error[WORD]`, and what a command that fails with it exits with.
const CODES: [(ErrorCode, &str, u8); 40] = [
    (ErrorCode::Internal, "INTERNAL", 1),
    (ErrorCode::InvalidArgument, "INVALID_ARGUMENT", 2),
    (ErrorCode::InvalidPath, "INVALID_PATH", 2),
    (ErrorCode::NotFound, "NOT_FOUND", 3),
    (ErrorCode::Exists, "EXISTS", 4),
    (ErrorCode::IsDirectory, "IS_DIRECTORY", 4),
    (ErrorCode::NotDirectory, "NOT_DIRECTORY", 4),
    (ErrorCode::NotEmpty, "NOT_EMPTY", 4),
    (ErrorCode::Conflict, "CONFLICT", 4),
    (ErrorCode::NotLeader, "NOT_LEADER", 5),
    (ErrorCode::NoLeader, "NO_LEADER", 5),
    (ErrorCode::NoQuorum, "NO_QUORUM", 5),
    (ErrorCode::Timeout, "TIMEOUT", 5),
    (ErrorCode::Unreachable, "UNREACHABLE", 5),
    (ErrorCode::Busy, "BUSY", 5),
    (ErrorCode::TooFewServers, "TOO_FEW_SERVERS", 5),
    (ErrorCode::NoSpace, "NO_SPACE", 9),
    (ErrorCode::WrongKey, "WRONG_KEY", 6),
    (ErrorCode::WrongRole, "WRONG_ROLE", 6),
    (ErrorCode::BadToken, "BAD_TOKEN", 6),
    (ErrorCode::WrongCluster, "WRONG_CLUSTER", 6),
    (ErrorCode::WrongVersion, "WRONG_VERSION", 1),
    (ErrorCode::StaleDirectory, "STALE_DIRECTORY", 1),
    (ErrorCode::Fenced, "FENCED", 4),
    (ErrorCode::Corrupt, "CORRUPT", 7),
    (ErrorCode::Missing, "MISSING", 7),
    (ErrorCode::ChecksumMismatch, "CHECKSUM_MISMATCH", 7),
    (ErrorCode::OutcomeUnknown, "OUTCOME_UNKNOWN", 1),
    (ErrorCode::DiskFailed, "DISK_FAILED", 5),
    (ErrorCode::Protocol, "PROTOCOL", 1),
    (ErrorCode::LimitExceeded, "LIMIT_EXCEEDED", 4),
    (ErrorCode::Interrupted, "INTERRUPTED", 130),
    (ErrorCode::LocalFile, "LOCAL_FILE", 1),
    (ErrorCode::ReadOnly, "READ_ONLY", 4),
    (ErrorCode::QuotaExceeded, "QUOTA_EXCEEDED", 9),
    // Since fba1805.
    (ErrorCode::PreconditionFailed, "PRECONDITION_FAILED", 4),
    // Since afcdb17.
    (ErrorCode::Unknown, "UNKNOWN", 1),
    (ErrorCode::HolderEnded, "HOLDER_ENDED", 4),
    // Since 887636e.
    (ErrorCode::Retained, "RETAINED", 4),
    (ErrorCode::Versioned, "VERSIONED", 4),
];

#[test]
fn error_codes_keep_their_words_and_exit_codes() {
    for (code, name, exit_code) in CODES {
        assert_eq!((code.name(), code.exit_code()), (name, exit_code));
    }
    assert_eq!(NUMBERS, (8, 130, 1));
}

#[test]
fn a_file_is_created_as_ever() {
    let CreateOptions {
        replicas,
        chunk_bytes,
        replace,
        parents,
        mode,
        modified_ms,
        length_hint,
    } = CreateOptions::default();
    assert_eq!(
        (replicas, chunk_bytes, modified_ms, length_hint),
        (None, None, None, None)
    );
    assert_eq!((replace, parents, mode), (false, false, 0o644));
}

#[test]
fn a_directory_is_created_with_the_same_defaults() {
    let options = DirOptions::default();
    assert_eq!((options.parents, options.mode), (false, 0o755));
}

#[test]
fn health_checks_keep_their_codes() {
    let later = crate::afcdb17::health::CODES
        .into_iter()
        .chain(crate::v0_3_0::health::CODES);
    for (check, code) in health::CODES.into_iter().chain(later) {
        assert_eq!(gabion_client::health::Check::named(code), Some(&check));
    }
}

#[test]
fn objects_are_stored_under_the_same_names() {
    for (name, released) in objects::STORED_NAMES {
        assert_eq!(name, released);
    }
    assert_eq!(gabion_client::versions::VERSIONS_DIRECTORY, ".versions");
}

#[test]
fn procedures_destroy_nothing_by_default() {
    let sync = sync::Options::default();
    assert_eq!(
        (sync.delete, sync.allow_empty_source, sync.depth),
        (false, false, compare::Depth::Checksums)
    );
    assert!(!transfer::Options::default().replace);
    assert!(!snapshot::RestoreOptions::default().delete);
    assert!(!salvage::Options::default().force);
}

/// Cargo unifies features, so a feature that our libraries enable in rustls is enabled for the whole program. With a second
/// provider, `ClientConfig::builder()` panics. TLS 1.2 would be offered by programs that have turned it off.
#[test]
fn the_libraries_leave_the_features_of_rustls_to_the_program() {
    for library in ["gabion-client", "gabion-object-store"] {
        let tree = std::process::Command::new(env!("CARGO"))
            .args([
                "tree",
                "--frozen",
                "--edges=normal",
                "--invert=rustls",
                "--depth=0",
                "--format={f}",
            ])
            .args(["--package", library])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .unwrap();
        let features = String::from_utf8_lossy(&tree.stdout);
        assert_eq!(
            features.trim(),
            "std",
            "{library}: {}",
            String::from_utf8_lossy(&tree.stderr)
        );
    }
}
