//! Delivers a notification to a webhook. The path of its URL is often a secret, so messages name only the host.

use std::path::Path;

use gabion_client::terminal::Failure;
use gabion_http::with_causes;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Certificate, Client, Url};

const CERTIFICATES_HELP: &str =
    "install the package ca-certificates, or name a file of PEM certificates with --ca-file";

pub(super) struct Webhook {
    url: Url,
    client: Client,
}

impl Webhook {
    /// Checks `url`. For HTTPS, it reads the trusted certificates from `ca_file`, or else from the system.
    pub(super) fn new(url: &str, ca_file: Option<&Path>) -> Result<Self, Failure> {
        let is_valid = |url: &Url| ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@');
        let url = Url::parse(url).ok().filter(is_valid).ok_or_else(|| {
            Failure::usage(
                "the webhook is not an http or https URL without a user name",
                "use a URL such as https://host/path, or --command with curl if the receiver needs a password",
            )
        })?;
        let client = gabion_http::client()
            .no_proxy()
            .user_agent(concat!("gabion/", env!("CARGO_PKG_VERSION")));
        // Notifications are rare, so an idle connection would often be dead.
        let client = client.pool_max_idle_per_host(0);
        let client = match ca_file {
            _ if url.scheme() == "http" => client.tls_certs_only([]),
            Some(file) => client.tls_certs_only(certificates(file)?),
            None => client,
        };
        let client = client.build().map_err(|error| {
            Failure::usage(
                format!("cannot prepare HTTPS: {}", with_causes(&error)),
                CERTIFICATES_HELP,
            )
        })?;
        Ok(Self { url, client })
    }

    /// Posts `json`. Fails with the reason if it was not accepted. Redirects are not followed.
    pub(super) async fn post(&self, json: String) -> Result<(), String> {
        let (request, host) = (self.client.post(self.url.clone()), self.url.authority());
        match request.header(CONTENT_TYPE, "application/json").body(json).send().await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(format!("{host} answered {}", response.status())),
            Err(error) => Err(format!(
                "the request to {host} failed: {}",
                with_causes(&error.without_url())
            )),
        }
    }
}

fn certificates(file: &Path) -> Result<Vec<Certificate>, Failure> {
    let pem = std::fs::read(file).map_err(|error| Failure::local("read", file.display(), &error))?;
    let found = Certificate::from_pem_bundle(&pem)
        .ok()
        .filter(|found| !found.is_empty());
    found.ok_or_else(|| Failure::usage(format!("{} has no certificate", file.display()), CERTIFICATES_HELP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_urls_are_refused_without_being_shown() {
        assert!(Webhook::new("http://[::1]:81/a/b?c=d", None).is_ok());
        for url in [
            "/secret",
            "localhost/secret",
            "ftp://localhost/secret",
            "http://ann:secret@localhost/",
            "http://localhost:99999/secret",
        ] {
            let refusal = Webhook::new(url, None).err().unwrap();
            assert!(!refusal.report().unwrap().contains("secret"), "{url}");
        }
    }
}
