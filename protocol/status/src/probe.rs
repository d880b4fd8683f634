//! `--probe`: asks a running server whether it is ready, for container images that have no HTTP client.

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, WireError};
use http_body_util::{BodyExt as _, Limited};
use hyper::Response;

use crate::settings::HttpSettings;

const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 16 << 10;

/// Says on standard error whether the server that has these settings is ready. Returns the exit code 0 or 1, the only ones that
/// a container's health check may have.
pub fn probe(settings: &HttpSettings<'_>) -> ExitCode {
    let (text, code) = match readiness(settings) {
        Ok(answer) => (answer, ExitCode::SUCCESS),
        Err(error) => (error.report(), ExitCode::FAILURE),
    };
    note(text);
    code
}

/// Asks the server that has these settings for `/ready`, and returns its answer.
///
/// # Errors
/// [`ErrorCode::Busy`] if it is not ready; [`ErrorCode::Unreachable`] if it does not answer, or another program does;
/// [`ErrorCode::InvalidArgument`] if it has no HTTP port.
fn readiness(settings: &HttpSettings<'_>) -> Result<String, WireError> {
    let name = &settings.name;
    let address = settings.address().ok_or_else(|| {
        WireError::new(ErrorCode::InvalidArgument, format!("{name} has no HTTP port"))
            .help("to use --probe, set `http` to an address such as \"127.0.0.1:7051\"")
    })?;
    let silent = |why: &dyn std::fmt::Display| {
        WireError::new(
            ErrorCode::Unreachable,
            format!("{name} is not responding at {address}: {why}"),
        )
        .help("start the server; if it is already running, check its log")
    };
    let (is_ready, answer) = ask(&address).map_err(|error| silent(&gabion_http::with_causes(&*error)))?;
    if !answer.starts_with(&format!("{name} is ")) {
        return Err(silent(&"a different program is listening on that port"));
    }
    match is_ready {
        true => Ok(answer),
        false => Err(WireError::new(ErrorCode::Busy, answer)),
    }
}

/// Returns whether `/ready` reports success, and the text of its response.
fn ask(address: &str) -> Result<(bool, String), Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // The container may have no trusted certificates, and probes need none.
        let client = gabion_http::client().no_proxy().tls_certs_only([]).timeout(TIMEOUT);
        let response = client.build()?.get(format!("http://{address}/ready")).send().await?;
        let is_ready = response.status().is_success();
        let body = Limited::new(Response::from(response).into_body(), ANSWER_BYTES_MAX);
        let body = body
            .collect()
            .await
            .map_err(|error| error as Box<dyn Error>)?
            .to_bytes();
        Ok((is_ready, String::from_utf8_lossy(&body).trim_end().to_owned()))
    })
}
