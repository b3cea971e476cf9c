//! The token that identifies a client, and the interceptor that adds it, and the cluster's origin, to every request.
//!
//! Generates no tokens, and keeps none after the client is dropped.
//!
//! Invariant: its text is in no `Debug` output, no error and no table of header compression. It is sent in plain text to
//! this machine only, unless it is marked for a private network.

use crate::origin::PinnedOrigin;
use crate::tls::{AddressError, is_secured};
use bytes::Bytes;
use rejoin_core::limits::access::CREDENTIAL_BYTES_MAX;
use std::fmt;
use std::net::IpAddr;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Uri};
use tonic::{Request, Status};
use zeroize::Zeroizing;

/// A bearer token.
#[derive(Clone, PartialEq, Eq)]
pub struct BearerToken {
    header: AsciiMetadataValue,
    is_for_private_network: bool,
}

/// The text is not a valid token. The error does not include the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this is not a token: it must be one line of printable characters, as `rejoin token new` \
     shows it"
)]
pub struct TokenError;

impl BearerToken {
    /// Parses a token, ignoring surrounding white space.
    pub fn new(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let header = Zeroizing::new(format!("Bearer {text}").into_bytes());
        let is_good = text.bytes().all(|byte| byte.is_ascii_graphic());
        if text.is_empty() || !is_good || header.len() > CREDENTIAL_BYTES_MAX {
            return Err(TokenError);
        }
        // The header is these bytes, not a copy of them, so that they go with the last of its clones.
        let mut header =
            AsciiMetadataValue::try_from(Bytes::from_owner(header)).map_err(|_| TokenError)?;
        header.set_sensitive(true);
        Ok(Self {
            header,
            is_for_private_network: false,
        })
    }

    /// Allows this token to be sent in plain text to any address, for a cluster with `plain_text = "private-network"`.
    /// Everybody who can read the network's traffic can then use it.
    pub fn for_private_network(self) -> Self {
        Self {
            is_for_private_network: true,
            ..self
        }
    }
}

impl fmt::Debug for BearerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

/// A connection on which every request carries the token, if there is one.
pub type Known = InterceptedService<Channel, Bearer>;

/// Puts the token and the origin into requests.
#[derive(Debug, Clone, Default)]
pub struct Bearer {
    token: Option<BearerToken>,
    origin: PinnedOrigin,
}

impl Bearer {
    pub fn of(token: Option<BearerToken>) -> Self {
        Self {
            token,
            origin: PinnedOrigin::default(),
        }
    }

    /// Has the requests of this and all its clones name the cluster with this origin.
    pub(crate) fn pin(&self, origin: &str) {
        self.origin.set(origin);
    }

    /// Refuses an address to which the token would travel in plain text against its owner's will.
    pub fn check_address(&self, url: &str) -> Result<(), AddressError> {
        let is_guarded = self
            .token
            .as_ref()
            .is_some_and(|token| !token.is_for_private_network);
        match is_guarded && !is_secured(url) && !is_loopback(url) {
            true => Err(AddressError::TokenInPlainText(url.to_owned())),
            false => Ok(()),
        }
    }

    pub fn on(&self, channel: &Channel) -> Known {
        InterceptedService::new(channel.clone(), self.clone())
    }
}

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(BearerToken { header, .. }) = &self.token {
            let metadata = request.metadata_mut();
            metadata.insert("authorization", header.clone());
        }
        self.origin.add_to(&mut request);
        Ok(request)
    }
}

/// Judges by the text alone: any other name than `localhost` could resolve to another machine.
fn is_loopback(url: &str) -> bool {
    let url = url.parse::<Uri>().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_leaves_this_machine_in_plain_text_only_if_it_is_for_a_private_network() {
        let token = BearerToken::new("rejoin-12ab").expect("a token");
        let private = Bearer::of(Some(token.clone().for_private_network()));
        let guarded = Bearer::of(Some(token));
        for url in [
            "http://127.0.0.2:1",
            "http://[::1]:1",
            "http://localhost:1",
            "https://db:1",
        ] {
            assert_eq!(guarded.check_address(url), Ok(()), "{url}");
        }
        for url in [
            "http://10.0.0.1:1",
            "http://localhost.example:1",
            "http://127.0.0.1@db:1",
        ] {
            assert!(guarded.check_address(url).is_err(), "{url}");
            assert_eq!(private.check_address(url), Ok(()));
            assert_eq!(Bearer::default().check_address(url), Ok(()));
        }
    }

    #[test]
    fn a_token_goes_into_the_request_and_into_no_debug_output() {
        let token = BearerToken::new(" rejoin-12ab\n").expect("a token");
        let shown = format!("{token:?} {:?}", Bearer::of(Some(token.clone())));
        assert!(!shown.contains("12ab"), "{shown}");
        let request = Bearer::of(Some(token)).call(Request::new(()));
        let request = request.expect("passed");
        assert!(!format!("{request:?}").contains("12ab"));
        let header = request.metadata().get("authorization").expect("a header");
        assert_eq!(header.to_str().ok(), Some("Bearer rejoin-12ab"));
        for bad in ["", " ", "two words", "é", &"x".repeat(CREDENTIAL_BYTES_MAX)] {
            assert_eq!(BearerToken::new(bad).err(), Some(TokenError));
        }
    }
}
