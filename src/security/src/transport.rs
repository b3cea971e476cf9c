//! The current certificates of one node, for its clients and for its peers.
//!
//! Opens no connection and starts no task; the caller triggers each reload of the files.
//!
//! Invariant: both kinds of connections are secured or neither is, and no registered connection outlives the reload that revokes
//! its certificate.

use crate::authority::Realm;
use crate::revocation::Shown;
use crate::revocation_guard::{RevocationGuard, RevocationGuards};
use crate::rotation::Rotating;
use crate::tls::{ClientKeys, Pair, PeerKeys, TlsError, for_clients, for_peers};
use crate::trust::{Trust, TrustFiles};
use rejoin_core::names::NodeId;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;

/// Where certificates and keys are found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransportFiles {
    /// The certificate and key for client connections.
    pub client: Pair,
    /// The authorities for client certificates; `None`: clients present none.
    pub client_trust: Option<TrustFiles>,
    /// The certificate and key for peer connections.
    pub peer: Pair,
    /// The authorities for node certificates.
    pub peer_trust: TrustFiles,
}

/// How the connections of a node are secured.
pub struct Transport {
    secured: Option<Secured>,
}

struct Secured {
    clients: Rotating<ClientKeys, TlsError>,
    peers: Rotating<PeerKeys, TlsError>,
    open_clients: Arc<RevocationGuards>,
    open_peers: Arc<RevocationGuards>,
}

impl Transport {
    /// A transport without encryption or authentication.
    pub fn insecure() -> Self {
        Self { secured: None }
    }

    /// Reads and validates all files.
    pub fn load(me: NodeId, files: TransportFiles) -> Result<Self, TlsError> {
        let TransportFiles {
            client,
            client_trust,
            peer,
            peer_trust,
        } = files;
        let mut watched = vec![client.certificate.clone(), client.key.clone()];
        watched.extend(client_trust.iter().flat_map(TrustFiles::watched));
        let make = move || for_clients(&client, client_trust.as_ref());
        let clients = Rotating::start(watched, make)?;
        let mut watched = vec![peer.certificate.clone(), peer.key.clone()];
        watched.extend(peer_trust.watched());
        let certificate = peer.certificate.clone();
        let make = move || for_peers(&me, &peer, &peer_trust);
        let peers = Rotating::start(watched, make)?;
        if peers.current().is_revoked {
            return Err(TlsError::Revoked { file: certificate });
        }
        Ok(Self {
            secured: Some(Secured {
                clients,
                peers,
                open_clients: Arc::default(),
                open_peers: Arc::default(),
            }),
        })
    }

    /// The configuration of the client listener; `None` if it uses plain text.
    pub fn clients(&self) -> Option<Arc<ServerConfig>> {
        let secured = self.secured.as_ref()?;
        Some(Arc::clone(&secured.clients.current().listening))
    }

    /// For connections between nodes; none if they are plain text.
    pub fn peers(&self) -> Option<Arc<PeerKeys>> {
        Some(self.secured.as_ref()?.peers.current())
    }

    /// Registers an open connection under the certificates that its other end presented; `None` if it presented none.
    pub fn tie(&self, realm: Realm, chain: &[CertificateDer<'_>]) -> Option<RevocationGuard> {
        let secured = self.secured.as_ref().filter(|_| !chain.is_empty())?;
        let revocation_guard = secured.open(realm).tie(chain);
        // A revocation list may have been loaded since the handshake.
        secured.cut(realm);
        Some(revocation_guard)
    }

    /// Reloads changed files, logs the change, and ends the connections whose certificates are now revoked. Reads files: not for
    /// asynchronous threads.
    pub fn look_again(&self) {
        let Some(secured) = &self.secured else {
            return;
        };
        let looked = [
            (Realm::Clients, "clients", secured.clients.look_again()),
            (Realm::Peers, "nodes", secured.peers.look_again()),
        ];
        for (realm, whose, looked) in looked {
            match looked {
                None => {}
                Some(Ok(())) => secured.taken(realm, whose),
                Some(Err(error)) => {
                    let error = error.to_string();
                    tracing::error!(
                        whose,
                        error,
                        "cannot load the changed certificate files; keeping the previous \
                         certificates"
                    );
                }
            }
        }
    }
}

impl Secured {
    fn open(&self, realm: Realm) -> &Arc<RevocationGuards> {
        match realm {
            Realm::Clients => &self.open_clients,
            Realm::Peers => &self.open_peers,
        }
    }

    /// Ends the connections whose certificates are revoked; returns their number.
    fn cut(&self, realm: Realm) -> usize {
        let by = |trust: &Trust| {
            let is_revoked = |shown: &Shown| trust.is_revoked(shown);
            self.open(realm).cut(is_revoked)
        };
        match realm {
            Realm::Clients => self.clients.current().trust.as_ref().map_or(0, by),
            Realm::Peers => by(&self.peers.current().dialling.trust),
        }
    }

    fn taken(&self, realm: Realm, whose: &str) {
        let revoked = match realm {
            Realm::Clients => {
                let current = self.clients.current();
                current.trust.as_ref().map_or(0, Trust::revoked_count)
            }
            Realm::Peers => self.peers.current().dialling.trust.revoked_count(),
        };
        tracing::info!(
            whose,
            revoked,
            "new certificates are used for new connections"
        );
        let closed = self.cut(realm);
        if closed > 0 {
            tracing::warn!(
                whose,
                closed,
                "closing connections whose certificates are revoked"
            );
        }
        if realm == Realm::Peers && self.peers.current().is_revoked {
            tracing::error!(
                "this node's own certificate is revoked, so other nodes refuse its connections; create a new one with `rejoin cert node`"
            );
        }
    }
}
