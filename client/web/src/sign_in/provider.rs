//! Speaks OpenID Connect: the code flow with PKCE, and refresh tokens.
//!
//! The provider's description and keys are fetched again for each token, so it can rotate its keys at any time.

use std::error::Error;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use gabion_client::terminal::Failure;
use gabion_http::with_causes;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text_file;
use hyper::StatusCode;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreGenderClaim, CoreProviderMetadata, CoreTokenResponse,
};
use openidconnect::{
    AdditionalClaims, AsyncHttpClient, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce,
    OAuth2TokenResponse as _, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope,
    SubjectIdentifier, TokenResponse as _, UserInfoClaims,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::people::Person;
use crate::args::ProviderOptions;
use crate::problem::{Problem, Result};

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a description serves for sending people to the provider. Anybody can ask for that.
const DESCRIPTION_TIME: Duration = Duration::from_secs(60);

type Registered =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;

/// A sign-in that has begun.
#[derive(Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) state: String,
    nonce: String,
    verifier: String,
    pub(super) return_to: String,
}

/// What the provider has said about a person.
#[derive(Serialize, Deserialize)]
pub(super) struct Confirmed {
    pub(super) person: Person,
    pub(super) subject: String,
    refresh_token: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims(Map<String, Value>);

impl AdditionalClaims for OtherClaims {}

struct Http(reqwest::Client);

impl<'c> AsyncHttpClient<'c> for Http {
    type Error = reqwest::Error;
    type Future = futures_util::future::BoxFuture<'c, Result<HttpResponse, reqwest::Error>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let received = self.0.execute(request.try_into()?).await?;
            let (status, headers) = (received.status(), received.headers().clone());
            let mut response = HttpResponse::new(received.bytes().await?.into());
            (*response.status_mut(), *response.headers_mut()) = (status, headers);
            Ok(response)
        })
    }
}

pub(crate) struct Provider {
    http: Http,
    issuer: IssuerUrl,
    client_id: String,
    secret: Option<ClientSecret>,
    callback: RedirectUrl,
    user_claim: String,
    groups_claim: String,
    scopes: Vec<String>,
    recheck: Duration,
    description: Mutex<Option<(Instant, CoreProviderMetadata)>>,
}

impl Provider {
    pub(crate) fn new(options: &ProviderOptions, callback: String) -> Result<Self, Failure> {
        let secret = options.client_secret_file.as_ref().map(|path| {
            let text = text_file::read(path).map_err(|error| Failure::local("read", path.display(), &error))?;
            Ok::<_, Failure>(ClientSecret::new(text.trim().to_owned()))
        });
        let http = gabion_http::client().timeout(TIMEOUT).build();
        let help = "install the system's CA certificates, or name a file with them in SSL_CERT_FILE";
        Ok(Self {
            http: Http(
                http.map_err(|error| Failure::usage(format!("cannot prepare HTTPS: {}", with_causes(&error)), help))?,
            ),
            issuer: IssuerUrl::new(options.issuer.clone().unwrap_or_default()).map_err(Failure::defect)?,
            client_id: options.client_id.clone(),
            secret: secret.transpose()?,
            callback: RedirectUrl::new(callback).map_err(Failure::defect)?,
            user_claim: options.user_claim.clone(),
            groups_claim: options.groups_claim.clone(),
            scopes: options.scope.clone(),
            recheck: options.recheck.0,
            description: Mutex::default(),
        })
    }

    /// Whether the provider must be asked again about a person whom it has confirmed at `checked_ms`.
    pub(super) fn is_due(&self, checked_ms: i64) -> bool {
        u128::from(wall_ms().abs_diff(checked_ms)) >= self.recheck.as_millis()
    }

    /// Fails if the provider cannot be reached, or calls itself by another name.
    pub(crate) async fn check(&self) -> Result<()> {
        self.describe().await.map(drop)
    }

    async fn describe(&self) -> Result<CoreProviderMetadata> {
        let description = Box::pin(CoreProviderMetadata::discover_async(self.issuer.clone(), &self.http))
            .await
            .map_err(|error| unreachable(&error))?;
        *self.description.lock() = Some((Instant::now(), description.clone()));
        Ok(description)
    }

    fn registered(&self, description: CoreProviderMetadata) -> Box<Registered> {
        let methods = description.token_endpoint_auth_methods_supported();
        let has_basic =
            methods.is_none_or(|methods| methods.iter().any(|method| method.as_ref() == "client_secret_basic"));
        let client =
            CoreClient::from_provider_metadata(description, ClientId::new(self.client_id.clone()), self.secret.clone());
        Box::new(
            client
                .set_redirect_uri(self.callback.clone())
                .set_auth_type(if has_basic {
                    AuthType::BasicAuth
                } else {
                    AuthType::RequestBody
                }),
        )
    }

    /// Returns the address at which a person signs in, and what must be remembered until they return.
    pub(super) async fn begin(&self, return_to: String) -> Result<(String, Attempt)> {
        let known = self
            .description
            .lock()
            .clone()
            .filter(|(since, _)| since.elapsed() < DESCRIPTION_TIME);
        let description = match known {
            Some((_, description)) => description,
            None => self.describe().await?,
        };
        let mut scopes = self.scopes.clone();
        if scopes.is_empty() {
            let has_groups = description
                .scopes_supported()
                .is_some_and(|scopes| scopes.iter().any(|scope| scope.as_str() == "groups"));
            scopes.extend(
                ["profile", "email"]
                    .into_iter()
                    .chain(has_groups.then_some("groups"))
                    .map(str::to_owned),
            );
        }
        let ((challenge, verifier), client) = (PkceCodeChallenge::new_random_sha256(), self.registered(description));
        let request = client.authorize_url(
            CoreAuthenticationFlow::AuthorizationCode,
            CsrfToken::new_random,
            Nonce::new_random,
        );
        let scopes = scopes.into_iter().filter(|scope| scope != "openid").map(Scope::new);
        let (address, state, nonce) = request.add_scopes(scopes).set_pkce_challenge(challenge).url();
        let (state, nonce, verifier) = (state.into_secret(), nonce.secret().clone(), verifier.into_secret());
        Ok((
            address.into(),
            Attempt {
                state,
                nonce,
                verifier,
                return_to,
            },
        ))
    }

    /// Exchanges the `code` with which a person has returned.
    pub(super) async fn finish(&self, attempt: &Attempt, code: String) -> Result<Confirmed> {
        let client = self.registered(self.describe().await?);
        let request = client
            .exchange_code(AuthorizationCode::new(code))
            .map_err(|error| refused(&error))?;
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(attempt.verifier.clone()));
        let tokens = Box::pin(request.request_async(&self.http))
            .await
            .map_err(|error| refused(&error))?;
        let claims = self.verified_claims(&client, &tokens, Some(&attempt.nonce))?;
        let subject = claims
            .get("sub")
            .and_then(Value::as_str)
            .ok_or_else(|| rejection("it has sent no ID token"))?
            .to_owned();
        self.confirm(&client, &tokens, subject, claims).await
    }

    /// Asks about a person again. Returns `None` if they have to sign in for that.
    pub(super) async fn refresh(&self, old: &Confirmed) -> Result<Option<Confirmed>> {
        let Some(token) = old.refresh_token.clone().map(RefreshToken::new) else {
            return Ok(None);
        };
        let client = self.registered(self.describe().await?);
        let request = client.exchange_refresh_token(&token).map_err(|error| refused(&error))?;
        let tokens = match Box::pin(request.request_async(&self.http)).await {
            Err(RequestTokenError::ServerResponse(_)) => return Ok(None),
            tokens => tokens.map_err(|error| unreachable(&error))?,
        };
        let claims = self.verified_claims(&client, &tokens, None)?;
        if claims.get("sub").is_some_and(|subject| *subject != old.subject) {
            return Ok(None);
        }
        let mut confirmed = self.confirm(&client, &tokens, old.subject.clone(), claims).await?;
        confirmed.refresh_token.get_or_insert_with(|| token.into_secret());
        Ok(Some(confirmed))
    }

    /// Returns the claims of the ID token, or none if there is no such token. A refreshed one needs no `nonce`.
    fn verified_claims(
        &self,
        client: &Registered,
        tokens: &CoreTokenResponse,
        nonce: Option<&str>,
    ) -> Result<Map<String, Value>> {
        let Some(token) = tokens.id_token() else {
            return Ok(Map::new());
        };
        let has_nonce = |found: Option<&Nonce>| match nonce
            .is_none_or(|nonce| found.is_some_and(|found| found.secret() == nonce))
        {
            true => Ok(()),
            false => Err("the token belongs to another sign-in".to_owned()),
        };
        let verifier = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = token.claims(&verifier, has_nonce).map_err(|error| refused(&error))?;
        if claims
            .authorized_party()
            .map_or_else(|| claims.audiences().len() > 1, |party| **party != self.client_id)
        {
            return Err(rejection("the token was issued to another application"));
        }
        let payload = token
            .to_string()
            .split('.')
            .nth(1)
            .and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
        serde_json::from_slice(&payload.unwrap_or_default()).map_err(|error| refused(&error))
    }

    /// Reads the user name and the groups. Many providers put them only into their answer about the user.
    async fn confirm(
        &self,
        client: &Registered,
        tokens: &CoreTokenResponse,
        subject: String,
        mut claims: Map<String, Value>,
    ) -> Result<Confirmed> {
        if [&self.user_claim, &self.groups_claim]
            .iter()
            .any(|name| claim(&claims, name).is_none())
            && let Ok(request) = client.user_info(
                tokens.access_token().clone(),
                Some(SubjectIdentifier::new(subject.clone())),
            )
        {
            let more: UserInfoClaims<OtherClaims, CoreGenderClaim> = Box::pin(request.request_async(&self.http))
                .await
                .map_err(|error| unreachable(&error))?;
            if let Ok(Value::Object(more)) = serde_json::to_value(more) {
                claims = more.into_iter().chain(claims).collect();
            }
        }
        let person = person(&claims, &self.user_claim, &self.groups_claim)?;
        let refresh_token = tokens.refresh_token().map(|token| token.secret().clone());
        Ok(Confirmed {
            person,
            subject,
            refresh_token,
        })
    }
}

fn claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let nested = || {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    };
    claims.get(name).or_else(nested)
}

fn person(claims: &Map<String, Value>, user_claim: &str, groups_claim: &str) -> Result<Person> {
    let Some(name) = claim(claims, user_claim).and_then(Value::as_str) else {
        let present = Vec::from_iter(claims.keys().map(String::as_str)).join(", ");
        return Err(rejection(&format!(
            "it has not sent the claim {user_claim}, but only {present}"
        )));
    };
    if user_claim == "email"
        && claims
            .get("email_verified")
            .is_some_and(|verified| *verified == false || *verified == "false")
    {
        return Err(rejection("it has not verified your email address"));
    }
    let groups = match claim(claims, groups_claim) {
        Some(Value::Array(groups)) => groups.iter().filter_map(Value::as_str).collect(),
        Some(Value::Object(groups)) => groups.keys().map(String::as_str).collect(),
        group => Vec::from_iter(group.and_then(Value::as_str)),
    };
    // Keycloak writes a group as a path, which counts with and without its first slash.
    let groups = groups
        .into_iter()
        .flat_map(|group| group.strip_prefix('/').into_iter().chain([group]))
        .map(str::to_owned);
    Ok(Person {
        name: name.to_owned(),
        groups: groups.collect(),
    })
}

fn unreachable(error: &dyn Error) -> Problem {
    Problem::unavailable(format!("The sign-in provider cannot be used: {}.", with_causes(error)))
}

fn refused(error: &dyn Error) -> Problem {
    rejection(&with_causes(error))
}

fn rejection(why: &str) -> Problem {
    tracing::warn!(why, "a sign-in has failed");
    Problem::new(
        StatusCode::UNAUTHORIZED,
        format!("The provider's answer does not sign you in: {why}."),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_read_in_the_forms_that_providers_use() {
        let read =
            |claims: Value, groups| person(claims.as_object().unwrap(), "email", groups).map(|person| person.groups);
        for (groups, name) in [
            (json!({"groups": ["lab"]}), "groups"),
            (json!({"groups": "lab"}), "groups"),
            (json!({"realm_access": {"roles": ["lab"]}}), "realm_access.roles"),
            (
                json!({"https://example.net/roles": {"lab": {}}}),
                "https://example.net/roles",
            ),
        ] {
            let mut claims = groups;
            claims["email"] = "ann@example.net".into();
            assert_eq!(read(claims, name).unwrap(), ["lab"], "{name}");
        }
        let as_path = json!({"email": "ann@example.net", "groups": ["/lab"]});
        assert_eq!(read(as_path, "groups").unwrap(), ["lab", "/lab"]);
        assert!(read(json!({"email": "ann@example.net", "email_verified": false}), "groups").is_err());
        assert!(
            read(json!({"sub": "1"}), "groups")
                .unwrap_err()
                .message
                .contains("but only sub")
        );
    }
}
