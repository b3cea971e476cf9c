//! Connections from their first packet to their first request: handshake, certificate, first bytes of HTTP.
//!
//! Each connection takes these steps in a task of its own, so that a slow or silent one delays no other, with or without TLS.
//! Knows nothing of requests.
//!
//! Invariant: a connection holds one of the listener's slots before any of its bytes are read; a connection that is passed on has
//! begun to speak HTTP, and carries only a name that its certificate proves.

use super::budget::ListenerBudget;
use super::connection::{FIRST_WORDS_BYTES, OpenedConnection, PREFACE, ServedConnection};
use super::distribution::AssignedConnection;
use super::pauses::PauseWatch;
use rejoin_core::limits::transport::OPENING_TIMEOUT_MS;
use rejoin_security::access::Access;
use rejoin_security::authority::Realm;
use rejoin_security::connection::ConnectionInfo;
use rejoin_security::names::{NamingError, client_of, node_of};
use rejoin_security::revocation_guard::RevocationGuard;
use rejoin_security::transport::Transport;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, ServerConfig};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::Stream;
use tokio_util::either::Either;

/// How a TLS connection begins: a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// Decides which connections a listener accepts, and where rejections are recorded.
#[derive(Clone)]
pub enum Acceptor {
    Clients(Arc<Transport>, Arc<Access>),
    Peers(Arc<Transport>, Arc<Access>),
}

impl Acceptor {
    /// Reports a connection for which there was no slot.
    pub fn on_full(&self, remote: SocketAddr) {
        self.refused(remote, &Refusal::Full);
    }

    /// The current TLS configuration: a rotation applies from the next connection on.
    fn config(&self) -> Option<Arc<ServerConfig>> {
        match self {
            Self::Clients(transport, _) => transport.clients(),
            Self::Peers(transport, _) => Some(Arc::clone(&transport.peers()?.listening)),
        }
    }

    fn name(&self, certificate: &CertificateDer<'_>) -> Result<String, NamingError> {
        match self {
            Self::Clients(..) => client_of(certificate),
            Self::Peers(..) => node_of(certificate).map(|node| node.to_string()),
        }
    }

    /// Makes a connection end when a certificate presented on it is revoked.
    fn tie(&self, shown: &[CertificateDer<'_>]) -> Option<RevocationGuard> {
        match self {
            Self::Clients(transport, _) => transport.tie(Realm::Clients, shown),
            Self::Peers(transport, _) => transport.tie(Realm::Peers, shown),
        }
    }

    /// Whether a connection is authenticated. A peer also needs its handshake: a certificate does not prove membership.
    fn knows(&self, connection: &ConnectionInfo) -> bool {
        matches!(self, Self::Clients(..)) && connection.certificate.is_some()
    }

    fn versions(&self) -> HttpVersions {
        match self {
            Self::Clients(..) => HttpVersions::OneAndTwo,
            Self::Peers(..) => HttpVersions::Two,
        }
    }

    /// Reports a rejected connection to operators.
    fn refused(&self, remote: SocketAddr, why: &Refusal) {
        match (self, why) {
            (_, Refusal::Broken(error)) => {
                tracing::debug!(%remote, %error, "a connection failed during setup");
            }
            (Self::Clients(_, access), why) => {
                access.refused_client(Some(remote), &why.to_string());
            }
            (Self::Peers(_, access), why) => access.refused_peer(Some(remote), &why.to_string()),
        }
    }
}

/// Why a connection was not handed on.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    /// It ended by itself.
    #[error("the connection broke: {0}")]
    Broken(io::Error),
    #[error("it showed no certificate; give it one that an authority of this listener has signed")]
    NoCertificate,
    #[error("its certificate is not signed by an authority of this listener")]
    Stranger,
    #[error("its certificate is revoked")]
    Revoked,
    #[error("it speaks plain text, and this listener speaks TLS")]
    PlainText,
    #[error("it speaks TLS, and this node is insecure: it speaks plain text")]
    Tls,
    #[error("it does not speak HTTP/2")]
    NotHttp2,
    #[error("it does not speak HTTP")]
    NotHttp,
    #[error("the handshake failed: {0}")]
    Handshake(Error),
    #[error(transparent)]
    Naming(#[from] NamingError),
    #[error("it was not ready after {OPENING_TIMEOUT_MS} ms")]
    Slow,
    #[error("it was still opening when too many other connections arrived")]
    Crowded,
    #[error(
        "all connections of this listener are busy; close some, ask another node, or for clients raise `client_connections`"
    )]
    Full,
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        match inner {
            None => Self::Broken(error),
            Some(Error::NoCertificatesPresented) => Self::NoCertificate,
            Some(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => Self::Stranger,
            Some(Error::InvalidCertificate(CertificateError::Revoked)) => Self::Revoked,
            Some(Error::InvalidMessage(_)) => Self::PlainText,
            Some(error) => Self::Handshake(error.clone()),
        }
    }
}

/// The opened connections of one thread of a listener. `pauses` watches that thread.
pub fn incoming(
    assigned: mpsc::Receiver<AssignedConnection>,
    acceptor: Acceptor,
    unread: Arc<ListenerBudget>,
    pauses: Arc<PauseWatch>,
) -> impl Stream<Item = io::Result<ServedConnection>> {
    let opening = Opening {
        assigned,
        pauses,
        acceptor,
        unread,
        tasks: JoinSet::new(),
    };
    futures_util::stream::unfold(opening, async |mut opening| {
        Some((Ok(opening.next().await?), opening))
    })
}

/// The connections of a thread that are not ready yet, which are dropped with it.
struct Opening {
    assigned: mpsc::Receiver<AssignedConnection>,
    pauses: Arc<PauseWatch>,
    acceptor: Acceptor,
    unread: Arc<ListenerBudget>,
    tasks: JoinSet<Option<ServedConnection>>,
}

impl Opening {
    /// `None` when the listener has closed.
    async fn next(&mut self) -> Option<ServedConnection> {
        loop {
            tokio::select! {
                assigned = self.assigned.recv() => self.open(assigned?),
                Some(opened) = self.tasks.join_next() => {
                    if let Ok(Some(connection)) = opened {
                        return Some(connection);
                    }
                }
            }
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the stream of connections joins these tasks, and ends with them"
    )]
    fn open(&mut self, assigned: AssignedConnection) {
        let delay = self.pauses.watch(match self.acceptor {
            Acceptor::Clients(..) => assigned.waited_ms(),
            Acceptor::Peers(..) => 0, // A peer sends no request before its handshake is answered.
        });
        let AssignedConnection {
            stream,
            remote,
            slot,
            share,
            ..
        } = assigned;
        let (acceptor, unread) = (self.acceptor.clone(), Arc::clone(&self.unread));
        self.tasks.spawn(async move {
            let limit = Duration::from_millis(OPENING_TIMEOUT_MS);
            let opening = tokio::time::timeout(limit, open(stream, remote, &acceptor));
            let opened = tokio::select! {
                opened = opening => opened.unwrap_or(Err(Refusal::Slow)),
                () = slot.end() => Err(Refusal::Crowded),
            };
            let opened = opened
                .inspect_err(|why| acceptor.refused(remote, why))
                .ok()?;
            if acceptor.knows(&opened.info) {
                slot.connection().note_known();
            }
            Some(opened.holding(slot, share, unread.open(), delay))
        });
    }
}

async fn open(
    stream: std::net::TcpStream,
    remote: SocketAddr,
    acceptor: &Acceptor,
) -> Result<OpenedConnection, Refusal> {
    let stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    let (mut stream, certificate, revocation_guard) = match acceptor.config() {
        None => (Either::Left(stream), None, None),
        Some(config) => {
            let stream = TlsAcceptor::from(config).accept(stream).await?;
            let shown = shown(&stream);
            let certificate = shown
                .first()
                .map(|shown| acceptor.name(shown))
                .transpose()?;
            let revocation_guard = acceptor.tie(shown);
            (Either::Right(stream), certificate, revocation_guard)
        }
    };
    let first_words = read_first_words(&mut stream, acceptor.versions()).await?;
    let info = ConnectionInfo {
        remote: Some(remote),
        certificate,
    };
    Ok(OpenedConnection {
        stream,
        first_words,
        info,
        revocation_guard,
    })
}

fn shown(stream: &TlsStream<TcpStream>) -> &[CertificateDer<'static>] {
    let (_, session) = stream.get_ref();
    session.peer_certificates().unwrap_or_default()
}

/// The versions of HTTP that a listener speaks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HttpVersions {
    Two,
    OneAndTwo,
}

/// Reads the first bytes of HTTP/2, or the first of an HTTP/1 request; any other protocol is detected at its first wrong byte.
async fn read_first_words(
    stream: &mut (impl AsyncRead + Unpin),
    versions: HttpVersions,
) -> Result<Vec<u8>, Refusal> {
    let mut found = [0; FIRST_WORDS_BYTES];
    let mut length = 0;
    while length < found.len() {
        let read = stream.read(&mut found[length..]).await?;
        if read == 0 {
            return Err(Refusal::Broken(io::ErrorKind::UnexpectedEof.into()));
        }
        length += read;
        if found[0] == TLS_HANDSHAKE {
            return Err(Refusal::Tls);
        }
        let compared = length.min(PREFACE.len());
        if found[..compared] == PREFACE[..compared] {
            continue;
        }
        match versions {
            HttpVersions::Two => return Err(Refusal::NotHttp2),
            HttpVersions::OneAndTwo if found[0].is_ascii_uppercase() => break, // A method.
            HttpVersions::OneAndTwo => return Err(Refusal::NotHttp),
        }
    }
    Ok(found[..length].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::budget::ListenerBudgets;
    use crate::admission::distribution::Distributor;
    use crate::admission::slots::{ConnectionSlots, SlotBounds};
    use tokio::net::TcpListener;
    use tonic::transport::server::Connected as _;

    /// The connections of a listener with one thread.
    fn listen(
        listener: TcpListener,
        slots: Arc<ConnectionSlots>,
        acceptor: Acceptor,
        unread: Arc<ListenerBudget>,
        pauses: Arc<PauseWatch>,
    ) -> impl Stream<Item = io::Result<ServedConnection>> {
        let mut distributor = Distributor::new(listener, slots, &pauses);
        let connections = incoming(distributor.add_thread(), acceptor, unread, pauses);
        futures_util::StreamExt::take_until(connections, distributor.run(drop))
    }

    async fn refusal(bytes: &'static [u8]) -> Option<Refusal> {
        let mut bytes = bytes;
        read_first_words(&mut bytes, HttpVersions::Two).await.err()
    }

    /// The preface, and the head of an empty frame of settings.
    const SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

    #[tokio::test]
    async fn what_is_not_http2_is_told_by_its_first_wrong_byte() {
        assert!(refusal(SETTINGS).await.is_none());
        assert!(matches!(refusal(&PREFACE).await, Some(Refusal::Broken(_))));
        assert!(matches!(refusal(b"GET /").await, Some(Refusal::NotHttp2)));
        assert!(matches!(refusal(b"PRI !").await, Some(Refusal::NotHttp2)));
        assert!(matches!(
            refusal(&[TLS_HANDSHAKE, 3, 1]).await,
            Some(Refusal::Tls)
        ));
        assert!(matches!(refusal(b"PRI").await, Some(Refusal::Broken(_))));
        assert!(matches!(refusal(b"").await, Some(Refusal::Broken(_))));
    }

    #[tokio::test]
    async fn clients_may_speak_http1_whose_requests_can_be_shorter_than_the_preface() {
        let read =
            async |mut bytes: &[u8]| read_first_words(&mut bytes, HttpVersions::OneAndTwo).await;
        for bytes in [&b"GET / HTTP/1.0\r\n\r\n"[..], b"PUT /", SETTINGS] {
            assert_eq!(read(bytes).await.expect("HTTP"), bytes);
        }
        assert!(matches!(read(b"\0\0").await, Err(Refusal::NotHttp)));
    }

    #[tokio::test]
    async fn more_silent_connections_than_are_opened_at_once_do_not_stop_one_that_speaks() {
        use tokio::io::AsyncWriteExt as _;
        use tokio_stream::StreamExt as _;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let access = Arc::new(Access::for_everybody());
        let acceptor = Acceptor::Clients(Arc::new(Transport::insecure()), access);
        let slots = ConnectionSlots::new(SlotBounds { known: 1, new: 20 });
        let mut connections = Box::pin(listen(
            listener,
            slots,
            acceptor,
            ListenerBudgets::default().clients,
            PauseWatch::new(),
        ));
        let mut silent = Vec::new();
        let dialled = async {
            for _ in 0..100 {
                silent.push(TcpStream::connect(address).await.expect("accepted"));
            }
            let mut stream = TcpStream::connect(address).await.expect("accepted");
            stream.write_all(SETTINGS).await.expect("sent");
            stream
        };
        let (spoken, opened) = tokio::join!(dialled, connections.next());
        let mut opened = opened.expect("the listener goes on").expect("a connection");
        let info = opened.connect_info().info;
        assert_eq!(info.remote, spoken.local_addr().ok());
        let mut replayed = [0; SETTINGS.len()];
        opened.read_exact(&mut replayed).await.expect("replayed");
        assert_eq!(replayed, SETTINGS);
    }

    #[tokio::test]
    async fn a_request_is_told_the_name_in_the_certificate_that_its_connection_showed() {
        use rejoin_client::tls::{Tls, endpoint};
        use rejoin_security::authority::{Authority, found};
        use rejoin_security::tls::Pair;
        use rejoin_security::transport::TransportFiles;
        use rejoin_security::trust::TrustFiles;
        use std::os::unix::fs::OpenOptionsExt as _;
        use tokio_stream::StreamExt as _;
        let folder = tempfile::tempdir().expect("a folder");
        let put = |name: &str, text: &str| {
            let file = folder.path().join(name);
            let mut options = std::fs::OpenOptions::new();
            let open = options.write(true).create(true).mode(0o600).open(&file);
            io::Write::write_all(&mut open.expect("made"), text.as_bytes()).expect("written");
            file
        };
        let [(clients, ca), (peers, peer_ca)] = [Realm::Clients, Realm::Peers].map(|realm| {
            let made = found(realm, 1).expect("made");
            let loaded = Authority::load(realm, made.certificate.as_bytes(), &made.key);
            (loaded.expect("it fits"), made.certificate)
        });
        let me = rejoin_core::names::NodeId::new("n1").expect("a good name");
        let hosts = ["127.0.0.1".to_owned()];
        let server = clients.for_server(&me, &hosts, 1).expect("issued");
        let peer = peers.for_peer(&me, 1).expect("issued");
        let files = TransportFiles {
            client: Pair {
                certificate: put("n1.crt", &server.certificate),
                key: put("n1.key", &server.key),
            },
            client_trust: Some(TrustFiles {
                authorities: put("client-ca.crt", &ca),
                revoked: None,
            }),
            peer: Pair {
                certificate: put("peer.crt", &peer.certificate),
                key: put("peer.key", &peer.key),
            },
            peer_trust: TrustFiles {
                authorities: put("peer-ca.crt", &peer_ca),
                revoked: None,
            },
        };
        let transport = Arc::new(Transport::load(me, files).expect("they fit"));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("https://{}", listener.local_addr().expect("its address"));
        let acceptor = Acceptor::Clients(transport, Arc::new(Access::for_everybody()));
        let slots = ConnectionSlots::new(SlotBounds { known: 9, new: 9 });
        let mut connections = Box::pin(listen(
            listener,
            slots,
            acceptor,
            ListenerBudgets::default().clients,
            PauseWatch::new(),
        ));
        let anna = clients.for_client("anna", 1).expect("issued");
        let trusting = Tls::trusting(ca.clone()).expect("an authority");
        let showing = trusting
            .clone()
            .showing(anna.certificate, anna.key.as_bytes());
        for (tls, name) in [(showing, Some("anna".to_owned())), (trusting, None)] {
            let channel = endpoint(&url, Some(&tls))
                .expect("an address")
                .connect_lazy();
            let mut health = tonic_health::pb::health_client::HealthClient::new(channel);
            let asking = tokio::spawn(async move {
                health
                    .check(tonic_health::pb::HealthCheckRequest::default())
                    .await
                    .is_ok()
            });
            let opened = connections.next().await.expect("it goes on").expect("one");
            assert_eq!(opened.connect_info().info.certificate, name);
            asking.abort();
        }
    }
}
