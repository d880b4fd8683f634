//! A client for the Kubernetes API, which acts as the pod's service account.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Certificate, Method, StatusCode, header};
use serde_json::{Value, json};

use crate::messages::Strings;
use crate::status::{Code, Status};

const TIMEOUT: Duration = Duration::from_secs(30);

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, clap::Args)]
pub(crate) struct Kubernetes {
    /// Kubernetes namespace to work in
    #[arg(long, value_name = "NAME")]
    pub(crate) namespace: String,
    /// Host of the Kubernetes API
    #[arg(long, value_name = "HOST", env = "KUBERNETES_SERVICE_HOST")]
    api_host: String,
    /// Port of the Kubernetes API
    #[arg(long, value_name = "PORT", env = "KUBERNETES_SERVICE_PORT")]
    api_port: u16,
    /// Directory with the files ca.crt and token
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

impl Kubernetes {
    /// Returns one entry of a Secret; `None` if there is no such Secret.
    pub(crate) async fn secret(&self, name: &str, entry: &str) -> Result<Option<String>, Status> {
        let secret = match self.core(Method::GET, &format!("secrets/{name}"), None).await {
            Err(status) if status.code == Code::NotFound => return Ok(None),
            secret => secret?,
        };
        let missing = || Code::FailedPrecondition.because(format!("the Secret {name} has no text named {entry:?}"));
        secret_entry(&secret, entry).map(Some).ok_or_else(missing)
    }

    /// Returns all Secrets of the namespace, by name.
    pub(crate) async fn secrets(&self) -> Result<BTreeMap<String, Value>, Status> {
        let list = self.core(Method::GET, "secrets", None).await?;
        let named = |secret: &Value| (text(&secret["metadata"]["name"]).to_owned(), secret.clone());
        Ok(elements(&list["items"]).map(named).collect())
    }

    /// Creates a Secret, or fails with [`Code::AlreadyExists`].
    pub(crate) async fn create_secret(&self, name: &str, entries: &Strings) -> Result<(), Status> {
        self.core(Method::POST, "secrets", Some(secret(name, entries)))
            .await
            .map(drop)
    }

    /// Creates a Secret, or replaces its entries.
    pub(crate) async fn put_secret(&self, name: &str, entries: &Strings) -> Result<(), Status> {
        match self.create_secret(name, entries).await {
            Err(status) if status.code == Code::AlreadyExists => {
                let resource = format!("secrets/{name}");
                self.core(Method::PUT, &resource, Some(secret(name, entries)))
                    .await
                    .map(drop)
            }
            created => created,
        }
    }

    /// Deletes a resource such as `pods/NAME`, if it exists.
    pub(crate) async fn delete(&self, resource: &str) -> Result<(), Status> {
        match self.core(Method::DELETE, resource, None).await {
            Err(status) if status.code != Code::NotFound => Err(status),
            _ => Ok(()),
        }
    }

    /// Reads a resource of the core API group that has no namespace.
    pub(crate) async fn cluster_wide(&self, resource: &str) -> Result<Value, Status> {
        self.request(Method::GET, &format!("/api/v1/{resource}"), None).await
    }

    /// Returns the specifications of the PersistentVolumes of `driver`.
    pub(crate) async fn persistent_volumes(&self, driver: &str) -> Result<Vec<Value>, Status> {
        let list = self.cluster_wide("persistentvolumes").await?;
        let all = elements(&list["items"]).map(|volume| &volume["spec"]);
        Ok(all.filter(|spec| spec["csi"]["driver"] == driver).cloned().collect())
    }

    /// Reads a resource of the API group `apps`.
    pub(crate) async fn apps(&self, resource: &str) -> Result<Value, Status> {
        let path = format!("/apis/apps/v1/namespaces/{}/{resource}", self.namespace);
        self.request(Method::GET, &path, None).await
    }

    /// Sends a request about a resource of the core API group.
    pub(crate) async fn core(&self, method: Method, resource: &str, body: Option<Value>) -> Result<Value, Status> {
        self.request(
            method,
            &format!("/api/v1/namespaces/{}/{resource}", self.namespace),
            body,
        )
        .await
    }

    async fn request(&self, method: Method, path: &str, body: Option<Value>) -> Result<Value, Status> {
        let what = format!("the Kubernetes request {method} {path} has failed");
        let failed =
            |error: AnyError| Code::Unavailable.because(format!("{what}: {}", gabion_http::with_causes(&*error)));
        let (status, body) = self.exchange(method, path, body).await.map_err(failed)?;
        let code = match status {
            _ if status.is_success() => return Ok(body),
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT => Code::AlreadyExists,
            _ => Code::Unavailable,
        };
        let reason = body["message"].as_str().unwrap_or_default();
        Err(code.because(format!("{what} with {status}: {reason}")))
    }

    /// Uses a new connection, and reads the credentials again, because the kubelet renews them.
    async fn exchange(&self, method: Method, path: &str, body: Option<Value>) -> Result<(StatusCode, Value), AnyError> {
        let host = match self.api_host.contains(':') {
            true => format!("[{}]:{}", self.api_host, self.api_port),
            false => format!("{}:{}", self.api_host, self.api_port),
        };
        let authority = Certificate::from_pem_bundle(self.credential("ca.crt")?.as_bytes())?;
        let client = gabion_http::client()
            .no_proxy()
            .tls_certs_only(authority)
            .timeout(TIMEOUT);
        let request = (client.build()?.request(method, format!("https://{host}{path}")))
            .bearer_auth(self.credential("token")?.trim())
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.map(|body| body.to_string()).unwrap_or_default());
        let response = request.send().await?;
        let status = response.status();
        // A proxy may answer an error in plain text.
        match serde_json::from_slice(&response.bytes().await?) {
            Err(error) if status.is_success() => Err(error.into()),
            body => Ok((status, body.unwrap_or(Value::Null))),
        }
    }

    fn credential(&self, name: &str) -> Result<String, String> {
        let path = self.service_account.join(name);
        std::fs::read_to_string(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }
}

/// Returns a text field. The API omits those that are empty.
pub(crate) fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// Returns the elements of a list. The API omits lists that are empty.
pub(crate) fn elements(field: &Value) -> impl Iterator<Item = &Value> {
    field.as_array().into_iter().flatten()
}

/// Returns the status of a condition of a pod or a node.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let found = elements(&object["status"]["conditions"]).find(|condition| condition["type"] == kind);
    found.map_or("", |condition| text(&condition["status"]))
}

pub(crate) fn secret_entry(secret: &Value, entry: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(secret["data"][entry].as_str()?).ok()?).ok()
}

fn secret(name: &str, entries: &Strings) -> Value {
    let labels = json!({ "app.kubernetes.io/managed-by": "gabion-csi" });
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name, "labels": labels }, "stringData": entries })
}
