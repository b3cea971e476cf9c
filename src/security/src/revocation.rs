//! A list of revoked certificates, and the certificates that it may name.
//!
//! RFC 5280, section 5. Only reads lists: `trust` decides which authorities are trusted, and rustls refuses certificates.
//!
//! Invariant: a certificate is identified by its serial number and its issuer, never by the number alone.

use crate::cryptography::provider;
use rejoin_core::pem::check_found;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use std::collections::BTreeMap;
use webpki::{BorrowedCertRevocationList, EndEntityCert, OwnedCertRevocationList};
use x509_parser::asn1_rs::{FromDer as _, Oid};
use x509_parser::revocation_list::CertificateRevocationList;

/// The identity of a presented certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shown {
    issuer: Vec<u8>,
    serial: Vec<u8>,
}

impl Shown {
    /// `None` if the bytes are not a certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let parsed = EndEntityCert::try_from(certificate).ok()?;
        Some(Self {
            issuer: parsed.issuer().to_vec(),
            serial: number(parsed.serial()).to_vec(),
        })
    }

    /// Whether the certificate names this authority as its issuer.
    pub fn is_of(&self, authority: &CertificateDer<'_>) -> bool {
        is_called(authority, &self.issuer)
    }

    /// The serial number, unique within its authority.
    pub fn serial(&self) -> &[u8] {
        &self.serial
    }
}

/// A list as its authority signed it.
#[derive(Debug)]
pub struct RevocationList {
    der: CertificateRevocationListDer<'static>,
    issuer: Vec<u8>,
    /// Serial numbers with their revocation times, in seconds since 1970.
    serials: BTreeMap<Vec<u8>, u64>,
}

impl RevocationList {
    /// All lists of a file's bytes, at least one, or what is wrong with them.
    pub fn all(pem: &[u8]) -> Result<Vec<Self>, String> {
        let found: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(pem).collect();
        let found = found.map_err(|error| error.to_string())?;
        check_found(pem, "X509 CRL", found.len()).map_err(|error| error.to_string())?;
        match found.is_empty() {
            true => Err("it has no list in PEM form".to_owned()),
            false => found.into_iter().map(Self::read).collect(),
        }
    }

    fn read(der: CertificateRevocationListDer<'static>) -> Result<Self, String> {
        let unreadable = |error: webpki::Error| format!("{error:?}");
        // Parse it as rustls will, so that a bad list is refused here and not at each handshake.
        OwnedCertRevocationList::from_der(&der).map_err(unreadable)?;
        let list = BorrowedCertRevocationList::from_der(&der).map_err(unreadable)?;
        let mut serials = BTreeMap::new();
        for revoked in &list {
            let revoked = revoked.map_err(unreadable)?;
            let since_s = revoked.revocation_date.as_secs();
            serials.insert(number(revoked.serial_number).to_vec(), since_s);
        }
        let issuer = webpki::CertRevocationList::from(list).issuer().to_vec();
        Ok(Self {
            der,
            issuer,
            serials,
        })
    }

    pub fn der(&self) -> CertificateRevocationListDer<'static> {
        self.der.clone()
    }

    /// The revoked serial numbers.
    pub fn serials(&self) -> impl Iterator<Item = &[u8]> {
        self.serials.keys().map(Vec::as_slice)
    }

    /// The revoked serial numbers with their revocation times, in seconds since 1970.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.serials
            .iter()
            .map(|(serial, since_s)| (serial.as_slice(), *since_s))
    }

    pub fn len(&self) -> usize {
        self.serials.len()
    }

    pub fn is_empty(&self) -> bool {
        self.serials.is_empty()
    }

    pub fn has(&self, shown: &Shown) -> bool {
        self.issuer == shown.issuer && self.serials.contains_key(&shown.serial)
    }

    /// Whether the list names this authority as its issuer.
    pub fn names(&self, authority: &CertificateDer<'_>) -> bool {
        is_called(authority, &self.issuer)
    }

    /// Whether this authority has signed it.
    pub fn is_signed_by(&self, authority: &CertificateDer<'_>) -> bool {
        let list = CertificateRevocationList::from_der(&self.der);
        let (Ok(authority), Ok((_, list))) = (EndEntityCert::try_from(authority), list) else {
            return false;
        };
        let text = list.tbs_cert_list.as_ref();
        let signature = &list.signature_value.data;
        let mut algorithms = provider().signature_verification_algorithms.all.iter();
        algorithms.any(|known| {
            Oid::from_der(&known.signature_alg_id())
                .is_ok_and(|(_, oid)| oid == list.signature_algorithm.algorithm)
                && authority.verify_signature(*known, text, signature).is_ok()
        })
    }
}

/// Whether this is the name of an authority.
fn is_called(authority: &CertificateDer<'_>, name: &[u8]) -> bool {
    let parsed = EndEntityCert::try_from(authority);
    parsed.is_ok_and(|parsed| parsed.subject() == name)
}

/// A serial number without leading zeros: DER may have one where other encodings have none.
pub fn number(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::{Authority, Realm, found};
    use proptest::prelude::*;

    #[test]
    fn a_list_grows_and_keeps_what_was_on_it() {
        let made = found(Realm::Peers, 10).expect("made");
        let authority = Authority::load(Realm::Peers, made.certificate.as_bytes(), &made.key);
        let authority = authority.expect("it fits");
        let read = |text: &str| {
            let mut lists = RevocationList::all(text.as_bytes()).expect("readable");
            lists.remove(0)
        };
        let empty = authority.revoke(None, &[]).expect("signed");
        assert!(read(&empty).is_empty());
        let one = authority.revoke(Some(empty.as_bytes()), &[&[0, 7, 9]]);
        let one = one.expect("signed");
        let two = authority.revoke(Some(one.as_bytes()), &[&[0x90, 1], &[7, 9]]);
        let two = read(&two.expect("signed"));
        let serials: Vec<&[u8]> = two.serials().collect();
        assert_eq!(serials, [&[7, 9], &[0x90, 1]]);
        let der = CertificateDer::from_pem_slice(made.certificate.as_bytes()).expect("one");
        assert!(two.names(&der) && two.is_signed_by(&der));
        // An authority cannot extend a list that another authority signed.
        let other = found(Realm::Peers, 10).expect("made");
        let other = Authority::load(Realm::Peers, other.certificate.as_bytes(), &other.key);
        let added = other
            .expect("it fits")
            .revoke(Some(one.as_bytes()), &[&[1]]);
        assert!(added.is_err());
    }

    #[test]
    fn no_list_of_a_joined_file_is_skipped() {
        let made = found(Realm::Peers, 10).expect("made");
        let authority = Authority::load(Realm::Peers, made.certificate.as_bytes(), &made.key);
        let list = authority.expect("it fits").revoke(None, &[]);
        let list = list.expect("signed");
        let plain = |text: &str| text.as_bytes().to_vec();
        let wide = |text: &str| {
            let marked = format!("\u{feff}{text}");
            Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes))
        };
        let count = |parts: [Vec<u8>; 2]| {
            let lists = RevocationList::all(&rejoin_core::pem::decoded(&parts.concat()));
            lists.map(|lists| lists.len())
        };
        let marked = format!("\u{feff}{list}");
        assert_eq!(count([plain(&marked), plain(&marked)]), Ok(2));
        assert_eq!(count([plain(list.trim_end()), plain(&list)]), Ok(2));
        assert_eq!(count([wide(&list), wide(&list)]), Ok(2));
        let disabled = String::from_iter(list.lines().map(|line| format!("# {line}\n")));
        assert_eq!(count([plain(&list), plain(&disabled)]), Ok(1));
        for parts in [
            [plain(&list), plain(&list[1..])],
            [plain(&list), plain(&list[30..])],
            [plain(&list), plain(&format!("  {list}"))],
            [plain(&list), wide(&list)],
            [wide(&list), plain(&list)],
        ] {
            let refusal = count(parts).expect_err("one list is unreadable");
            assert!(refusal.contains("is damaged"), "{refusal}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_list_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = RevocationList::read(CertificateRevocationListDer::from(bytes.clone()));
            let _ = RevocationList::all(&bytes);
        }
    }
}
