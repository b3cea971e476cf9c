//! `rejoin plugin`: what authors do on their own machine, and what they ask of a cluster.
//!
//! Each has a file; here they are told apart.
//!
//! Invariant: `new` and `build` need no server.

mod build;
pub mod list;
mod manifest;
mod new;
mod recipe;
mod stats;
mod template;
mod tool;

mod upload;

mod activation;
mod shadow;
mod unmerge;

mod fixtures;
mod inspect;
pub(crate) mod offline;
mod replay;
mod test;
mod unit_test;

use crate::arguments::plugin::Versions;
use crate::arguments::{PluginCommand, Server};
use crate::connection::Connection;
use crate::output::print_json;
pub use list::find;
use list::{as_json, as_line};
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
pub use upload::push;

pub async fn run(command: PluginCommand, server: &Server) -> anyhow::Result<()> {
    match command {
        PluginCommand::New(new) => new::run(&new, server.json),
        PluginCommand::Build(build) => build::run(&build, server.json).await,
        PluginCommand::Push { file } => {
            let connection = Connection::open(server).await?;
            let reply = upload::push_and_tell(offline::read(&file)?, &connection).await?;
            print_pushed(&reply, server.json);
            Ok(())
        }
        PluginCommand::List => list::list(&Connection::open(server).await?, server.json).await,
        PluginCommand::Remove { plugin } => {
            let connection = Connection::open(server).await?;
            list::remove(plugin, &connection, server.json).await
        }
        PluginCommand::Release { plugin } => {
            activation::release(plugin, &Connection::open(server).await?, server.json).await
        }
        PluginCommand::Test(test) => test::run(*test, server.json).await,
        PluginCommand::Replay {
            evidence,
            plugin,
            validator,
        } => replay::run(&evidence, plugin, validator, server.json).await,
        PluginCommand::Inspect { plugin } => inspect::run(&plugin, server).await,
        PluginCommand::Stats { bucket } => {
            let connection = Connection::open(server).await?;
            stats::stats(bucket, &connection, server.json).await
        }
        PluginCommand::Logs { plugin, lines } => {
            let connection = Connection::open(server).await?;
            let plugin = find(&plugin, &connection).await?;
            stats::logs(plugin, lines, &connection, server.json).await
        }
        PluginCommand::Versions(command) => {
            let connection = Connection::open(server).await?;
            versions(command, &connection, server.json).await
        }
    }
}

async fn versions(command: Versions, connection: &Connection, json: bool) -> anyhow::Result<()> {
    match command {
        Versions::Activate(activate) => activation::activate(*activate, connection, json).await,
        Versions::Rollback { bucket, to } => {
            activation::rollback(bucket, to, connection, json).await
        }
        Versions::History { bucket } => activation::history(bucket, connection, json).await,
        Versions::Pause { bucket } => activation::pause(bucket, true, connection, json).await,
        Versions::Resume { bucket } => activation::pause(bucket, false, connection, json).await,
        Versions::Unmerge(unmerge) => unmerge::run(unmerge, connection, json).await,
        Versions::Shadow(shadow) => shadow::shadow(*shadow, connection, json).await,
        Versions::ShadowReport { bucket, replay } => {
            shadow::report(bucket, replay, connection, json).await
        }
    }
}

fn print_pushed(reply: &proto::PushResponse, json: bool) {
    let plugin = reply.plugin.clone().unwrap_or_default();
    if json {
        let mut object = as_json(&plugin);
        object["nodes_ready"] = json!(reply.nodes_ready);
        object["nodes_total"] = json!(reply.nodes_total);
        let evidence = reply.evidence.iter();
        object["evidence"] = evidence.map(|file| json!(file.json)).collect();
        return print_json(&object);
    }
    outln!("{}", as_line(&plugin));
    outln!(
        "ready on {} of {} nodes",
        reply.nodes_ready,
        reply.nodes_total
    );
    if let Some(check) = &plugin.law_check
        && !check.finding.is_empty()
    {
        outln!("law check: {}", one_line(&check.finding));
    }
    let role = if plugin.is_resolver {
        "resolver"
    } else {
        "validator"
    };
    errln!("next: rejoin bucket create NAME --{role} {}", plugin.name);
}
