//! `rejoin cluster`.

pub(crate) mod change_progress;
mod departed;
mod init;
mod inspection;
mod loss;
mod members;
mod obstacles;
mod rounds;

use crate::arguments::{ClusterCommand, Server};
use crate::connection::Connection;

pub async fn run(command: ClusterCommand, server: &Server) -> anyhow::Result<()> {
    if let ClusterCommand::Init(arguments) = &command {
        return init::run(arguments, server.format());
    }
    let connection = &Connection::open(server).await?;
    let format = server.format();
    match command {
        ClusterCommand::Status => inspection::status(connection, format).await,
        ClusterCommand::Ring => inspection::ring(connection, format).await,
        ClusterCommand::Preference(key) => inspection::preference(key, connection, format).await,
        ClusterCommand::Record(key) => inspection::record(key, connection, format).await,
        ClusterCommand::Hints => inspection::hints(connection, format).await,
        ClusterCommand::Transfers => inspection::transfers(connection, format).await,
        ClusterCommand::Departed { member, limit } => {
            departed::run(connection, server, member.as_deref(), limit).await
        }
        ClusterCommand::Repair(round) => rounds::repair(round, connection, format).await,
        ClusterCommand::Reap(round) => rounds::reap(round, connection, format).await,
        ClusterCommand::Scrub(round) => rounds::scrub(round, connection, format).await,
        ClusterCommand::AcceptLoss { force } => loss::accept(force, connection, format).await,
        other => members::run(other, connection, format).await,
    }
}
