//! Loads and reloads the node's certificates, and presents them to the peers that it dials.
//!
//! `security` defines the certificates; `server::peer_service` and `handshake` decide which peers are accepted.
//!
//! Invariant: a change of the files breaks no connection that is open.

use crate::config::{Config, ConfigError, PlainTextMode};
use rejoin_core::limits::transport::KEYS_INTERVAL_MS;
use rejoin_core::names::NodeId;
use rejoin_security::authority::Realm;
use rejoin_security::files;
use rejoin_security::names::PEER_HOST;
use rejoin_security::revocation_guard::RevocationGuard;
use rejoin_security::tls::TlsError;
use rejoin_security::transport::Transport;
use rejoin_security::verifier::PeerVerifier;
use rejoin_system::supervisor::blocking;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::VerifierBuilderError;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};
use webpki::{EndEntityCert, KeyUsage};

/// Why the certificates prevent a node from starting. Nothing was created on the disk.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("`[tls]`: {0}")]
    Tls(#[from] TlsError),
}

/// Why there is no connection to a peer. A retry is safe.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("`peer_ca`: {0}")]
    Authorities(#[from] VerifierBuilderError),
    #[error(transparent)]
    Transport(#[from] tonic::transport::Error),
}

/// Reads and validates the certificates that the configuration names.
pub fn load(config: &Config) -> Result<Transport, LoadError> {
    let Some(files) = config.transport_files()? else {
        let exposed_to = match config.plain_text {
            Some(PlainTextMode::PrivateNetwork) => "who can reach it over the network",
            None => "on this machine",
        };
        tracing::warn!(
            "this node is insecure: it uses plain text, and anyone {exposed_to} can read and write all data"
        );
        return Ok(Transport::insecure());
    };
    Ok(Transport::load(config.node_id()?, files)?)
}

/// The earliest expiry of the certificates in a file, in seconds since 1970; none if the file cannot be read.
pub fn expiry(file: &Path) -> Option<u64> {
    let chain = files::certificates(file, &files::read(file).ok()?).ok()?;
    chain.iter().filter_map(not_after).min()
}

/// webpki has no accessor for the validity, but names its end when asked to verify at a later time.
fn not_after(certificate: &CertificateDer<'_>) -> Option<u64> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let (never, usage) = (
        UnixTime::since_unix_epoch(Duration::MAX),
        KeyUsage::server_auth(),
    );
    match parsed
        .verify_for_usage(&[], &[], &[], never, usage, None, None)
        .err()?
    {
        webpki::Error::CertExpired { not_after, .. } => Some(not_after.as_secs()),
        _ => None,
    }
}

/// Checks the files every few seconds and on SIGHUP, until told to stop.
///
/// Listens from this call on: a SIGHUP that came before the task had run would end the process.
pub fn keep_fresh(
    transport: Arc<Transport>,
    stopping: watch::Receiver<bool>,
) -> impl Future<Output = ()> {
    let asked = signal(SignalKind::hangup())
        .inspect_err(|error| tracing::warn!(%error, "cannot listen for SIGHUP"))
        .ok();
    look_when(asked, transport, stopping)
}

async fn look_when(
    mut asked: Option<Signal>,
    transport: Arc<Transport>,
    mut stopping: watch::Receiver<bool>,
) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(KEYS_INTERVAL_MS)) => {}
            () = received(&mut asked) => tracing::info!("SIGHUP: checking the certificates for changes"),
            _ = stopping.wait_for(|stop| *stop) => return,
        }
        let transport = Arc::clone(&transport);
        let looked = blocking("a look at the certificates", move || transport.look_again());
        tokio::select! {
            looked = looked => if let Err(error) = looked {
                tracing::error!(%error, "cannot check the certificates for changes");
            },
            // A hanging disk must not delay shutdown.
            _ = stopping.wait_for(|stop| *stop) => return,
        }
    }
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

/// A connection to a peer, and the node that its certificate names.
pub struct Connected {
    pub channel: Channel,
    /// None on an insecure connection.
    pub certificate: Option<NodeId>,
    /// Fires when that certificate is revoked.
    pub revocation_guard: Option<RevocationGuard>,
}

/// Connects as this node. With certificates, the peer must be `expected` if that is given, also when the channel reconnects.
pub async fn connect(
    transport: &Transport,
    endpoint: Endpoint,
    expected: Option<&NodeId>,
) -> Result<Connected, ConnectError> {
    let Some(keys) = transport.peers() else {
        return Ok(Connected {
            channel: endpoint.connect().await?,
            certificate: None,
            revocation_guard: None,
        });
    };
    let dialling = &keys.dialling;
    let verifier = PeerVerifier::of(expected, &dialling.trust)?;
    let verifier = Arc::new(verifier);
    let identity = Identity::from_pem(&dialling.certificate_pem, &dialling.key_pem);
    let tls = ClientTlsConfig::new()
        .domain_name(PEER_HOST)
        .identity(identity);
    let endpoint = endpoint.tls_config_with_verifier(tls, verifier.clone())?;
    let channel = endpoint.connect().await?;
    Ok(Connected {
        channel,
        certificate: verifier.node().cloned(),
        revocation_guard: transport.tie(Realm::Peers, verifier.chain()),
    })
}

/// The URL for a peer's `host:port`, with the scheme of this node's transport.
pub fn peer_url(transport: &Transport, address: &str) -> String {
    match transport.peers() {
        Some(_) => format!("https://{address}"),
        None => format!("http://{address}"),
    }
}
