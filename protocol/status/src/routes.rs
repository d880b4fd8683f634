//! Answers one request.

use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use gabion_http::Acceptor;
use gabion_protocol::health::growth::Growth;
use gabion_protocol::health::{self, Check, HealthRecord, Overview, Severity};
use gabion_protocol::messages::master::OverviewParts;
use gabion_protocol::{ErrorCode, WireError};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri};

use crate::access::Access;
use crate::metrics::{self, Scrape};
use crate::page::{self, Page};
use crate::source::{ClusterSource, Source, Subject};

type Response = hyper::Response<Full<Bytes>>;

/// Longest wait for a master's state: half of the time that Prometheus gives a scrape.
const STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of events on the first page.
const EVENTS_FEW: u32 = 10;
/// Number of events on their own page.
const EVENTS_MANY: u32 = 200;

/// Which paths a connection may request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Everything,
    /// Only the probes, because the connection is not encrypted.
    Probes,
}

/// All that a server's HTTP port answers.
#[derive(Debug)]
pub(crate) struct Site {
    name: String,
    access: Access,
    /// `None` if the port has no certificate.
    pub(crate) https: Option<Acceptor>,
    /// Whether a port without a certificate shows other machines more than the probes.
    allows_http: bool,
    started: SystemTime,
    /// Empty while the server starts.
    pub(crate) source: OnceLock<Box<dyn Source>>,
}

impl Site {
    pub(crate) fn new(name: String, access: Access, https: Option<Acceptor>, allows_http: bool) -> Self {
        Self {
            name,
            access,
            https,
            allows_http,
            started: SystemTime::now(),
            source: OnceLock::new(),
        }
    }

    /// Returns what a client at `address` may request without TLS.
    pub(crate) fn plain_scope(&self, address: IpAddr) -> Scope {
        match self.https.is_none() && (self.allows_http || address.to_canonical().is_loopback()) {
            true => Scope::Everything,
            false => Scope::Probes,
        }
    }

    /// Returns the answer to `request`.
    pub(crate) async fn answer(&self, request: &Parts, scope: Scope) -> Response {
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            let refusal = line(
                StatusCode::METHOD_NOT_ALLOWED,
                "this port is read-only; use `gabion admin` to make changes",
            );
            return with(refusal, header::ALLOW, "GET, HEAD");
        }
        let name = &self.name;
        match (request.uri.path(), self.access.check(&request.headers)) {
            // Probes need no token, which few supervisors could send. This one runs on the threads that serve clients: if
            // these hang, it is not answered.
            ("/live", _) => line(StatusCode::OK, &format!("{name} is alive")),
            (path @ ("/ready" | "/repaired"), _) => match self.probe(path).await {
                Ok(()) => line(StatusCode::OK, &format!("{name} is ready")),
                Err(why) => line(StatusCode::SERVICE_UNAVAILABLE, &format!("{name} is not ready: {why}")),
            },
            _ if scope == Scope::Probes && self.https.is_none() => line(
                StatusCode::BAD_REQUEST,
                "without HTTPS, other machines get only /live, /ready and /repaired; set http_certificate and http_private_key on \
                 this server, or allow_http if you trust the network",
            ),
            // A client would follow a redirect silently, and keep sending its token unencrypted first.
            _ if scope == Scope::Probes => line(
                StatusCode::BAD_REQUEST,
                "this port requires HTTPS for everything except /live, /ready and /repaired; use https:// instead of http://",
            ),
            (_, Err((status @ StatusCode::UNAUTHORIZED, why))) => {
                with(line(status, why), header::WWW_AUTHENTICATE, "Basic realm=\"Gabion\"")
            }
            (_, Err((status, why))) => line(status, why),
            ("/metrics", Ok(())) => response(StatusCode::OK, Scrape::CONTENT_TYPE, self.scrape().await.into_text()),
            ("/health", Ok(())) => self.health(&request.uri).await,
            (_, Ok(())) => self.page(&request.uri).await,
        }
    }

    async fn probe(&self, path: &str) -> Result<(), String> {
        self.readiness()?;
        match self.source.get() {
            Some(source) if path == "/repaired" => source.repaired().await,
            _ => Ok(()),
        }
    }

    fn readiness(&self) -> Result<(), String> {
        self.source.get().ok_or("it is starting")?.readiness()
    }

    fn subject(&self) -> Result<Subject<'_>, WireError> {
        let starting = || WireError::new(ErrorCode::Busy, format!("{} is starting", self.name));
        Ok(self.source.get().ok_or_else(starting)?.subject())
    }

    async fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        metrics::process::measure(&mut scrape, self.started);
        scrape
            .gauge("gabion_ready", "1 if the server is ready, as reported by /ready")
            .is(self.readiness().is_ok());
        if let Some(https) = &self.https {
            let expiry = Duration::try_from(https.expiry().as_duration());
            scrape
                .gauge(
                    "gabion_http_certificate_expiry_timestamp_seconds",
                    "Unix time at which the HTTPS certificate in use expires",
                )
                .seconds(expiry.unwrap_or_default());
        }
        if let Some(source) = self.source.get() {
            source.measure(&mut scrape);
        }
        // Only the leader exports the cluster's metrics, so that no sum counts them several times.
        if let Ok(Subject::Cluster(cluster)) = self.subject()
            && cluster.is_leading()
            && let Ok(overview) = in_time(cluster.overview(OverviewParts::default())).await
            && overview.is_from_leader()
        {
            metrics::cluster::measure(&mut scrape, &overview);
            let parts = OverviewParts::default().monitoring(true);
            if let Ok(Overview { details, .. }) = in_time(cluster.overview(parts)).await {
                let help = "File data that can still be written with the default number of replicas, in bytes";
                scrape
                    .gauge("gabion_writable_bytes", help)
                    .is(details.capacity.bytes_free);
                metrics::cluster::measure_mirrors(&mut scrape, &details.mirrors);
                metrics::cluster::measure_space(&mut scrape, details.breakdown.as_ref());
                metrics::cluster::measure_growth(
                    &mut scrape,
                    &Growth::new(&overview, &details.usage_history, details.capacity),
                );
            }
        }
        scrape
    }

    async fn health(&self, uri: &Uri) -> Response {
        let overview = match self.subject() {
            Ok(Subject::Cluster(cluster)) => in_time(cluster.overview(OverviewParts::default())).await,
            Ok(Subject::Disks(_)) => {
                return line(
                    StatusCode::NOT_FOUND,
                    "only masters serve /health; use /ready to check a chunkserver",
                );
            }
            Err(error) => Err(error),
        };
        match overview {
            Ok(overview) => health_of(&overview, parameter(uri, "format")),
            Err(error) => line(StatusCode::SERVICE_UNAVAILABLE, &error.report()),
        }
    }

    async fn page(&self, uri: &Uri) -> Response {
        let page = match self.subject() {
            Ok(Subject::Cluster(cluster)) => in_time(cluster_page(cluster, uri)).await,
            Ok(Subject::Disks(disks)) => {
                Ok((uri.path() == "/").then(|| page::own_disks(&self.name, &self.readiness(), &disks)))
            }
            Err(error) => Err(error),
        };
        let (status, page) = match page {
            Ok(Some(page)) => (StatusCode::OK, page),
            Ok(None) => (StatusCode::NOT_FOUND, page::not_found()),
            Err(error) => (StatusCode::SERVICE_UNAVAILABLE, page::unavailable(&error)),
        };
        let is_still = parameter(uri, "still").is_some();
        let html = page.into_html(&self.name, jiff::Timestamp::now(), page_number(uri), is_still);
        let answer = response(status, "text/html; charset=utf-8", html);
        if is_still {
            answer
        } else {
            with(answer, header::REFRESH, page::REFRESH_SECONDS)
        }
    }
}

/// Returns the page of a master at `uri`, if there is one.
async fn cluster_page(cluster: &dyn ClusterSource, uri: &Uri) -> Result<Option<Page>, WireError> {
    let steps: Vec<_> = uri.path().split('/').skip(1).collect();
    Ok(match steps[..] {
        [""] => {
            let parts = OverviewParts::default().programs(true).space(true).monitoring(true);
            let overview = cluster.overview(parts).await?;
            let events = cluster.events(EVENTS_FEW).await?;
            Some(page::cluster(&overview, &events, page_number(uri)))
        }
        ["server", name] => {
            let overview = cluster.overview(OverviewParts::default().programs(true)).await?;
            page::server(&overview, name)
        }
        ["events"] => Some(page::events(&cluster.events(EVENTS_MANY).await?)),
        ["help", code] => {
            let overview = cluster.overview(OverviewParts::default()).await?;
            Check::named(code).map(|check| page::help(check, &overview))
        }
        _ => None,
    })
}

fn health_of(overview: &Overview, format: Option<&str>) -> Response {
    let status = match overview.worst() {
        Some(worst) if worst.severity == Severity::Error => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::OK,
    };
    match format {
        None | Some("text") => line(status, health::render(overview, true).trim_end()),
        Some("json") => {
            let mut record = serde_json::json!(HealthRecord::new(overview));
            record["schema"] = 1.into();
            response(status, "application/json", format!("{record}\n"))
        }
        Some(_) => line(StatusCode::BAD_REQUEST, "`format` must be `text` or `json`"),
    }
}

async fn in_time<T>(read: impl Future<Output = Result<T, WireError>>) -> Result<T, WireError> {
    let late = |_| {
        WireError::new(ErrorCode::Timeout, "this master timed out while reading its metadata")
            .help("try another master")
    };
    tokio::time::timeout(STATE_TIMEOUT, read).await.map_err(late)?
}

/// Returns the value of `name` in the query of `uri`. None of ours needs decoding.
fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    let mut pairs = uri
        .query()?
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find_map(|(key, value)| (key == name).then_some(value))
}

fn page_number(uri: &Uri) -> usize {
    parameter(uri, "page").and_then(|page| page.parse().ok()).unwrap_or(1)
}

pub(crate) fn line(status: StatusCode, text: &str) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{text}\n"))
}

fn response(status: StatusCode, media_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, page::POLICY.as_str()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers.into_iter()).fold(response, |response, (name, value)| with(response, name, value))
}

fn with(mut response: Response, name: HeaderName, value: &'static str) -> Response {
    response.headers_mut().insert(name, HeaderValue::from_static(value));
    response
}
