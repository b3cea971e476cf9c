//! `rejoin get`, `put`, `delete` and `keys`.

use crate::arguments::{AckChoice, DeleteArgs, GetArgs, KeysArgs, PutArgs, Server};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::{BytesView, Format, ResolvedView, SiblingView, ValueView, each, lines};
use crate::plugin_names::PluginNames;
use crate::readable::count;
use crate::streams;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::{PAGE_KEYS_MAX, VALUE_BYTES_MAX};
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::io::Read as _;

views! {
    struct GetView from (reply: &proto::GetResponse, names: &PluginNames) {
        found: bool = !reply.values.is_empty(),
        values: Vec<ValueView> = each(&reply.values, ValueView::new),
        context: String = hex::encode(&reply.context),
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        siblings: Vec<SiblingView> = SiblingView::all(&reply.siblings, names),
        replicas_answered: u32,
        primaries_answered: u32,
    }

    struct PutView from (reply: &proto::PutResponse, names: &PluginNames) {
        context: String = hex::encode(&reply.context),
        siblings: u32,
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        merged: Option<ValueView> = reply.merged.as_ref().map(ValueView::new),
        replicas_answered: u32,
        primaries_answered: u32,
        durable_answered: u32,
        coordinator: String,
        dot: String,
        warnings: Vec<String>,
        #[serde(skip)]
        replicas: String = count(reply.replicas_answered, "replica"),
    } => "stored on {replicas} by {coordinator}"

    struct PreviewView from (reply: &proto::PreviewResponse, names: &PluginNames) {
        is_concurrent: bool,
        siblings: u32,
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        merged: Option<ValueView> = reply.merged.as_ref().map(ValueView::new),
        warnings: Vec<String>,
    }

    struct DeleteView from (reply: &proto::DeleteResponse) {
        context: String = hex::encode(&reply.context),
        siblings: u32,
        replicas_answered: u32,
        primaries_answered: u32,
        durable_answered: u32,
        coordinator: String,
        dot: String,
        #[serde(skip)]
        replicas: String = count(reply.replicas_answered, "replica"),
    } => "deleted on {replicas} by {coordinator}"
}

impl Display for GetView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        lines(f, "", &self.values)
    }
}

impl Display for PreviewView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.merged {
            Some(merged) => write!(f, "would be merged into: {merged}"),
            None if self.is_concurrent => write!(
                f,
                "would meet concurrent values, and leave {} under the key",
                self.siblings
            ),
            None => write!(f, "would be stored without a conflict"),
        }
    }
}

pub async fn get(get: GetArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?.with_trace(get.trace);
    let request = proto::GetRequest {
        bucket: get.bucket.clone(),
        key: get.key.clone(),
        r: get.r,
        pr: get.pr,
        with_siblings: get.siblings,
        raw: get.raw,
    };
    let reply = connection.kv().get(connection.request(request)).await;
    let reply = connection.shown(reply)?;
    let format = server.format();
    let names = names_for(&reply.resolved, &reply.siblings, &connection, format).await;
    let view = GetView::new(&reply, &names);
    let name = format!("{}/{}", get.bucket, escape(&get.key));
    match (format, &reply.values[..]) {
        (Format::Text, []) => {}
        (Format::Text, [value]) => write_value(&value.value, &get)?,
        (Format::Text, values) if get.raw || get.out.is_some() => {
            let message = format!(
                "{name} has {} siblings; print them with --json, or put one that replaces them",
                values.len()
            );
            return Err(FailureKind::Siblings.error(message));
        }
        _ => format.print(&view),
    }
    note_resolution(&view.resolved, format);
    for sibling in &view.siblings {
        format.note(format_args!("stored: {sibling}"));
    }
    // Scripts expect nothing but the error on standard error when a key has never existed.
    if view.found || covers_versions(&get, &reply.context) {
        note_context(&view.context, format);
    }
    match view.found {
        true => Ok(()),
        false => Err(FailureKind::NotFound.error(format!("{name} is not found"))),
    }
}

fn covers_versions(get: &GetArgs, context: &Bytes) -> bool {
    decode_key(&get.bucket, get.key.clone()).is_ok_and(|key| {
        Context::decode(context.clone(), &key).is_ok_and(|context| !context.is_empty())
    })
}

/// The only value of a key: its bytes, or safe text on a terminal.
fn write_value(value: &[u8], get: &GetArgs) -> anyhow::Result<()> {
    match &get.out {
        Some(file) => {
            std::fs::write(file, value).with_context(|| format!("writing {}", file.display()))?
        }
        None if get.raw || !streams::is_terminal() => streams::write(value),
        None => {
            let text = printable_bytes(value);
            outln!("{}", text.strip_suffix('\n').unwrap_or(&text));
        }
    }
    Ok(())
}

pub async fn put(put: PutArgs, server: &Server) -> anyhow::Result<()> {
    let value = read_value(&put.value)?;
    let connection = Connection::open(server).await?.with_trace(put.write.trace);
    let context = match (&put.context, put.replace) {
        (Some(context), _) => decode_context(context)?,
        (None, true) => current_context(&connection, &put.bucket, &put.key).await?,
        (None, false) => Bytes::new(),
    };
    let condition = match (put.if_absent, put.if_context) {
        (true, _) => proto::Condition::IfAbsent,
        (false, true) => proto::Condition::IfContext,
        (false, false) => proto::Condition::Unspecified,
    };
    let request = proto::PutRequest {
        bucket: put.bucket,
        key: put.key,
        value,
        context,
        content_type: put.content_type,
        metadata: put.metadata.into_iter().collect(),
        w: put.write.w,
        pw: put.write.pw,
        dw: put.write.dw,
        ack: ack_choice(put.write.ack).into(),
        ttl_ms: put.ttl_ms,
        condition: condition.into(),
        ..proto::PutRequest::default()
    };
    let format = server.format();
    if put.dry_run {
        let reply = connection
            .kv()
            .preview(connection.request(request))
            .await?
            .into_inner();
        let names = names_for(&reply.resolved, &[], &connection, format).await;
        let view = PreviewView::new(&reply, &names);
        format.print(&view);
        note_resolution(&view.resolved, format);
        note_warnings(&view.warnings, format);
        return Ok(());
    }
    let reply = connection.kv().put(connection.request(request)).await;
    let reply = connection.shown(reply)?;
    let names = names_for(&reply.resolved, &[], &connection, format).await;
    let view = PutView::new(&reply, &names);
    format.print(&view);
    note_resolution(&view.resolved, format);
    if let Some(merged) = &view.merged {
        format.note(format_args!("stored: {merged}"));
    }
    note_warnings(&view.warnings, format);
    if let siblings @ 2.. = view.siblings {
        format.note(format_args!(
            "the key now has {siblings} siblings; to replace them, put with --context or --replace"
        ));
    }
    note_context(&view.context, format);
    Ok(())
}

pub async fn delete(delete: DeleteArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server)
        .await?
        .with_trace(delete.write.trace);
    let context = match &delete.context {
        // Usually an unset shell variable. The node would take it for a delete of every value.
        Some(context) if context.trim().is_empty() => anyhow::bail!(
            "--context is empty; pass the context of a get, or omit it to delete the current values"
        ),
        Some(context) => decode_context(context)?,
        None => current_context(&connection, &delete.bucket, &delete.key).await?,
    };
    let request = proto::DeleteRequest {
        bucket: delete.bucket,
        key: delete.key,
        context,
        w: delete.write.w,
        pw: delete.write.pw,
        dw: delete.write.dw,
        ack: ack_choice(delete.write.ack).into(),
        ..proto::DeleteRequest::default()
    };
    let reply = connection.kv().delete(connection.request(request)).await;
    let (view, format) = (DeleteView::new(&connection.shown(reply)?), server.format());
    format.print(&view);
    if let remaining @ 1.. = view.siblings {
        format.note(format_args!(
            "the key still has {}, written concurrently; get it to see them",
            count(remaining, "value")
        ));
    }
    Ok(())
}

pub async fn keys(keys: KeysArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let page = async |wanted: u64, page_token| {
        let request = connection.request(proto::ListKeysRequest {
            bucket: keys.bucket.clone(),
            prefix: keys.prefix.clone(),
            page_size: Some(wanted.min(PAGE_KEYS_MAX as u64) as u32),
            page_token,
        });
        let page = connection.kv().list_keys(request).await?.into_inner();
        Ok((page.keys, page.next_page_token))
    };
    print_keys(page, keys.limit, server.format()).await
}

/// Prints each page when it has come, so a listing that fails half-way has shown the rest.
///
/// `page` takes the number of keys still wanted and a page token, and returns keys and the next token.
pub async fn print_keys(
    page: impl AsyncFn(u64, Bytes) -> anyhow::Result<(Vec<Bytes>, Bytes)>,
    limit: Option<u64>,
    format: Format,
) -> anyhow::Result<()> {
    let mut wanted = limit.unwrap_or(u64::MAX);
    let mut page_token = Bytes::new();
    while wanted > 0 {
        let keys;
        (keys, page_token) = page(wanted, page_token).await?;
        wanted = wanted.saturating_sub(keys.len() as u64);
        for key in &keys {
            format.print(&BytesView::key(key));
        }
        if page_token.is_empty() || streams::is_closed() {
            break;
        }
    }
    Ok(())
}

/// Most replies name no plugin, and cost no second request.
async fn names_for(
    resolved: &Option<proto::Resolved>,
    siblings: &[proto::Sibling],
    connection: &Connection,
    format: Format,
) -> PluginNames {
    let resolver = resolved.iter().map(|resolved| &resolved.plugin);
    let mut digests = resolver.chain(siblings.iter().map(|sibling| &sibling.merged_by));
    match digests.any(|digest| !digest.is_empty()) {
        true => connection.plugin_names(format).await,
        false => PluginNames::default(),
    }
}

fn note_resolution(resolved: &ResolvedView, format: Format) {
    if let Some(line) = &resolved.line {
        format.note(line);
    }
}

fn note_warnings(warnings: &[String], format: Format) {
    for warning in warnings {
        format.note(format_args!("warning: {}", one_line(warning)));
    }
}

fn note_context(context: &str, format: Format) {
    if !context.is_empty() {
        format.note(format_args!("context: {context}"));
    }
}

/// The context of what is there now.
async fn current_context(
    connection: &Connection,
    bucket: &str,
    key: &Bytes,
) -> anyhow::Result<Bytes> {
    let request = proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.clone(),
        ..proto::GetRequest::default()
    };
    Ok(connection
        .kv()
        .get(connection.request(request))
        .await?
        .into_inner()
        .context)
}

fn decode_context(text: &str) -> anyhow::Result<Bytes> {
    let bytes =
        hex::decode(text.trim()).context("the context is not hexadecimal; pass it as printed")?;
    Ok(bytes.into())
}

fn read_value(text: &str) -> anyhow::Result<Bytes> {
    if text != "-" {
        return Ok(Bytes::copy_from_slice(text.as_bytes()));
    }
    let mut value = Vec::new();
    let mut input = std::io::stdin().take(VALUE_BYTES_MAX as u64 + 1);
    input
        .read_to_end(&mut value)
        .context("reading the value from standard input")?;
    anyhow::ensure!(
        value.len() <= VALUE_BYTES_MAX,
        "standard input has more than {VALUE_BYTES_MAX} bytes, the limit of a value"
    );
    Ok(value.into())
}

/// The wire's word for a choice; nothing chosen is the bucket's.
pub fn ack_choice(choice: Option<AckChoice>) -> proto::Ack {
    match choice {
        None => proto::Ack::Unspecified,
        Some(AckChoice::Buffered) => proto::Ack::Buffered,
        Some(AckChoice::Durable) => proto::Ack::Durable,
    }
}
