//! The listener for probes and `/metrics`. It belongs to the process: it answers before the node has started, and until the node
//! has stopped.
//!
//! `ops::probes` and `ops::metrics` make the answers.
//!
//! Invariant: probes need no token and name no bucket. Beyond loopback, `/metrics` needs the token or `metrics_open`.

use super::Services;
use super::secrets::NodeSecrets;
use crate::admission::connection_limit::{LimitedListener, TimedConnection};
use crate::config::Config;
use crate::gateway::origins::is_address;
use crate::node::Node;
use crate::ops::{metrics, probes};
use crate::plugins::host::PluginHost;
use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::Listener as _;
use http::{HeaderMap, StatusCode, header};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use rejoin_security::tokens::TokenHash;
use rejoin_security::transport::Transport;
use rejoin_system::progress::WorkProgress;
use rejoin_system::supervisor::for_request;
use rustls::ServerConfig;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

/// The buffer of a connection, which bounds the head of a request.
const BUFFER_BYTES_MAX: usize = 16 * 1024;
const NOT_OPEN: &str = "/metrics is not served beyond loopback without a token; set `metrics_token_file`, or `metrics_open = true`";
const FOREIGN_HOST: &str = "/metrics is not served under a domain name without a token; use the address, or set `metrics_token_file` or `metrics_open = true`";

/// The pages for operators.
pub struct Monitoring {
    /// Set when the node has started.
    host: OnceLock<Arc<PluginHost>>,
    start_progress: watch::Sender<Option<WorkProgress>>,
    readers: MetricsReaders,
    /// The source of the certificate, if the listener speaks TLS.
    transport: Option<Arc<Transport>>,
}

/// Who may read `/metrics`.
#[derive(Debug, PartialEq, Eq)]
enum MetricsReaders {
    Everybody,
    /// Programs on this machine, but no web page that has pointed its own domain at loopback (DNS rebinding).
    LocalPrograms,
    HoldersOf(TokenHash),
    Nobody,
}

impl Monitoring {
    pub fn new(config: &Config, secrets: &NodeSecrets) -> Arc<Self> {
        Arc::new(Self {
            host: OnceLock::new(),
            start_progress: watch::Sender::new(None),
            readers: MetricsReaders::of(config, secrets.metrics_token),
            transport: config.metrics_tls.then(|| Arc::clone(&secrets.transport)),
        })
    }

    /// The node has started, and its listeners take connections.
    pub fn on_started(&self, services: &Services) {
        self.host.get_or_init(|| Arc::clone(&services.host));
    }

    pub fn has_started(&self) -> bool {
        self.host.get().is_some()
    }

    /// Until the node has started, a probe that fails shows this on its second line.
    pub fn on_progress(&self, progress: WorkProgress) {
        self.start_progress.send_replace(Some(progress));
    }

    /// Serves the pages until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) -> ! {
        if self.readers == MetricsReaders::Nobody {
            tracing::warn!("{NOT_OPEN}");
        }
        let probe = |check: fn(Option<&Node>) -> probes::ProbeAnswer| {
            get(move |State(pages): State<Arc<Self>>| async move { pages.answer(check) })
        };
        let router = Router::new()
            .route("/livez", probe(probes::live))
            .route("/startupz", probe(probes::started))
            .route("/readyz", get(readiness))
            .route("/metrics", get(scrape))
            .with_state(Arc::clone(&self));
        let mut listener = LimitedListener::new(listener);
        loop {
            let (connection, _) = listener.accept().await;
            let serving = serve_connection(connection, self.acceptor(), router.clone());
            drop(for_request("a connection for metrics", serving));
        }
    }

    fn answer(&self, check: fn(Option<&Node>) -> probes::ProbeAnswer) -> Response {
        match check(self.host.get().map(|host| &*host.node)) {
            Ok(state) => text(StatusCode::OK, state),
            Err(why) => {
                let body = match *self.start_progress.borrow() {
                    Some(progress) if !self.has_started() => format!("{why}\n{progress}"),
                    _ => why,
                };
                text(StatusCode::SERVICE_UNAVAILABLE, &body)
            }
        }
    }

    /// With the current certificate of the client listener.
    fn acceptor(&self) -> Option<TlsAcceptor> {
        let mut config = ServerConfig::clone(&*self.transport.as_ref()?.clients()?);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Some(TlsAcceptor::from(Arc::new(config)))
    }
}

impl MetricsReaders {
    fn of(config: &Config, token: Option<TokenHash>) -> Self {
        let is_local = config.metrics.is_some_and(|at| at.ip().is_loopback());
        match token {
            Some(token) => Self::HoldersOf(token),
            None if config.metrics_open || (is_local && config.metrics_tls) => Self::Everybody,
            None if is_local => Self::LocalPrograms,
            None => Self::Nobody,
        }
    }

    /// The answer to a request that may not read the page.
    fn refusal(&self, headers: &HeaderMap) -> Option<Response> {
        match self {
            Self::Everybody => None,
            Self::LocalPrograms => {
                names_a_domain(headers).then(|| text(StatusCode::FORBIDDEN, FOREIGN_HOST))
            }
            // Hashes are compared, so the time taken says nothing about the token.
            Self::HoldersOf(token) if bearer(headers) == Some(*token) => None,
            Self::HoldersOf(_) => {
                let fix =
                    "send the token of `metrics_token_file` as `Authorization: Bearer <token>`";
                let refusal = text(StatusCode::UNAUTHORIZED, fix);
                Some(([(header::WWW_AUTHENTICATE, "Bearer")], refusal).into_response())
            }
            Self::Nobody => Some(text(StatusCode::FORBIDDEN, NOT_OPEN)),
        }
    }
}

/// Whether `Host` is a name that anybody could own. A name without a dot, such as that of this machine, is not.
fn names_a_domain(headers: &HeaderMap) -> bool {
    headers.get(header::HOST).is_some_and(|host| {
        let host = String::from_utf8_lossy(host.as_bytes());
        host.contains('.') && !is_address(&host)
    })
}

fn bearer(headers: &HeaderMap) -> Option<TokenHash> {
    let credential = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = credential.split_once(' ')?;
    let is_bearer = scheme.eq_ignore_ascii_case("bearer");
    is_bearer.then(|| TokenHash::of(token.trim().as_bytes()))
}

/// The connection has its own deadline, which also bounds the handshake.
async fn serve_connection(connection: TimedConnection, tls: Option<TlsAcceptor>, router: Router) {
    let stream = match tls {
        None => Either::Left(connection),
        Some(tls) => match tls.accept(connection).await {
            Ok(stream) => Either::Right(stream),
            Err(error) => {
                return tracing::debug!(%error, "a handshake on the metrics listener failed");
            }
        },
    };
    let serving = http1::Builder::new()
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    if let Err(error) = serving.await {
        tracing::debug!(%error, "a connection to the metrics listener failed");
    }
}

async fn readiness(State(pages): State<Arc<Monitoring>>, uri: http::Uri) -> Response {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    if parameters.any(|parameter| parameter == "allow=read-only") {
        pages.answer(probes::ready_or_read_only)
    } else {
        pages.answer(probes::ready)
    }
}

async fn scrape(State(pages): State<Arc<Monitoring>>, headers: HeaderMap) -> Response {
    if let Some(refusal) = pages.readers.refusal(&headers) {
        return refusal;
    }
    let Some(host) = pages.host.get() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, probes::OPENING);
    };
    let page = metrics::collect(host).await.map(|page| page.finish());
    match page {
        Ok(Ok(page)) => ([(header::CONTENT_TYPE, CONTENT_TYPE)], page).into_response(),
        Ok(Err(error)) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}

fn text(status: StatusCode, line: &str) -> Response {
    (status, format!("{line}\n")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_loopback_metrics_are_open_only_when_asked_for() {
        let refusal = |address: &str, metrics_open| {
            let config = Config {
                metrics: address.parse().ok(),
                metrics_open,
                ..Config::plain("n1".to_owned(), "data".into())
            };
            let refusal = MetricsReaders::of(&config, None).refusal(&HeaderMap::new());
            refusal.map(|refusal| refusal.status())
        };
        assert_eq!(refusal("127.0.0.1:9464", false), None);
        for address in ["0.0.0.0:9464", "10.0.0.1:9464", "[::]:9464"] {
            assert_eq!(refusal(address, false), Some(StatusCode::FORBIDDEN));
            assert_eq!(refusal(address, true), None);
        }
    }
}
