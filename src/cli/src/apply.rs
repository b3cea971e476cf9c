//! `rejoin apply`: operations on the keys of a bucket that has a type, and saves in one that merges edits.
//!
//! Invariant: every operation has a request id, and is sent again after an unknown outcome only with its write token.

use crate::arguments::Server;
use crate::arguments::data::ApplyArgs;
use crate::bucket;
use crate::connection::Connection;
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use crate::input;
use crate::key_value::{condition, note_warnings};
use crate::lines::fields::JsonFields;
use crate::lines::options::InputOptions;
use crate::lines::record::{Place, VALUE_RECORD_BYTES_MAX};
use crate::lines::{LineError, LineJob};
use crate::output::{BytesView, ValueView};
use crate::retry::retrying;
use crate::token_writer::TokenWriter;
use bytes::Bytes;
use rejoin_client::automatic_ids;
use rejoin_core::escape::{escape, one_line};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use tonic::Status;

pub async fn run(apply: ApplyArgs, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let connection = Connection::open(server)
        .await?
        .with_trace(apply.write.trace);
    let template = proto::ApplyRequest {
        bucket: apply.bucket,
        ttl_ms: apply.ttl_ms,
        omit_value: apply.omit_value,
        condition: condition(apply.if_absent, apply.if_context, apply.if_present).into(),
        context: apply
            .context
            .as_deref()
            .map(input::context)
            .transpose()?
            .unwrap_or_default(),
        ..proto::ApplyRequest::default().with_options(apply.write.options())
    };
    if let Some(file) = &apply.batch {
        return batch(file, &template, &connection, server).await;
    }
    if apply.context.is_some()
        && !apply.if_context
        && !bucket::fetch_properties(&template.bucket, &connection)
            .await?
            .edits()
    {
        let message = "--context needs --if-context, unless the bucket merges edits\n";
        clap::Error::raw(clap::error::ErrorKind::MissingRequiredArgument, message).exit();
    }
    let operation = match &apply.file {
        Some(file) => input::operation(file)?,
        None => input::normalise_json(input::save(&apply.operation.unwrap_or_default())?),
    };
    let request = proto::ApplyRequest {
        key: apply.key.unwrap_or_default(),
        operation,
        request_id: apply
            .request_id
            .map_or_else(automatic_ids::make, Bytes::from),
        ..template
    };
    let writer = TokenWriter::open(&connection, server, &request.bucket).await?;
    let reply = send(&request, &writer).await;
    let reply = reply.map_err(|status| with_retry_advice(status, &request))?;
    format.print(&AppliedView::new(&reply, &request));
    if reply.replayed {
        format.note("this request id was applied before; nothing has changed");
    }
    if reply.view_is_later {
        format.note("the value may include later operations");
    }
    if reply.siblings > 0 {
        format.note(format_args!(
            "the key now has {} siblings; to replace them, put with --replace",
            reply.siblings
        ));
    }
    note_warnings(&reply.warnings, format);
    Ok(())
}

async fn send(
    request: &proto::ApplyRequest,
    writer: &TokenWriter<'_>,
) -> Result<proto::ApplyResponse, Status> {
    let request = proto::ApplyRequest {
        is_repeat: automatic_ids::is_repeat(&request.request_id),
        ..request.clone()
    };
    writer.write(&request.key, &request).await
}

fn with_retry_advice(status: Status, request: &proto::ApplyRequest) -> anyhow::Error {
    if kind_of_status(&status, CommandEffect::Writes) != FailureKind::UnknownOutcome {
        return status.into();
    }
    anyhow::Error::new(status).context(format!(
        "the operation may have been applied; if you retry it, pass the request id {}",
        String::from_utf8_lossy(&request.request_id)
    ))
}

async fn batch(
    file: &Path,
    template: &proto::ApplyRequest,
    connection: &Connection,
    server: &Server,
) -> anyhow::Result<()> {
    let format = server.format();
    let name = &template.bucket;
    let properties = bucket::fetch_properties(name, connection).await?;
    if properties.r#type.is_empty() && !properties.edits() {
        return Err(FailureKind::Refused.error(format!(
            "the bucket {name} has no type; operations need a bucket that was created with --type or --edits"
        )));
    }
    let options = InputOptions {
        record_bytes_max: VALUE_RECORD_BYTES_MAX,
        ..InputOptions::default()
    };
    let writer = TokenWriter::open(connection, server, name).await?;
    let mut job = LineJob::open(file, options, format)?;
    let apply = async |request: proto::ApplyRequest| {
        let attempt = async || send(&request, &writer).await;
        match retrying(CommandEffect::Writes, attempt).await {
            Ok(reply) => Ok(AppliedView::new(&reply, &request)),
            Err(status)
                if kind_of_status(&status, CommandEffect::Writes)
                    == FailureKind::UnknownOutcome =>
            {
                Err(LineError::Stop(with_retry_advice(status, &request)))
            }
            Err(status) => Err(LineError::from(status)),
        }
    };
    let print = |place: Place, applied: AppliedView| {
        for warning in &applied.warnings {
            format.note(format_args!("{place}: warning: {}", one_line(warning)));
        }
        let line = place.number;
        format.print(&BatchLineView { line, applied });
    };
    job.run(
        |line, _, _| parse(line, template, properties.edits()),
        apply,
        print,
    )
    .await;
    job.finish("later lines were not sent").await
}

fn parse(
    line: &str,
    template: &proto::ApplyRequest,
    is_save: bool,
) -> Result<(Bytes, proto::ApplyRequest), String> {
    let mut fields = JsonFields::parse(line)?;
    let key = fields.take_key()?.ok_or("\"key\" is missing")?;
    let operation = fields.take_bytes("operation")?;
    let operation = operation.ok_or("\"operation\" is missing")?;
    let request_id = fields
        .take_name("request_id")?
        .unwrap_or_else(automatic_ids::make);
    if request_id.is_empty() {
        return Err("\"request_id\" is empty".to_owned());
    }
    let ttl_ms = fields.take_optional("ttl_ms")?.or(template.ttl_ms);
    let context: Option<String> = if is_save {
        fields.take_optional("context")?
    } else {
        None
    };
    let context =
        input::context(&context.unwrap_or_default()).map_err(|error| error.to_string())?;
    fields.finish()?;
    let request = proto::ApplyRequest {
        key: key.clone(),
        operation: operation.bytes,
        request_id,
        ttl_ms,
        context,
        ..template.clone()
    };
    Ok((key, request))
}

views! {
    struct AppliedView from (reply: &proto::ApplyResponse, request: &proto::ApplyRequest) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&request.key),
        /// None if the caller may not read the bucket, or asked for none.
        view: Option<ValueView> = reply.view.as_ref().map(ValueView::new),
        context: String = hex::encode(&reply.context),
        request_id: String = escape(&request.request_id),
        replayed: bool,
        siblings: u32,
        changed: Option<bool>,
        view_is_later: bool,
        replicas_answered: u32,
        primaries_answered: u32,
        zones: Vec<String>,
        durable_answered: u32,
        coordinator: String,
        dot: String,
        warnings: Vec<String>,
    }
}

impl Display for AppliedView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.view {
            Some(view) => f.write_str(&view.as_text()),
            None => f.write_str("applied"),
        }
    }
}

#[derive(serde::Serialize)]
struct BatchLineView {
    line: u64,
    #[serde(flatten)]
    applied: AppliedView,
}

impl Display for BatchLineView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let AppliedView { key, view, .. } = &self.applied;
        match view {
            Some(view) => write!(f, "{key}\t{view}"),
            None => write!(f, "{key}"),
        }
    }
}
