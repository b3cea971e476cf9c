//! `rejoin cluster init`: the secrets of a cluster, and a folder for each node with all that it needs to start.
//!
//! Contacts no node. `layout` chooses the addresses and the settings.
//!
//! Invariant: nothing is replaced, and a command that fails leaves no partial folder. No node's folder has the key of an
//! authority, another node's key, or the operator's token.

mod layout;

use crate::arguments::certificate::Issue;
use crate::arguments::init::InitCluster;
use crate::certificates::{write_authority, write_node};
use crate::output::Format;
use anyhow::{Context as _, ensure};
use layout::{ACCESS_FILE, ClusterRecord, JOIN_TOKEN, METRICS_TOKEN, NodeLayout};
use rejoin_core::limits::transport::AUTHORITY_DAYS_DEFAULT;
use rejoin_security::tokens::TokenText;
use rejoin_system::by_name::ByName;
use rejoin_system::{files, text};
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use zeroize::Zeroizing;

const AUTHORITY: &str = "authority";
const RECORD: &str = "cluster.toml";
const OPERATOR_TOKEN: &str = "operator.token";
const CONFIGURATION: &str = "rejoin.toml";
/// What the cluster's folder has besides the folders of its nodes.
const SHARED: [&str; 6] = [
    AUTHORITY,
    RECORD,
    OPERATOR_TOKEN,
    ACCESS_FILE,
    JOIN_TOKEN,
    METRICS_TOKEN,
];

pub fn run(arguments: &InitCluster, format: Format) -> anyhow::Result<()> {
    let out = arguments.out.as_path();
    let nodes = NodeLayout::all(arguments)?;
    let record = if arguments.join {
        read_record(out, &nodes)?
    } else {
        ClusterRecord {
            cluster: arguments.cluster.clone(),
            seeds: nodes.iter().map(NodeLayout::peer_address).collect(),
        }
    };
    let entries = new_entries(arguments, &nodes)?;

    files::make_folder(out).with_context(|| format!("making {}", out.display()))?;
    let draft =
        tempfile::tempdir_in(out).with_context(|| format!("writing to {}", out.display()))?;
    let (secrets, founders) = if arguments.join {
        (out, &nodes[..0])
    } else {
        write_secrets(draft.path(), &record, arguments.expires.0)?;
        (draft.path(), &nodes[..])
    };
    for node in &nodes {
        let folder = draft.path().join(node.name.as_str());
        let issue = Issue {
            authority: secrets.join(AUTHORITY),
            out: folder.join("tls"),
            expires: arguments.expires,
        };
        let mut tls = Vec::new();
        for (field, file) in write_node(&node.name, std::slice::from_ref(&node.host), &issue)? {
            tls.push((field, file.strip_prefix(&folder)?.display().to_string()));
        }
        let data = arguments.data.as_deref().unwrap_or("data");
        create(
            &folder.join(CONFIGURATION),
            node.configuration(&record, founders, data, &tls),
        )?;
        copy_secrets(secrets, &folder, node)?;
    }
    for entry in entries {
        let target = out.join(entry);
        fs::rename(draft.path().join(entry), &target)
            .with_context(|| format!("making {}", target.display()))?;
    }
    File::open(out)?.sync_all()?;
    format.print(&InitView::new(out, &nodes));
    Ok(())
}

/// The names that this command adds to its folder, all of which must be free.
fn new_entries<'a>(
    arguments: &InitCluster,
    nodes: &'a [NodeLayout],
) -> anyhow::Result<Vec<&'a str>> {
    let mut entries: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    for name in &entries {
        let is_reserved =
            SHARED.contains(name) || [".", "..", "client-ca", "peer-ca"].contains(name);
        ensure!(
            !is_reserved,
            "{name} is the name of a file that this command needs; give the node another name"
        );
    }
    if !arguments.join {
        entries.extend(SHARED);
    }
    for entry in &entries {
        let path = arguments.out.join(entry);
        ensure!(
            path.symlink_metadata().is_err(),
            "{} exists already, and nothing is replaced; choose another --out, or add nodes with new names and --join",
            path.display()
        );
    }
    Ok(entries)
}

/// The cluster that these nodes are to join.
fn read_record(out: &Path, nodes: &[NodeLayout]) -> anyhow::Result<ClusterRecord> {
    let path = out.join(RECORD);
    let context = || {
        format!(
            "reading {}; --join needs the --out of an earlier `rejoin cluster init`",
            path.display()
        )
    };
    let ByName::<ClusterRecord>(record) =
        toml::from_str(&text::read(&path).with_context(context)?).with_context(context)?;
    // A node may take the address of a founder that it replaces, but needs another one to ask.
    for node in nodes {
        let address = node.peer_address();
        ensure!(
            record.seeds.iter().any(|seed| *seed != address),
            "{} has no seed besides {address}, where {} would listen; give it another host or other ports",
            path.display(),
            node.name
        );
    }
    Ok(record)
}

fn write_secrets(
    folder: &Path,
    record: &ClusterRecord,
    certificate_days: u32,
) -> anyhow::Result<()> {
    write_authority(
        &folder.join(AUTHORITY),
        AUTHORITY_DAYS_DEFAULT.max(certificate_days),
    )?;
    create(&folder.join(RECORD), toml::to_string(record)?)?;
    create_token(&folder.join(JOIN_TOKEN))?;
    create_token(&folder.join(METRICS_TOKEN))?;
    let hash = create_token(&folder.join(OPERATOR_TOKEN))?.hash();
    let access = format!(
        "# The same on every node. `rejoin token new` prints the lines for another caller.\n\
         [callers.operator]\nadmin = true\ntokens = [{{ sha256 = \"{hash}\" }}]\n"
    );
    create(&folder.join(ACCESS_FILE), access)
}

fn copy_secrets(from: &Path, to: &Path, node: &NodeLayout) -> anyhow::Result<()> {
    let metrics_token = (!node.is_local()).then_some(METRICS_TOKEN);
    for name in [ACCESS_FILE, JOIN_TOKEN].into_iter().chain(metrics_token) {
        let source = from.join(name);
        let bytes = fs::read(&source).with_context(|| format!("reading {}", source.display()))?;
        create(&to.join(name), Zeroizing::new(bytes).as_slice())?;
    }
    Ok(())
}

fn create_token(path: &Path) -> anyhow::Result<TokenText> {
    let token = TokenText::draw().context("the operating system gave no random bytes")?;
    crate::tokens::write(path, &token)?;
    Ok(token)
}

fn create(path: &Path, bytes: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let write = || -> std::io::Result<()> {
        let mut file = files::options().write(true).create_new(true).open(path)?;
        file.write_all(bytes.as_ref())?;
        file.sync_all()
    };
    write().with_context(|| format!("making {}", path.display()))
}

#[derive(Serialize)]
struct InitView {
    nodes: Vec<PreparedNode>,
    ca: String,
    token_file: String,
}

#[derive(Serialize)]
struct PreparedNode {
    node: String,
    config: String,
    server: String,
}

impl InitView {
    fn new(out: &Path, nodes: &[NodeLayout]) -> Self {
        let prepared = |node: &NodeLayout| PreparedNode {
            node: node.name.to_string(),
            config: out
                .join(node.name.as_str())
                .join(CONFIGURATION)
                .display()
                .to_string(),
            server: format!("https://{}", node.client_address()),
        };
        Self {
            nodes: nodes.iter().map(prepared).collect(),
            ca: out
                .join(AUTHORITY)
                .join("client-ca.crt")
                .display()
                .to_string(),
            token_file: out.join(OPERATOR_TOKEN).display().to_string(),
        }
    }
}

impl Display for InitView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Copy each node's folder to its machine, keep the rest off the nodes, and start them:\n"
        )?;
        for node in &self.nodes {
            writeln!(f, "  rejoin serve --config {}", shell_word(&node.config))?;
        }
        if let Some(first) = self.nodes.first() {
            writeln!(f, "\nThen connect as the operator:\n")?;
            writeln!(
                f,
                "  export REJOIN_SERVER={} REJOIN_CA={} REJOIN_TOKEN_FILE={}",
                shell_word(&first.server),
                shell_word(&self.ca),
                shell_word(&self.token_file)
            )?;
            writeln!(f, "  rejoin cluster members")?;
        }
        Ok(())
    }
}

/// The text in quotes, if a shell would otherwise change it.
fn shell_word(text: &str) -> String {
    if text
        .chars()
        .all(|c| c.is_alphanumeric() || "/.:_-".contains(c))
    {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
