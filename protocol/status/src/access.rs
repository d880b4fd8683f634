//! Who may read metrics and pages: programs on this machine, or those that send the token.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use gabion_protocol::{ErrorCode, WireError, text_file};
use hyper::header::{AUTHORIZATION, HOST};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, StatusCode};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

/// Who may read.
#[derive(Debug)]
pub(crate) enum Access {
    /// All that reach the port, which is on loopback.
    ThisMachine,
    /// Those that send the token with this SHA-256.
    Token([u8; 32]),
}

impl Access {
    pub(crate) const TOKEN_HELP: &str = "create a token with `(umask 077; head -c 24 /dev/urandom | base64 > \
                                         http.token)`, and set http_token_file to the path of that file";

    /// Reads the token in `file`.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`] if the file cannot be read, is open to all users, or holds no token.
    pub(crate) fn by_token_in(file: &Path) -> Result<Self, WireError> {
        let unusable = |why: &dyn std::fmt::Display| {
            let message = format!("cannot use http_token_file {}: {why}", file.display());
            WireError::new(ErrorCode::WrongKey, message).help(Self::TOKEN_HELP)
        };
        let metadata = std::fs::metadata(file).map_err(|error| unusable(&error))?;
        // Unlike a key, it may be shared with a group: that of Prometheus.
        if metadata.permissions().mode() & 0o007 != 0 {
            return Err(unusable(&"it is accessible to all users").help(format!("run `chmod o= {}`", file.display())));
        }
        let text = text_file::read(file).map_err(|error| unusable(&error))?;
        let token = text.trim();
        // Nothing slows down guessing, so a short token would be none.
        if !(16..=1024).contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(unusable(
                &"the token must be 16 to 1024 printable ASCII characters without spaces",
            ));
        }
        Ok(Self::by_token(token))
    }

    pub(crate) fn by_token(token: &str) -> Self {
        Self::Token(Sha256::digest(token).into())
    }

    /// Checks a request with these headers.
    ///
    /// # Errors
    /// The status and the text of the refusal.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), (StatusCode, &'static str)> {
        match self {
            // A web site can make a name of its own lead to 127.0.0.1, and a browser then lets it read the answer.
            Self::ThisMachine => match headers.get(HOST) {
                Some(host) if !host.to_str().is_ok_and(is_loopback) => Err((
                    StatusCode::FORBIDDEN,
                    "the Host header must be localhost or a loopback address, because http_token_file is not set on \
                     this server",
                )),
                _ => Ok(()),
            },
            Self::Token(hash) => match token_sent(headers) {
                Some(token) if Sha256::digest(&token)[..].ct_eq(hash).into() => Ok(()),
                _ => Err((
                    StatusCode::UNAUTHORIZED,
                    "authentication required: send the token from this server's http_token_file as a bearer token, \
                     or as the password with any user name",
                )),
            },
        }
    }
}

/// Returns the bearer token of a request, or its password: browsers ask for that by themselves.
fn token_sent(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(value.trim().into()),
        "basic" => {
            let both = BASE64_STANDARD.decode(value.trim()).ok()?;
            both.splitn(2, |byte| *byte == b':').nth(1).map(Vec::from)
        }
        _ => None,
    }
}

/// Returns whether `address`, a host with or without a port, is this machine whatever a name server says.
pub(crate) fn is_loopback(address: &str) -> bool {
    address.parse::<Authority>().is_ok_and(|address| {
        let host = address.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderName;

    const TOKEN: &str = "0123456789:abcdef";

    fn saved(text: &str, mode: u32) -> Result<Access, WireError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        Access::by_token_in(file.path())
    }

    fn admits(access: &Access, name: HeaderName, value: &str) -> bool {
        let headers = HeaderMap::from_iter([(name, value.parse().unwrap())]);
        access.check(&headers).is_ok()
    }

    #[test]
    fn only_the_whole_token_is_taken() {
        let access = saved(&format!("\u{feff}{TOKEN}\r\n\r\n"), 0o640).unwrap();
        for token in [TOKEN, "", &TOKEN[..16], &format!("{TOKEN}0")] {
            let password = BASE64_STANDARD.encode(format!("ann:{token}"));
            for value in [format!("Bearer {token}"), format!("basic {password}")] {
                assert_eq!(admits(&access, AUTHORIZATION, &value), token == TOKEN, "{value}");
            }
        }
        assert!(!admits(&access, HOST, "localhost"));
    }

    #[test]
    fn a_token_that_keeps_nobody_out_is_refused() {
        for (text, mode, why) in [
            ("\n", 0o600, "16 to"),
            ("secret", 0o600, "16 to"),
            (TOKEN, 0o644, "all users"),
        ] {
            assert!(saved(text, mode).unwrap_err().to_string().contains(why), "{text}");
        }
    }

    #[test]
    fn without_a_token_other_names_are_refused() {
        for host in ["localhost", "LOCALHOST:8080", "127.1.2.3:7051", "[::1]:7051"] {
            assert!(admits(&Access::ThisMachine, HOST, host), "{host}");
        }
        for host in ["example.net:7051", "127.0.0.1.example.net", "localhost.example.net", ""] {
            assert!(!admits(&Access::ThisMachine, HOST, host), "{host}");
        }
    }
}
