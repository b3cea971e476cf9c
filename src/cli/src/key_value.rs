//! `rejoin get`, `put` and `keys`.

use crate::arguments::bucket::quorum_choice;
use crate::arguments::{GetArgs, KeysArgs, PutArgs, QuorumChoice, Server};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::input;
use crate::key_pages::print_keys;
use crate::output::{Format, ResolvedView, SiblingView, ValueView, each, lines};
use crate::plugin_names::PluginNames;
use crate::readable::count;
use crate::save;
use crate::streams;
use crate::token_writer::TokenWriter;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::PAGE_KEYS_MAX;
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use std::fmt::{self, Display, Formatter};

views! {
    struct GetView from (reply: &proto::GetResponse, names: &PluginNames) {
        found: bool = !reply.values.is_empty(),
        is_unconfirmed: bool,
        values: Vec<ValueView> = each(&reply.values, ValueView::new),
        context: String = hex::encode(&reply.context),
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        siblings: Vec<SiblingView> = SiblingView::all(&reply.siblings, names),
        is_view: bool,
        replicas_answered: u32,
        primaries_answered: u32,
        zones: Vec<String>,
    }

    struct PutView from (reply: &proto::PutResponse, names: &PluginNames) {
        context: String = hex::encode(&reply.context),
        siblings: u32,
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        merged: Option<ValueView> = reply.merged.as_ref().map(ValueView::new),
        replicas_answered: u32,
        primaries_answered: u32,
        zones: Vec<String>,
        durable_answered: u32,
        coordinator: String,
        dot: String,
        warnings: Vec<String>,
        #[serde(skip)]
        replicas: String = replicas_text(reply.replicas_answered, &reply.zones),
    } => "stored on {replicas} by {coordinator}"

    struct PreviewView from (reply: &proto::PreviewResponse, names: &PluginNames) {
        is_concurrent: bool,
        siblings: u32,
        resolved: ResolvedView = ResolvedView::of(&reply.resolved, names),
        merged: Option<ValueView> = reply.merged.as_ref().map(ValueView::new),
        warnings: Vec<String>,
    }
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
                "would conflict, and leave {} values under the key",
                self.siblings
            ),
            None => write!(f, "would be stored without a conflict"),
        }
    }
}

pub async fn get(get: GetArgs, server: &Server) -> anyhow::Result<()> {
    let query = get.query.as_deref().map(input::value).transpose()?;
    let connection = Connection::open(server).await?.with_trace(get.trace);
    let request = proto::GetRequest {
        bucket: get.bucket.clone(),
        key: get.key.clone(),
        r: get.r,
        pr: get.pr,
        quorum: quorum_choice(get.quorum).into(),
        with_siblings: get.siblings,
        raw: get.raw,
        allow_partial: get.allow_partial,
        query: query.map(input::normalise_json),
    };
    let reply = connection.kv().get(connection.request(request)).await;
    let reply = connection.shown(reply)?;
    let format = server.format();
    let names = names_for(&reply.resolved, &reply.siblings, &connection, format).await;
    let view = GetView::new(&reply, &names);
    crate::output::warn_all(&reply.warnings);
    let name = format!("{}/{}", get.bucket, escape(&get.key));
    let needs_one_value = get.out.is_some() || (get.raw && format == Format::Text);
    if needs_one_value && reply.values.len() > 1 {
        return Err(FailureKind::Siblings.error(format!(
            "{name} has {} siblings; print them with --json, or put one that replaces them",
            reply.values.len()
        )));
    }
    if let (Some(file), [value]) = (&get.out, &reply.values[..]) {
        std::fs::write(file, &value.value)
            .with_context(|| format!("writing {}", file.display()))?;
    }
    match (format, &reply.values[..]) {
        (Format::Text, [value]) if get.out.is_none() => print_value(&value.value, get.raw),
        (Format::Text, [] | [_]) => {}
        _ => format.print(&view),
    }
    note_resolution(&view.resolved, format);
    for sibling in &view.siblings {
        format.note(format_args!("stored: {sibling}"));
    }
    // Scripts expect nothing but the error on standard error when a key has never existed.
    if view.found || covers_versions(&get, &reply.context) {
        note_context(&view.context, get.siblings || view.values.len() > 1, format);
    }
    if !view.found {
        let doubt = if view.is_unconfirmed {
            ", but no owner confirmed that, so it may exist"
        } else {
            ""
        };
        return Err(FailureKind::NotFound.error(format!("{name} is not found{doubt}")));
    }
    Ok(())
}

fn covers_versions(get: &GetArgs, context: &Bytes) -> bool {
    decode_key(&get.bucket, get.key.clone()).is_ok_and(|key| {
        Context::decode(context.clone(), &key).is_ok_and(|context| !context.is_empty())
    })
}

/// The only value of a key: its bytes, or safe text on a terminal.
fn print_value(value: &[u8], is_raw: bool) {
    if is_raw || !streams::is_terminal() {
        streams::write(value);
    } else {
        let text = printable_bytes(value);
        outln!("{}", text.strip_suffix('\n').unwrap_or(&text));
    }
}

pub async fn put(put: PutArgs, server: &Server) -> anyhow::Result<()> {
    let value = if put.from.is_some() || put.replace {
        input::save(&put.value)?
    } else {
        input::value(&put.value)?
    };
    let connection = Connection::open(server).await?.with_trace(put.write.trace);
    let context = input::context(put.context.as_deref().unwrap_or_default())?;
    let condition = condition(put.if_absent, put.if_context, put.if_present);
    let mut request = proto::PutRequest {
        bucket: put.bucket,
        key: put.key,
        value,
        context,
        content_type: put.content_type,
        metadata: put.metadata.into_iter().collect(),
        ttl_ms: put.ttl_ms,
        condition: condition.into(),
        omit_value: put.omit_value,
        ..proto::PutRequest::default().with_options(put.write.options())
    };
    let base = match &put.from {
        Some(file) => Some(save::read_base(file)?),
        None if put.replace => Some(save::fetch_base(&request, &connection).await?),
        None => None,
    };
    if let Some(base) = &base {
        request.context = base.context.clone();
    }
    let format = server.format();
    if put.dry_run {
        let reply = connection.kv().preview(connection.request(request)).await;
        let reply = connection.shown(reply)?;
        let names = names_for(&reply.resolved, &[], &connection, format).await;
        let view = PreviewView::new(&reply, &names);
        format.print(&view);
        note_resolution(&view.resolved, format);
        note_warnings(&view.warnings, format);
        return Ok(());
    }
    let writer = TokenWriter::open(&connection, server, &request.bucket).await?;
    let reply = save::put_or_save(request, base, &writer).await?;
    let names = names_for(&reply.resolved, &[], &connection, format).await;
    let view = PutView::new(&reply, &names);
    format.print(&view);
    if reply.replayed {
        format.note("this change was saved before; nothing has changed");
    }
    note_resolution(&view.resolved, format);
    if let Some(merged) = &view.merged {
        format.note(format_args!("stored: {merged}"));
    }
    note_warnings(&view.warnings, format);
    if let siblings @ 2.. = view.siblings {
        format.note(format_args!(
            "the key now has {siblings} siblings; to replace them, put with --replace"
        ));
    }
    note_context(&view.context, false, format);
    Ok(())
}

pub async fn keys(keys: KeysArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let is_partial = std::cell::Cell::new(false);
    let page = async |wanted: u64, page_token| {
        let request = connection.request(proto::ListKeysRequest {
            bucket: keys.bucket.clone(),
            prefix: keys.prefix.clone(),
            allow_partial: keys.allow_partial,
            page_size: Some(wanted.min(PAGE_KEYS_MAX as u64) as u32),
            page_token,
        });
        let page = connection.kv().list_keys(request).await?.into_inner();
        is_partial.set(is_partial.get() || page.is_partial);
        Ok((page.keys, page.next_page_token))
    };
    print_keys(page, keys.limit, server.format()).await?;
    warn_if_partial(is_partial.get());
    Ok(())
}

pub fn warn_if_partial(is_partial: bool) {
    if is_partial {
        errln!(
            "warning: the result is partial: too few replicas answered, so keys may be missing or stale"
        );
    }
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

pub fn note_warnings(warnings: &[String], format: Format) {
    for warning in warnings {
        format.note(format_args!("warning: {}", one_line(warning)));
    }
}

/// A script always gets the context. A person gets it only if the next command is likely to need it.
fn note_context(context: &str, is_needed: bool, format: Format) {
    if !context.is_empty() && (is_needed || !streams::is_error_terminal()) {
        format.note(format_args!("context: {context}"));
    }
}

/// The context of what is there now.
pub async fn current_context(
    connection: &Connection,
    bucket: &str,
    key: &Bytes,
    quorum: Option<QuorumChoice>,
) -> anyhow::Result<Bytes> {
    let request = proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.clone(),
        quorum: quorum_choice(quorum).into(),
        ..proto::GetRequest::default()
    };
    Ok(connection
        .kv()
        .get(connection.request(request))
        .await?
        .into_inner()
        .context)
}

pub fn condition(if_absent: bool, if_context: bool, if_present: bool) -> proto::Condition {
    match (if_absent, if_context, if_present) {
        (true, _, _) => proto::Condition::IfAbsent,
        (_, true, _) => proto::Condition::IfContext,
        (_, _, true) => proto::Condition::IfPresent,
        _ => proto::Condition::Unspecified,
    }
}

pub fn replicas_text(answered: u32, zones: &[String]) -> String {
    let replicas = count(answered, "replica");
    if zones.is_empty() {
        return replicas;
    }
    format!("{replicas} in {}", one_line(&zones.join(", ")))
}
