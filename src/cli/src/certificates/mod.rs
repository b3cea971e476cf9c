//! `rejoin cert`: authorities and certificates into files.
//!
//! Needs no node.
//!
//! Invariant: no file is replaced, a private key is readable by its owner alone from its first byte on, and either all
//! files of a command are there in the end or it says which one was in the way.

pub(crate) mod authority_files;
pub(crate) mod revocation;

use crate::arguments::certificate::{Certificate, Issue};
use crate::arguments::global::TlsArgs;
use crate::output::Format;
use anyhow::Context as _;
use authority_files::{
    Holder, REALMS, Register, RegisterEntry, certificate, key, list, load, name as called,
};
use rejoin_client::tls::Tls;
use rejoin_core::limits::transport::CERTIFICATE_HOSTS_MAX;
use rejoin_core::names::NodeId;
use rejoin_security::authority::{Authority, Issued, Realm, found};
use rejoin_security::files::{read, read_secret};
use rejoin_security::names::check_client;
use rejoin_system::files;
use serde::{Serialize, Serializer};
use std::fmt::{self, Display, Formatter};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

pub fn run(command: Certificate, format: Format) -> anyhow::Result<()> {
    match command {
        Certificate::Authority { out, expires } => authority(&out, expires.0, format),
        Certificate::Node { name, hosts, issue } => node(&name, &hosts, &issue, format),
        Certificate::Client { name, issue } => client(&name, &issue, format),
        Certificate::Revoke { which, authority } => revocation::run(&which, &authority, format),
    }
}

fn authority(out: &Path, days: u32, format: Format) -> anyhow::Result<()> {
    write_authority(out, days)?;
    format.print(&AuthorityView::new(out));
    Ok(())
}

/// Creates both authorities in a folder.
pub fn write_authority(out: &Path, days: u32) -> anyhow::Result<()> {
    let mut files = Files::default();
    for realm in REALMS {
        let issued = found(realm, days)?;
        let loaded = Authority::load(realm, issued.certificate.as_bytes(), &issued.key)?;
        files.pair(out, called(realm), issued);
        // Empty, so that nodes have where to look before there is something to find.
        let list = list(out, called(realm));
        files.0.push((list, loaded.revoke(None, &[])?.into()));
    }
    files.write(out)
}

views! {
    struct AuthorityView from (out: &Path) {
        folder: String = out.display().to_string(),
    } => "the authorities are in {folder}; keep their keys away from the nodes\n\
          next: rejoin cert node NAME --host HOST --authority {folder} --out FOLDER"
}

fn node(name: &str, hosts: &[String], issue: &Issue, format: Format) -> anyhow::Result<()> {
    let node = NodeId::new(name)?;
    let tls = write_node(&node, hosts, issue)?
        .into_iter()
        .map(|(field, file)| {
            let file = std::path::absolute(&file).unwrap_or(file);
            (field, file.display().to_string())
        });
    let tls = tls.collect();
    format.print(&NodeView { node, tls });
    Ok(())
}

/// Creates the certificates of a node, and returns the files by their fields in `[tls]`.
pub fn write_node(
    node: &NodeId,
    hosts: &[String],
    issue: &Issue,
) -> anyhow::Result<Vec<(&'static str, PathBuf)>> {
    let name = node.as_str();
    anyhow::ensure!(
        hosts.len() <= CERTIFICATE_HOSTS_MAX,
        "{} hosts are given; give 1 to {CERTIFICATE_HOSTS_MAX}",
        hosts.len()
    );
    let (out, days) = (&issue.out, issue.expires.0);
    let folder = &issue.authority;
    let clients = load(Realm::Clients, folder)?;
    let peers = load(Realm::Peers, folder)?;
    let peer_name = format!("{name}.peer");
    let server = clients.for_server(node, hosts, days)?;
    let peer = peers.for_peer(node, days)?;
    let signed = [
        RegisterEntry::now(Realm::Clients, Holder::Node, name, &server.certificate)?,
        RegisterEntry::now(Realm::Peers, Holder::Node, name, &peer.certificate)?,
    ];
    let mut files = Files::default();
    files.pair(out, name, server);
    files.pair(out, &peer_name, peer);
    for realm in REALMS {
        files.copy(&certificate(folder, called(realm)), out)?;
    }
    let lists = files.lists(folder, out)?;
    Register::open(folder)?.add(&signed)?;
    files.write(out)?;
    let fields = [
        ("certificate", certificate(out, name)),
        ("key", key(out, name)),
        ("client_ca", certificate(out, called(Realm::Clients))),
        ("peer_certificate", certificate(out, &peer_name)),
        ("peer_key", key(out, &peer_name)),
        ("peer_ca", certificate(out, called(Realm::Peers))),
    ];
    Ok(fields.into_iter().chain(lists).collect())
}

#[derive(Serialize)]
struct NodeView {
    #[serde(skip)]
    node: NodeId,
    /// The table `[tls]` of the node's configuration, in the order of the text.
    #[serde(serialize_with = "as_map")]
    tls: Vec<(&'static str, String)>,
}

impl Display for NodeView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "for the configuration of {}:\n\n[tls]", self.node)?;
        let mut fields = self.tls.iter();
        fields.try_for_each(|(field, file)| writeln!(f, "{field} = {file:?}"))
    }
}

fn as_map<S: Serializer>(fields: &[(&str, String)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(fields.iter().cloned())
}

fn client(name: &str, issue: &Issue, format: Format) -> anyhow::Result<()> {
    check_client(name).map_err(anyhow::Error::msg)?;
    let out = &issue.out;
    let authority = called(Realm::Clients);
    let issued = load(Realm::Clients, &issue.authority)?.for_client(name, issue.expires.0)?;
    let signed = RegisterEntry::now(Realm::Clients, Holder::Client, name, &issued.certificate)?;
    let mut files = Files::default();
    files.pair(out, name, issued);
    files.copy(&certificate(&issue.authority, authority), out)?;
    Register::open(&issue.authority)?.add(&[signed])?;
    files.write(out)?;
    format.print(&ClientView::new(out, name));
    Ok(())
}

views! {
    struct ClientView from (out: &Path, name: &str) {
        ca: String = certificate(out, called(Realm::Clients)).display().to_string(),
        cert: String = certificate(out, name).display().to_string(),
        key: String = key(out, name).display().to_string(),
    } => "rejoin --server https://HOST:PORT --ca {ca} --cert {cert} --key {key}"
}

/// Files that are to be made, for their owner alone: whoever needs a certificate elsewhere is given it with its key.
#[derive(Default)]
struct Files(Vec<(PathBuf, Zeroizing<String>)>);

impl Files {
    fn pair(&mut self, out: &Path, name: &str, issued: Issued) {
        self.0.push((key(out, name), issued.key));
        let certificate = certificate(out, name);
        self.0.push((certificate, issued.certificate.into()));
    }

    /// A file that has to be there too; it may be there already.
    fn copy(&mut self, from: &Path, out: &Path) -> anyhow::Result<()> {
        let text = String::from_utf8(read(from)?)
            .with_context(|| format!("{} is not text", from.display()))?;
        let to = out.join(from.file_name().unwrap_or_default());
        let is_there = std::fs::read_to_string(&to).is_ok_and(|found| found == text);
        if !is_there {
            self.0.push((to, text.into()));
        }
        Ok(())
    }

    /// The lists of both authorities, by the fields that name them; an existing authority may have none.
    fn lists(&mut self, from: &Path, out: &Path) -> anyhow::Result<Vec<(&'static str, PathBuf)>> {
        let mut lists = Vec::new();
        for (field, realm) in [("client_crl", Realm::Clients), ("peer_crl", Realm::Peers)] {
            let file = list(from, called(realm));
            if file.exists() {
                self.copy(&file, out)?;
                lists.push((field, list(out, called(realm))));
            }
        }
        Ok(lists)
    }

    fn write(self, out: &Path) -> anyhow::Result<()> {
        files::make_folder(out).with_context(|| format!("making {}", out.display()))?;
        for (file, _) in &self.0 {
            anyhow::ensure!(
                !file.exists(),
                "{} already exists, and was not replaced; choose another --out, or move it away",
                file.display()
            );
        }
        for (file, text) in self.0 {
            let mut options = files::options();
            let open = options.write(true).create_new(true).open(&file);
            let mut open = open.with_context(|| format!("making {}", file.display()))?;
            open.write_all(text.as_bytes())?;
            open.sync_all()?;
        }
        Ok(())
    }
}

impl TlsArgs {
    /// What the command line says; none without an authority.
    pub fn load(&self) -> anyhow::Result<Option<Tls>> {
        let (certificate, key) = (&self.shown_certificate, &self.shown_key);
        anyhow::ensure!(
            certificate.is_some() == key.is_some(),
            "--cert and --key go together; give both or neither"
        );
        let Some(ca) = &self.trusted_ca else {
            anyhow::ensure!(
                certificate.is_none(),
                "--cert needs --ca, which names the servers to trust"
            );
            return Ok(None);
        };
        let tls = Tls::trusting(read(ca)?).with_context(|| ca.display().to_string())?;
        match (certificate, key) {
            (Some(certificate), Some(key)) => {
                let key = read_secret(key)?.into_bytes();
                Ok(Some(tls.showing(read(certificate)?, key)))
            }
            _ => Ok(Some(tls)),
        }
    }
}
