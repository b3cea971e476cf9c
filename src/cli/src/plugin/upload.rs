//! `rejoin plugin push`: sends a plugin in chunks, and says how far the nodes are with it if that takes long.
//!
//! Invariant: it ends when the node has been silent for `SILENCE_TIMEOUT`, however long the work may take.

use super::freshness;
use super::list::PluginView;
use super::offline::{read, script_name};
use crate::connection::Connection;
use crate::output::{Format, each};
use crate::progress::ProgressLine;
use anyhow::Context as _;
use bytes::Bytes;
use proto::push_request::Part;
use rejoin_core::escape::one_line;
use rejoin_core::metadata::grade::Grade;
use rejoin_sandbox::library::{Origin, digest_of};
use rejoin_sandbox::script::FIRST_VERSION;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::upload::{EDITS_REMARK, PARTS_REMARK, RESTORED_HEADER, THREE_WAY_REMARK};
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::time::Duration;
use tonic::Request;
use tonic::metadata::MetadataValue;

/// Bytes of a plugin in one message.
pub(super) const CHUNK_BYTES: usize = 512 * 1024;
/// Until the node has all bytes.
pub(super) const SEND_TIMEOUT: Duration = Duration::from_secs(180);
/// A node at work says so every second.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// What the bytes of an upload are.
#[derive(Clone, Copy)]
enum Content<'a> {
    Wasm,
    Script { name: &'a str, repack: bool },
}

/// Uploads a plugin.
pub async fn push(bytes: Bytes, connection: &Connection) -> anyhow::Result<proto::PushResponse> {
    upload(bytes, Content::Wasm, Origin::Upload, connection, |_| {}).await
}

/// The same for a plugin from a backup, to which the rules for new uploads do not apply.
pub async fn push_restored(
    bytes: Bytes,
    connection: &Connection,
) -> anyhow::Result<proto::PushResponse> {
    upload(bytes, Content::Wasm, Origin::Stored, connection, |_| {}).await
}

/// Has the node pack a script with its own engine, even if the source is unchanged.
pub async fn repack(
    source: Bytes,
    name: &str,
    connection: &Connection,
) -> anyhow::Result<proto::PushResponse> {
    let content = Content::Script { name, repack: true };
    upload(source, content, Origin::Upload, connection, |_| {}).await
}

/// Uploads the bytes of a file, and says on standard error how far it is.
pub async fn send(
    file: &Path,
    bytes: Bytes,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<proto::PushResponse> {
    freshness::warn_if_stale(file);
    let script_name = script_name(file);
    let content = script_name
        .as_deref()
        .map_or(Content::Wasm, |name| Content::Script {
            name,
            repack: false,
        });
    let mut progress = ProgressLine::new(format);
    progress.show("sending the plugin");
    let on_progress = move |update: &proto::UploadProgress| progress.show(&line(update));
    upload(bytes, content, Origin::Upload, connection, on_progress).await
}

/// Uploads a file, and says what to do next.
pub async fn run(file: &Path, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let pushed = send(file, read(file)?, connection, format).await?;
    let script_name = script_name(file);
    let view = PushView::new(&pushed);
    format.print(&view);
    let PluginView {
        name,
        version,
        roles,
        ..
    } = &view.plugin;
    let is_unfit = view
        .remarks
        .iter()
        .any(|remark| remark.starts_with("type: may not"));
    let is_unlawful = pushed
        .plugin
        .as_ref()
        .and_then(|plugin| plugin.law_check.as_ref())
        .is_some_and(|check| check.grade < u32::from(Grade::Lawful.number()));
    if script_name.is_some() && (is_unfit || is_unlawful) {
        format.note(format_args!(
            "next: correct {}, and push it again",
            file.display()
        ));
        return Ok(());
    }
    if script_name.is_some() && version != FIRST_VERSION {
        format.note(format_args!("next: rejoin plugin activate BUCKET {name}"));
        return Ok(());
    }
    let is_type = view
        .remarks
        .iter()
        .any(|remark| remark.starts_with("type: may be"));
    let role = if is_type {
        "type"
    } else {
        roles.first().unwrap_or(&"validator")
    };
    let mut options = format!("--{role} {name}");
    if role == "resolver" && view.remarks.iter().any(|remark| remark == THREE_WAY_REMARK) {
        options += " --ancestors 2";
    }
    if role == "resolver"
        && view
            .remarks
            .iter()
            .any(|remark| remark == EDITS_REMARK || remark == PARTS_REMARK)
    {
        options += " --edits";
    }
    format.note(format_args!("next: rejoin bucket create NAME {options}"));
    Ok(())
}

views! {
    struct PushView from (reply: &proto::PushResponse) {
        #[serde(flatten)]
        plugin: PluginView = PluginView::of(&reply.plugin),
        nodes_ready: u32,
        nodes_total: u32,
        evidence: Vec<String> = each(&reply.evidence, |file| file.json.clone()),
        coverage: String,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        remarks: Vec<String>,
    }
}

impl Display for PushView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (ready, total) = (self.nodes_ready, self.nodes_total);
        writeln!(f, "{}\nready on {ready} of {total} nodes", self.plugin)?;
        if !self.coverage.is_empty() {
            writeln!(f, "search: {}", one_line(&self.coverage))?;
        }
        for remark in &self.remarks {
            writeln!(f, "{}", one_line(remark))?;
        }
        match self.plugin.finding.as_deref() {
            None | Some("") => Ok(()),
            Some(finding) => writeln!(f, "law check: {}", one_line(finding)),
        }
    }
}

async fn upload(
    bytes: Bytes,
    content: Content<'_>,
    origin: Origin,
    connection: &Connection,
    mut on_progress: impl FnMut(&proto::UploadProgress),
) -> anyhow::Result<proto::PushResponse> {
    let parts = parts(&bytes, content, origin);
    let mut updates = connection.plugins().upload(parts).await?.into_inner();
    loop {
        let waited = tokio::time::timeout(SILENCE_TIMEOUT, updates.message()).await;
        let message =
            waited.context("the node stopped responding; push again to wait for its result")?;
        let progress =
            message?.context("the node ended the upload without a result; push again")?;
        on_progress(&progress);
        if let Some(pushed) = progress.pushed {
            return Ok(pushed);
        }
    }
}

fn parts(
    bytes: &Bytes,
    content: Content<'_>,
    origin: Origin,
) -> Request<impl tokio_stream::Stream<Item = proto::PushRequest> + use<>> {
    let (script_name, repack) = match content {
        Content::Wasm => ("", false),
        Content::Script { name, repack } => (name, repack),
    };
    let start = Part::Start(proto::PushStart {
        size_bytes: bytes.len() as u64,
        sha256: digest_of(bytes).to_string(),
        script_name: script_name.to_owned(),
        repack,
    });
    let chunks = (0..bytes.len()).step_by(CHUNK_BYTES).map(|start| {
        let end = bytes.len().min(start + CHUNK_BYTES);
        Part::Chunk(bytes.slice(start..end))
    });
    let parts = std::iter::once(start).chain(chunks);
    let parts: Vec<_> = parts
        .map(|part| proto::PushRequest { part: Some(part) })
        .collect();
    let mut request = Request::new(tokio_stream::iter(parts));
    request.set_timeout(SEND_TIMEOUT);
    if origin == Origin::Stored {
        request
            .metadata_mut()
            .insert(RESTORED_HEADER, MetadataValue::from_static("true"));
    }
    request
}

fn line(progress: &proto::UploadProgress) -> String {
    use proto::UploadStage as Stage;
    let mut line = match progress.stage() {
        Stage::Unspecified | Stage::Compiling => "the node compiles it".to_owned(),
        Stage::Checking => "the node checks the laws of merging".to_owned(),
        Stage::Staging | Stage::Done => format!(
            "ready on {} of {} nodes",
            progress.nodes_ready, progress.nodes_total
        ),
    };
    for refusal in &progress.refusals {
        line += &format!("; not on {}: {}", refusal.node, refusal.message);
    }
    line
}
