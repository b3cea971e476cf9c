//! `rejoin plugin`: what authors do on their own machine, and what they ask of a cluster.
//!
//! Each has a file; here they are told apart.
//!
//! Invariant: `new` and `build` need no server.

mod activation;
mod build;
mod fixtures;
mod freshness;
mod inspect;
pub(crate) mod list;
mod manifest;
mod new;
pub(crate) mod offline;
mod pin;
pub(crate) mod plans;
mod recipe;
mod replay;
mod shadow;
mod source;
mod stats;
mod template;
mod test;
mod tool;
mod unit_test;
mod unmerge;
mod upgrade;
pub(crate) mod upload;
pub(crate) mod watch;

use crate::arguments::plugin::Versions;
use crate::arguments::{PluginCommand, Server};
use crate::connection::Connection;
use crate::output::Format;
pub use upload::{push, push_restored};

pub async fn run(command: PluginCommand, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let connect = || Connection::open(server);
    match command {
        PluginCommand::New(new) => new::run(&new, format),
        PluginCommand::Build(build) => build::run(&build, format).await,
        PluginCommand::Push { file } => upload::run(&file, &connect().await?, format).await,
        PluginCommand::List => list::list(&connect().await?, format).await,
        PluginCommand::Remove { plugin } => list::remove(plugin, &connect().await?, format).await,
        PluginCommand::Release { plugin } => {
            activation::release(plugin, &connect().await?, format).await
        }
        PluginCommand::Test(test) if test.watch => watch::run(&test, format).await,
        PluginCommand::Test(test) => test::run(&test, &test::library(&test)?, format).await,
        PluginCommand::Replay { evidence, plugin } => replay::run(&evidence, plugin, format).await,
        PluginCommand::Inspect {
            plugin,
            source: true,
        } => inspect::print_source(&plugin, server).await,
        PluginCommand::Inspect { plugin, .. } => inspect::run(&plugin, server).await,
        PluginCommand::Stats { bucket } => stats::stats(bucket, &connect().await?, format).await,
        PluginCommand::Logs { plugin, limit } => {
            stats::logs(&plugin, limit, &connect().await?, format).await
        }
        PluginCommand::Versions(command) => versions(command, &connect().await?, format).await,
    }
}

async fn versions(
    command: Versions,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    match command {
        Versions::Activate(activate) => activation::activate(*activate, connection, format).await,
        Versions::Upgrade(upgrade) => upgrade::run(&upgrade, connection, format).await,
        Versions::Rollback {
            bucket,
            role,
            to,
            force,
        } => activation::rollback(bucket, role, to, force, connection, format).await,
        Versions::History { bucket } => activation::history(bucket, connection, format).await,
        Versions::Pause { bucket } => activation::pause(bucket, true, connection, format).await,
        Versions::Resume { bucket } => activation::pause(bucket, false, connection, format).await,
        Versions::Unmerge(unmerge) => unmerge::run(unmerge, connection, format).await,
        Versions::Shadow(shadow) => shadow::shadow(*shadow, connection, format).await,
        Versions::ShadowReport { bucket, replay } => {
            shadow::report(bucket, replay, connection, format).await
        }
    }
}
