//! The listener for metrics with TLS and a token, and the expiry of certificates.

use super::{HOST, Registry, Secured};
use crate::node::metrics::{ask_over, samples};
use rejoin_core::limits::transport::{AUTHORITY_DAYS_DEFAULT, CERTIFICATE_DAYS_DEFAULT};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const TOKEN: &str = "the-token-of-the-scraper";

fn connector(registry: &Registry) -> TlsConnector {
    let authority = CertificateDer::from_pem_file(registry.path("authority/client-ca.crt"));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(authority.expect("one")).expect("an authority");
    let provider = rejoin_security::cryptography::provider();
    let config = rustls::ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions();
    let config = config.expect("versions").with_root_certificates(roots);
    TlsConnector::from(Arc::new(config.with_no_client_auth()))
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn metrics_need_the_token_probes_do_not_and_both_are_encrypted() {
    let registry = Registry::new().await;
    let (file, tls) = (registry.path("metrics-token"), registry.tls());
    rejoin_system::files::write(&file, format!("{TOKEN}\n")).expect("written");
    let settings = vec![
        ("REJOIN_METRICS", "127.0.0.1:0".to_owned()),
        ("REJOIN_METRICS_TLS", "true".to_owned()),
        ("REJOIN_METRICS_TOKEN_FILE", file.display().to_string()),
    ];
    let secured = Secured::with(registry, (1, 0), tls, settings).await;
    let address = secured.cluster.metrics(0).expect("it has the listener");
    // A handshake that never begins holds up no other.
    let _silent = TcpStream::connect(address).await.expect("it listens");
    let get = async |path: &str, headers: &str| {
        let stream = TcpStream::connect(address).await.expect("it listens");
        let name = ServerName::try_from(HOST).expect("an address");
        let stream = connector(&secured.registry).connect(name, stream).await;
        ask_over(
            stream.expect("a handshake"),
            &format!("GET {path}"),
            headers,
        )
        .await
    };
    assert_eq!(get("/startupz", "").await.status, 200);
    for wrong in ["", "Authorization: Bearer another\r\n"] {
        let page = get("/metrics", wrong).await;
        assert!(page.status == 401 && !page.body.contains("rejoin_"));
    }
    let page = get("/metrics", &format!("Authorization: Bearer {TOKEN}\r\n")).await;
    let samples = samples(&page);
    let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970");
    for (field, days) in [
        ("certificate", CERTIFICATE_DAYS_DEFAULT),
        ("peer_certificate", CERTIFICATE_DAYS_DEFAULT),
        ("peer_ca", AUTHORITY_DAYS_DEFAULT),
    ] {
        let name = "rejoin_certificate_expiry_timestamp_seconds";
        let expiry = samples[&format!("{name}{{certificate=\"{field}\"}}")];
        let days_left = (expiry - now.as_secs_f64()) / 86_400.0;
        assert_eq!(days_left.round(), f64::from(days), "{field}");
    }
    let failed = secured.cluster.stop().await.expect("it can be stopped");
    assert!(failed.is_empty());
}
