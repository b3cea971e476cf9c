//! The TLS settings of a client: trusted authorities and the client certificate.
//!
//! Certificates are given as PEM bytes, or as files that are reloaded when they change. Only the given authorities are
//! trusted; the system's trust store is not used.
//!
//! Invariant: with certificates no connection is made in plain text, whatever the ring says, and none without an authority.

use rejoin_core::limits::transport::{
    CLIENT_CONNECTION_WINDOW_BYTES, CLIENT_STREAM_WINDOW_BYTES, KEY_FILE_BYTES_MAX,
};
use rejoin_core::pem;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use zeroize::Zeroizing;

/// The authorities that a client trusts, and the certificate that it presents.
#[derive(Clone, PartialEq, Eq)]
pub struct Tls {
    authorities: Vec<u8>,
    /// A certificate with its chain, and its key.
    shown: Option<(Vec<u8>, Zeroizing<Vec<u8>>)>,
    /// The files that these settings were read from.
    files: Option<TlsFiles>,
}

/// The paths of the certificates and keys; PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub authorities: PathBuf,
    /// A certificate with its chain, and its key, which only its owner may read.
    pub shown: Option<(PathBuf, PathBuf)>,
}

/// An address or certificates that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("{0:?} is not an address like http://127.0.0.1:7001")]
    Unreadable(String),
    #[error("{0:?} is plain text, and this client was given authorities; use https://")]
    PlainText(String),
    #[error(
        "no certificate authority is configured for {0:?}; give the authority that signed its \
         certificate (`--ca`)"
    )]
    NoAuthority(String),
    #[error(
        "the token is not sent to {0:?}, which is plain text and not this machine; use https://, or if you trust the network, `--plain-text private-network` (in Rust, `BearerToken::for_private_network`)"
    )]
    TokenInPlainText(String),
    #[error("the authorities hold no certificate in PEM form, or a damaged one")]
    Authorities,
    #[error("the client's certificate and key cannot be used: {0}")]
    Identity(String),
    #[error("{file}: {why}")]
    File { file: PathBuf, why: String },
}

impl Tls {
    /// Trusts servers whose certificates these authorities have signed; PEM, one or several.
    pub fn trusting(authorities: impl Into<Vec<u8>>) -> Result<Self, AddressError> {
        let saved: Vec<u8> = authorities.into();
        let authorities = pem::decoded(&saved);
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&authorities).collect();
        let found = found.map_or(0, |found| found.len());
        if found == 0 || pem::check_found(&authorities, "CERTIFICATE", found).is_err() {
            return Err(AddressError::Authorities);
        }
        Ok(Self {
            authorities,
            shown: None,
            files: None,
        })
    }

    /// Loads the files. A client checks them for changes whenever it refreshes the ring. Open connections keep their
    /// certificates until their requests have finished.
    pub fn from_files(files: TlsFiles) -> Result<Self, AddressError> {
        let tls = Self::trusting(read(&files.authorities)?)?;
        let tls = match &files.shown {
            None => tls,
            Some((certificate, key)) => tls.showing(read(certificate)?, read_key(key)?),
        };
        // A key that does not fit its certificate is told here, and not with each connection.
        endpoint("https://localhost:1", Some(&tls))?;
        Ok(Self {
            files: Some(files),
            ..tls
        })
    }

    /// The new settings, if the files have changed. Blocks on file I/O: do not call it on an async thread.
    pub(super) fn read_again(&self) -> Result<Option<Self>, AddressError> {
        let Some(files) = &self.files else {
            return Ok(None);
        };
        let found = Self::from_files(files.clone())?;
        Ok((found != *self).then_some(found))
    }

    /// Adds a client certificate; PEM, with its chain.
    pub fn showing(self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        let certificate: Vec<u8> = certificate.into();
        let saved_key: Zeroizing<Vec<u8>> = Zeroizing::new(key.into());
        let key = Zeroizing::new(pem::decoded(&saved_key));
        Self {
            shown: Some((pem::decoded(&certificate), key)),
            ..self
        }
    }

    fn config(&self) -> ClientTlsConfig {
        let authorities = Certificate::from_pem(&self.authorities);
        let config = ClientTlsConfig::new().ca_certificate(authorities);
        match &self.shown {
            Some((certificate, key)) => config.identity(Identity::from_pem(certificate, key)),
            None => config,
        }
    }
}

fn unreadable(file: &Path, why: &impl ToString) -> AddressError {
    AddressError::File {
        file: file.to_owned(),
        why: why.to_string(),
    }
}

fn read(file: &Path) -> Result<Vec<u8>, AddressError> {
    let mut bytes = Vec::new();
    let open = File::open(file).map_err(|why| unreadable(file, &why))?;
    // All at once: a buffer that grows leaves copies of a key behind.
    let size = open.metadata().map_or(0, |facts| facts.len());
    bytes.reserve(size.min(KEY_FILE_BYTES_MAX) as usize + 1);
    let read = open.take(KEY_FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    match read.map_err(|why| unreadable(file, &why))? as u64 {
        0..=KEY_FILE_BYTES_MAX => Ok(bytes),
        _ => Err(unreadable(
            file,
            &"it is too long for a certificate or a key",
        )),
    }
}

fn read_key(file: &Path) -> Result<Vec<u8>, AddressError> {
    let facts = std::fs::metadata(file).map_err(|why| unreadable(file, &why))?;
    match facts.permissions().mode() & 0o077 {
        0 => read(file),
        _ => {
            let why = "this private key is readable by other users; use `chmod 600`";
            Err(unreadable(file, &why))
        }
    }
}

/// Omits the private key.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shows = self.shown.is_some();
        f.debug_struct("Tls").field("shows", &shows).finish()
    }
}

/// The endpoint for an address, secured according to its scheme and `tls`. Its flow-control windows let a watch wait
/// for its reader without the connection being closed for too many small frames.
pub fn endpoint(url: &str, tls: Option<&Tls>) -> Result<Endpoint, AddressError> {
    let endpoint = Endpoint::from_shared(url.to_owned());
    let endpoint = endpoint
        .map_err(|_| AddressError::Unreadable(url.to_owned()))?
        .initial_stream_window_size(CLIENT_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW_BYTES);
    match (is_secured(url), tls) {
        (false, None) => Ok(endpoint),
        (false, Some(_)) => Err(AddressError::PlainText(url.to_owned())),
        (true, None) => Err(AddressError::NoAuthority(url.to_owned())),
        (true, Some(tls)) => endpoint.tls_config(tls.config()).map_err(|error| {
            let why = std::error::Error::source(&error).map(ToString::to_string);
            AddressError::Identity(why.unwrap_or_else(|| error.to_string()))
        }),
    }
}

/// Whether an address is that of a listener with TLS.
pub fn is_secured(url: &str) -> bool {
    url.starts_with("https://")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::generate_simple_self_signed;

    #[tokio::test]
    async fn no_connection_is_plain_text_with_authorities_or_secured_without() {
        let made = generate_simple_self_signed(vec!["localhost".to_owned()]).expect("made");
        let tls = Tls::trusting(made.cert.pem()).expect("one certificate");
        assert!(endpoint("https://localhost:1", Some(&tls)).is_ok());
        assert!(endpoint("http://localhost:1", None).is_ok());
        let refused = |url: &str, tls| endpoint(url, tls).expect_err("refused").to_string();
        assert!(refused("http://localhost:1", Some(&tls)).contains("use https://"));
        assert!(refused("https://localhost:1", None).contains("--ca"));
        assert!(refused("not an address", None).contains("is not an address"));
    }

    #[tokio::test]
    async fn files_as_editors_save_them_give_the_same_certificates() {
        let made = || generate_simple_self_signed(vec!["localhost".to_owned()]).expect("made");
        let first = made();
        let second = made();
        let spellings: [fn(&str) -> Vec<u8>; 6] = [
            |text| format!("\u{feff}{text}").into(),
            |text| text.replace('\n', "\r\n").into(),
            |text| text.trim_end().into(),
            |text| format!("Issued to Zo\u{eb}\n{text}").into(),
            |text| utf16(text).flat_map(u16::to_le_bytes).collect(),
            |text| utf16(text.trim_end()).flat_map(u16::to_be_bytes).collect(),
        ];
        let folder = tempfile::tempdir().expect("a folder");
        for (index, spell) in spellings.into_iter().enumerate() {
            let save = |name: &str, texts: &[String]| {
                let file = folder.path().join(name);
                let bytes: Vec<u8> = texts.iter().flat_map(|text| spell(text)).collect();
                std::fs::write(&file, bytes).expect("written");
                let private = std::fs::Permissions::from_mode(0o600);
                std::fs::set_permissions(&file, private).expect("set");
                file
            };
            let files = TlsFiles {
                authorities: save("ca.pem", &[first.cert.pem(), second.cert.pem()]),
                shown: Some((
                    save("client.pem", &[first.cert.pem()]),
                    save("client.key", &[first.signing_key.serialize_pem()]),
                )),
            };
            let tls = Tls::from_files(files).unwrap_or_else(|error| panic!("{index}: {error}"));
            let trusted: Vec<_> = CertificateDer::pem_slice_iter(&tls.authorities)
                .flatten()
                .collect();
            let wanted = [first.cert.der().clone(), second.cert.der().clone()];
            assert_eq!(trusted, wanted, "spelling {index}");
        }
    }

    fn utf16(text: &str) -> impl Iterator<Item = u16> {
        std::iter::once(0xfeff).chain(text.encode_utf16())
    }

    #[tokio::test]
    async fn what_is_no_certificate_is_refused_and_no_key_is_shown() {
        assert_eq!(Tls::trusting("nothing"), Err(AddressError::Authorities));
        let made = generate_simple_self_signed(vec!["localhost".to_owned()]).expect("made");
        let indented = format!("{0} {0}", made.cert.pem());
        assert_eq!(Tls::trusting(indented), Err(AddressError::Authorities));
        let tls = Tls::trusting(made.cert.pem()).expect("one certificate");
        let key = made.signing_key.serialize_pem();
        let whole = tls.clone().showing(made.cert.pem(), key.clone());
        assert!(endpoint("https://localhost:1", Some(&whole)).is_ok());
        let shown = format!("{whole:?} {:?}", whole.clone());
        assert_eq!(shown, "Tls { shows: true } Tls { shows: true }");
        let broken = tls.showing("nothing", key);
        assert!(endpoint("https://localhost:1", Some(&broken)).is_err());
    }
}
