//! The authorities that one kind of connection trusts, and the certificates that they have revoked.
//!
//! A revocation list applies to the authority that signed it. Certificates of an authority without a list are valid until they
//! expire, so that a new authority can be trusted before it has a list. The age of a list is ignored: a list that is not renewed
//! must not block all connections.
//!
//! Invariant: every list here is either signed by one of these authorities, or belongs to no trusted authority.

use crate::cryptography::provider;
use crate::files::{self, PemError};
use crate::revocation::{RevocationList, Shown};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientCertVerifierBuilder, VerifierBuilderError, WebPkiClientVerifier};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where authorities and their lists are found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustFiles {
    pub authorities: PathBuf,
    /// Lists of revoked certificates; none: nothing is revoked.
    pub revoked: Option<PathBuf>,
}

impl TrustFiles {
    /// All files to watch for changes.
    pub fn watched(&self) -> impl Iterator<Item = PathBuf> {
        let authorities = std::iter::once(self.authorities.clone());
        authorities.chain(self.revoked.clone())
    }
}

/// Why the trusted authorities could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    #[error(transparent)]
    File(#[from] PemError),
    #[error("{} holds no usable authority: {why}", .file.display())]
    Authorities { file: PathBuf, why: String },
    #[error("{} is not a usable list of revoked certificates: {why}; make one with `rejoin cert \
         revoke`", .file.display())]
    List { file: PathBuf, why: String },
    #[error(
        "{} has no list of an authority in {}, so it would revoke nothing; use the list from the \
         authority's folder", .file.display(), .authorities.display()
    )]
    Foreign { file: PathBuf, authorities: PathBuf },
}

/// Authorities and their revocation lists.
#[derive(Debug)]
pub struct Trust {
    roots: Arc<RootCertStore>,
    lists: Vec<RevocationList>,
}

impl Trust {
    /// Reads and validates all files.
    pub fn read(from: &TrustFiles) -> Result<Self, TrustError> {
        let file = &from.authorities;
        let unusable = |error: rustls::Error| TrustError::Authorities {
            file: file.clone(),
            why: error.to_string(),
        };
        let authorities = files::certificates(file, &files::read(file)?)?;
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone()).map_err(unusable)?;
        }
        let lists = match &from.revoked {
            None => Vec::new(),
            Some(revoked) => lists(revoked, file, &authorities)?,
        };
        Ok(Self {
            roots: Arc::new(roots),
            lists,
        })
    }

    /// The authorities.
    pub fn roots(&self) -> &RootCertStore {
        &self.roots
    }

    /// Whether an authority has revoked a certificate.
    pub fn is_revoked(&self, shown: &Shown) -> bool {
        self.lists.iter().any(|list| list.has(shown))
    }

    /// How many certificates are revoked.
    pub fn revoked_count(&self) -> usize {
        self.lists.iter().map(RevocationList::len).sum()
    }

    /// For the side that is dialled.
    pub fn of_clients(&self) -> ClientCertVerifierBuilder {
        let roots = Arc::clone(&self.roots);
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let lists = self.lists.iter().map(RevocationList::der);
        builder.with_crls(lists).allow_unknown_revocation_status()
    }

    /// For the side that dials.
    pub fn of_servers(&self) -> Result<Arc<WebPkiServerVerifier>, VerifierBuilderError> {
        let roots = Arc::clone(&self.roots);
        let builder = WebPkiServerVerifier::builder_with_provider(roots, provider());
        let lists = self.lists.iter().map(RevocationList::der);
        let builder = builder.with_crls(lists);
        builder.allow_unknown_revocation_status().build()
    }
}

/// Reads the lists; at least one must belong to a trusted authority. A list of another authority is ignored: that authority may
/// have been trusted until recently. A list that uses an authority's name without its key is refused.
fn lists(
    file: &Path,
    authorities_file: &Path,
    authorities: &[CertificateDer<'_>],
) -> Result<Vec<RevocationList>, TrustError> {
    let unusable = |why: String| TrustError::List {
        file: file.to_owned(),
        why,
    };
    let found = RevocationList::all(&files::read(file)?).map_err(unusable)?;
    let mut ours = Vec::new();
    for list in found {
        let mut named = authorities.iter().filter(|found| list.names(found));
        let Some(first) = named.next() else {
            continue;
        };
        if !list.is_signed_by(first) && !named.any(|other| list.is_signed_by(other)) {
            let why = "it was not signed by the authority that it names";
            return Err(unusable(why.to_owned()));
        }
        ours.push(list);
    }
    match ours.is_empty() {
        true => Err(TrustError::Foreign {
            file: file.to_owned(),
            authorities: authorities_file.to_owned(),
        }),
        false => Ok(ours),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::{Authority, Realm, found};

    struct Folder(tempfile::TempDir);

    impl Folder {
        fn put(&self, name: &str, text: &str) -> PathBuf {
            let file = self.0.path().join(name);
            std::fs::write(&file, text).expect("written");
            file
        }
    }

    fn shown(certificate: &str) -> Shown {
        let found = files::certificates(Path::new("one"), certificate.as_bytes());
        Shown::of(&found.expect("one")[0]).expect("readable")
    }

    #[test]
    fn a_list_counts_for_the_authority_that_signed_it_and_another_ones_is_refused() {
        let folder = Folder(tempfile::tempdir().expect("a folder"));
        let [(first, first_ca), (second, second_ca)] = [(); 2].map(|()| {
            let made = found(Realm::Clients, 10).expect("made");
            let loaded = Authority::load(Realm::Clients, made.certificate.as_bytes(), &made.key);
            (loaded.expect("it fits"), made.certificate)
        });
        let anna = first.for_client("anna", 10).expect("issued").certificate;
        let bert = first.for_client("bert", 10).expect("issued").certificate;
        let (stolen, other) = (shown(&anna), shown(&bert));
        let list = first.revoke(None, &[stolen.serial()]).expect("signed");
        let trusted = |authorities: &str, list: &str| {
            Trust::read(&TrustFiles {
                authorities: folder.put("ca.crt", authorities),
                revoked: Some(folder.put("ca.crl", list)),
            })
        };
        let trust = trusted(&first_ca, &list).expect("it fits");
        assert!(trust.is_revoked(&stolen) && !trust.is_revoked(&other));
        assert_eq!(trust.revoked_count(), 1);
        // The same number of another authority is another certificate.
        let both = [first_ca.as_str(), &second_ca].concat();
        let namesake = second.revoke(None, &[stolen.serial()]).expect("signed");
        let trust = trusted(&both, &namesake).expect("one of the two");
        assert!(!trust.is_revoked(&stolen));
        let trust = trusted(&first_ca, &[namesake.as_str(), &list].concat());
        assert!(trust.expect("one of them is ours").is_revoked(&stolen));
        let refused = |authorities: &str, list: &str| {
            let refused = trusted(authorities, list).expect_err("refused");
            refused.to_string()
        };
        let text = refused(&first_ca, &namesake);
        assert!(text.contains("it would revoke nothing"), "{text}");
        let text = refused(&first_ca, "nothing");
        assert!(text.contains("rejoin cert revoke"), "{text}");
        let text = refused(&first_ca, &first_ca);
        assert!(text.contains("no list in PEM form"), "{text}");
        // A list that names an authority but has no valid signature.
        let mut lines: Vec<String> = list.lines().map(str::to_owned).collect();
        let place = lines.len() - 2;
        // The first digit of the last line: the last ones may be padding.
        let changed = if lines[place].starts_with('A') {
            "B"
        } else {
            "A"
        };
        lines[place].replace_range(..1, changed);
        let text = refused(&first_ca, &lines.join("\n"));
        assert!(text.contains("not a usable list"), "{text}");
    }
}
