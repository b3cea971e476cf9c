//! Runs one listener on all request threads: one accept loop, and on each thread a server for its share of the connections.
//!
//! Knows no service.
//!
//! Invariant: the servers are supervised, and stop with the future that started them.

use crate::admission::acceptor::{Acceptor, incoming};
use crate::admission::budget::ListenerBudget;
use crate::admission::connection::ServedConnection;
use crate::admission::distribution::Distributor;
use crate::admission::pauses::PauseWatch;
use crate::admission::slots::ConnectionSlots;
use crate::runtime::request_threads::RequestTasks;
use futures_util::StreamExt as _;
use futures_util::future::{Pending, pending};
use futures_util::stream::BoxStream;
use rejoin_system::supervisor::Supervisor;
use std::io;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// The opened connections of one thread. They end when the listener closes, and tonic then lets open requests finish.
type Connections = BoxStream<'static, io::Result<ServedConnection>>;

/// A listening socket, and what its connections share.
pub struct Listener {
    pub socket: TcpListener,
    pub acceptor: Acceptor,
    pub slots: Arc<ConnectionSlots>,
    pub unread: Arc<ListenerBudget>,
}

impl Listener {
    /// Serves until `stop` resolves and open requests have ended. Runs on the first of the threads.
    ///
    /// `server` makes the server of one thread. Its last argument never resolves: tonic waits for open requests only if it is
    /// given such a signal.
    pub async fn serve<F>(
        self,
        threads: &RequestTasks,
        stop: impl Future<Output = ()>,
        server: impl Fn(&Supervisor, Connections, Pending<()>) -> F,
    ) where
        F: Future<Output = Result<(), tonic::transport::Error>> + Send + 'static,
    {
        let pauses: Vec<_> = threads.iter().map(|_| PauseWatch::new()).collect();
        let mut distributor = Distributor::new(self.socket, self.slots, &pauses[0]);
        let mut servers = Vec::new();
        for (index, (thread, pauses)) in threads.iter().zip(pauses).enumerate() {
            let connections = incoming(
                distributor.add_thread(),
                self.acceptor.clone(),
                Arc::clone(&self.unread),
                Arc::clone(&pauses),
            );
            let serving = server(thread, connections.boxed(), pending());
            let (keeps, dropped) = oneshot::channel::<()>();
            let name = format!("{}-{index}", self.unread.name);
            let ended = thread.server(name, async move {
                tokio::select! {
                    served = serving => return served,
                    _ = dropped => {}
                    never = pauses.run() => never,
                }
                // Returning would be reported as a failure, ahead of its cause.
                pending().await
            });
            servers.push((ended, keeps));
        }
        tokio::select! {
            () = stop => {}
            never = distributor.run(|remote| self.acceptor.on_full(remote)) => never,
        }
        for (ended, _keeps) in servers {
            ended.wait().await;
        }
    }
}
