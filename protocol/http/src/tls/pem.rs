//! Finds the certificates or the private key in a PEM file, or explains what the file holds instead.

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromBer as _};

use super::files::Defect;

const DASHES: &str = "-----";
const CONVERT_HELP: &str = "convert DER with `openssl x509 -inform der` (a certificate) or `openssl pkey -inform der` \
                            (a key), and PKCS #12 with `openssl pkcs12 -nodes`";

/// Returns the certificates in `file` in their order. There is at least one.
pub(super) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, Defect> {
    let help = "name a PEM file with a section that starts with BEGIN CERTIFICATE";
    sections(&normalise(file)?, "certificate", help)
}

/// Returns the first private key in `file`, which may have the format PKCS #8, PKCS #1 or SEC 1.
pub(super) fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, Defect> {
    let text = normalise(file)?;
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
        let help = "a server cannot ask for a passphrase; remove it with `openssl pkey -in OLD -out NEW`";
        return Err(Defect::new("the key is encrypted", help));
    }
    let help = "name a PEM file with a section that starts with BEGIN PRIVATE KEY, BEGIN RSA PRIVATE KEY or BEGIN EC \
                PRIVATE KEY";
    Ok(sections(&text, "private key", help)?.swap_remove(0))
}

/// Returns all sections of one kind, and fails if there is none.
fn sections<T: PemObject>(text: &str, kind: &str, help: &'static str) -> Result<Vec<T>, Defect> {
    let sections = T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    // The library's messages are not repeated, because they may quote a part of the key.
    let cause = match sections {
        Ok(sections) if !sections.is_empty() => return Ok(sections),
        Ok(_) if text.trim().is_empty() => "it is empty".to_owned(),
        Ok(_) => match text.lines().find_map(label) {
            Some(label) => format!("it contains no {kind}; its first section is {label}"),
            None => format!("it contains no {kind} in PEM format"),
        },
        Err(pem::Error::MissingSectionEnd { .. }) => "it is incomplete, because an END line is missing".to_owned(),
        Err(_) => "a PEM section is damaged, because it is not valid Base64".to_owned(),
    };
    Err(Defect::new(cause, help))
}

/// Returns the kind of section that `line` begins.
fn label(line: &str) -> Option<&str> {
    let label = line.strip_circumfix("-----BEGIN ", DASHES)?;
    (label.len() <= 40).then_some(label)
}

/// Returns `file` as ASCII, with every BEGIN and END marker on a line of its own.
///
/// Everything that matters in PEM is ASCII, so dropping the other bytes deals with UTF-16, with comments in any encoding,
/// and with byte order marks, which `cat` also leaves in the middle of a chain. Markers lose their own line when a file is
/// indented, or is joined to one that lacks its last line break.
fn normalise(file: &[u8]) -> Result<String, Defect> {
    if file.starts_with(&[0x30]) && matches!(Any::from_ber(file), Ok(([], _))) {
        return Err(Defect::new("it is binary (DER or PKCS #12), not PEM", CONVERT_HELP));
    }
    let ascii = file.iter().filter(|byte| (1..0x80).contains(*byte));
    let ascii: String = ascii.copied().map(char::from).collect();
    let mut text = String::new();
    for piece in ascii.split(DASHES) {
        if piece.starts_with("BEGIN ") || piece.starts_with("END ") {
            text.extend(["\n", DASHES, piece, DASHES, "\n"]);
        } else {
            text.push_str(piece);
        }
    }
    Ok(text)
}
