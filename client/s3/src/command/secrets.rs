//! Secret keys that the operator chooses. They come from a file or the environment, never from an argument, because
//! other users of the machine can see arguments.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use gabion_client::terminal::Failure;
use gabion_protocol::text_file;

use crate::access::keys;

/// The environment variables that choose the key of a gateway's first start.
pub(crate) const NAME_VARIABLE: &str = "GABION_S3_ACCESS_KEY_ID";
pub(crate) const SECRET_VARIABLE: &str = "GABION_S3_SECRET_ACCESS_KEY";

/// More than a secret needs in any encoding. The limit ends the reading of a wrong file, such as `/dev/urandom`.
const FILE_BYTES_MAX: usize = 4096;

/// Returns the secret in the file `path`. Fails if it cannot be read or is not valid.
pub(crate) fn from_file(path: &Path) -> Result<String, Failure> {
    let (source, mut bytes) = (path.display().to_string(), Vec::new());
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Failure::local("read", &source, &error))?;
    let text = text_file::decode(&bytes)
        .map_err(|error| invalid(format!("cannot use the secret key in {source}: {error}")))?;
    check(if bytes.len() <= FILE_BYTES_MAX { &text } else { "" }, &source)
}

/// Returns the secret in [`SECRET_VARIABLE`], if that is set. Fails if it is not valid.
pub(crate) fn from_environment() -> Result<Option<String>, Failure> {
    let secret = std::env::var_os(SECRET_VARIABLE);
    secret
        .map(|secret| check(&secret.to_string_lossy(), SECRET_VARIABLE))
        .transpose()
}

fn invalid(message: String) -> Failure {
    Failure::usage(message, "use 8 to 128 characters on one line")
}

fn check(text: &str, source: &str) -> Result<String, Failure> {
    let secret = text.trim_ascii();
    match keys::is_valid_secret(secret) {
        true => Ok(secret.to_owned()),
        false => Err(invalid(format!("the secret key in {source} is not valid"))),
    }
}
