//! The command line: one binary for servers, operators and anyone with a key.
//!
//! Parses, calls, prints. Flags win over the environment, the environment over files.
//!
//! Invariant: exit status 0 means that what was asked has happened, or that its reader wanted no more of it; errors go to
//! standard error, with the fix.

#[macro_use]
pub mod streams;
#[macro_use]
pub mod output;

mod apply;
pub mod arguments;
pub mod backup;
pub mod bench;
pub mod bucket;
pub mod call_pool;
mod certificates;
pub mod cluster;
pub mod connection;
mod copying;
mod delete;
mod deploy;
pub mod dev;
pub mod explain;
mod failure;
mod folder_owner;
pub mod inbox;
mod input;
pub mod key_pages;
mod key_value;
pub mod lines;
mod manual;
pub mod plugin;
pub mod plugin_names;
mod progress;
mod readable;
pub mod records;
mod retry;
mod save;
mod scan;
pub mod serve;
mod staging;
pub mod storage;
pub mod table;
pub mod token_writer;
mod tokens;
mod top;
pub mod watch;

use arguments::{Arguments, Command};
use failure::{CommandEffect, FailureView};
use output::Format;
use rejoin_sandbox::compiler::child;
use rejoin_server::telemetry::log;
use rejoin_storage::durability;
use rejoin_system::files;
use std::process::ExitCode;
use std::time::Duration;

/// How long work that blocks is waited for when everything else has ended.
const BLOCKED_TIMEOUT: Duration = Duration::from_millis(500);

/// What `main` does.
pub fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    if words.next().as_deref() == Some(child::SUBCOMMAND) {
        return child::main(words);
    }
    let arguments = Arguments::parse_checked();
    let effect = CommandEffect::of(&arguments.command);
    let format = match arguments.command {
        Command::Serve(_) => Format::Text, // Its standard error is its log.
        _ => arguments.server.format(),
    };
    let is_node = matches!(arguments.command, Command::Serve(_));
    let end = run(arguments).and_then(|()| streams::finish());
    let code = match end {
        Ok(()) => 0,
        Err(error) => {
            let view = FailureView::new(&error, effect);
            complain(&format.render(&view), format);
            view.kind as u8
        }
    };
    log::flush();
    if cfg!(feature = "rocksdb") && is_node {
        rejoin_system::exit::at_once(code);
    }
    ExitCode::from(code)
}

/// A node prints its error after the lines that it has logged.
fn complain(line: &str, format: Format) {
    if log::line(line) {
        return;
    }
    match streams::error_width() {
        Some(width) if format == Format::Text => errln!("{}", readable::wrapped(line, width)),
        _ => errln!("{line}"),
    }
}

/// Whether a command makes files that say something of the cluster, and not what somebody asked it to write.
fn keeps_secrets(command: &Command) -> bool {
    matches!(
        command,
        Command::Serve(_)
            | Command::Dev(_)
            | Command::Backup(_)
            | Command::Cert(_)
            | Command::Cluster(arguments::ClusterCommand::Init(_))
            | Command::Storage(_)
            | Command::Token(_)
    )
}

fn run(arguments: Arguments) -> anyhow::Result<()> {
    if keeps_secrets(&arguments.command) {
        files::keep_private();
    }
    folder_owner::adopt(&arguments.command)?;
    if let Command::Serve(_) | Command::Storage(_) = &arguments.command {
        // Before there are threads: the filter is inherited, not imposed.
        if let Err(error) = durability::install() {
            tracing::warn!(%error, "durable writes will be refused");
        }
    }
    if let Command::Serve(serve) = &arguments.command {
        serve.follow_parent()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let ended = runtime.block_on(dispatch(arguments));
    // Work that blocks may never end, on a disk that hangs for one; what has to be on the disk is there.
    runtime.shutdown_timeout(BLOCKED_TIMEOUT);
    ended
}

async fn dispatch(arguments: Arguments) -> anyhow::Result<()> {
    let Arguments { command, server } = arguments;
    match command {
        Command::Serve(serve) => serve::run(serve, &server).await,
        Command::Dev(dev) => dev::run(dev, &server).await,
        Command::Get(get) => key_value::get(get, &server).await,
        Command::Put(put) => key_value::put(put, &server).await,
        Command::Delete(delete) => delete::run(delete, &server).await,
        Command::Apply(apply) => apply::run(apply, &server).await,
        Command::Scan(scan) => scan::run(scan, &server).await,
        Command::Export(export) => records::export::run(export, &server).await,
        Command::Import(import) => records::import::run(import, &server).await,
        Command::Watch(watch) => watch::run(watch, &server).await,
        Command::Inbox(command) => inbox::run(command, &server).await,
        Command::Keys(keys) => key_value::keys(keys, &server).await,
        Command::Deploy(deploy) => deploy::run(deploy, &server).await,
        Command::Bucket(bucket) => bucket::run(bucket, &server).await,
        Command::Plugin(plugin) => plugin::run(plugin, &server).await,
        Command::Explain(key) => explain::run(key, &server).await,
        Command::Backup(backup) => backup::run(backup, &server).await,
        Command::Bench(bench) => bench::run(*bench, &server).await,
        Command::Cluster(cluster) => cluster::run(cluster, &server).await,
        Command::Top(top) => top::run(top, &server).await,
        Command::Cert(command) => certificates::run(command, server.format()),
        Command::Storage(command) => storage::run(command, server.format()),
        Command::Token(token) => tokens::run(token, server.format()),
        Command::Completions { shell } => {
            manual::completions(shell);
            Ok(())
        }
        Command::Man { out } => manual::man(&out, server.format()),
    }
}
