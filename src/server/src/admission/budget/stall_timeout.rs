//! The stall timeout: how long a connection may read none of the data sent to it.
//!
//! Checks periodically while data is unread. Any chunk read since the last check counts as progress, however slow; answers to
//! pings do not.
//!
//! Invariant: checks are counted, not time, so that a pause of the node itself closes no connection.

use super::ConnectionBudget;
use rejoin_core::limits::transport::UNREAD_LOOK_MS;
use std::future::Future as _;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

const LOOK: Duration = Duration::from_millis(UNREAD_LOOK_MS);

/// The stall timeout of one connection.
pub struct StallTimeout {
    account: Arc<ConnectionBudget>,
    remote: Option<SocketAddr>,
    /// None: nothing was ever unread.
    next_look: Option<Pin<Box<Sleep>>>,
    looks: Looks,
}

impl StallTimeout {
    pub fn with(account: Arc<ConnectionBudget>, remote: Option<SocketAddr>) -> Self {
        Self {
            account,
            remote,
            next_look: None,
            looks: Looks::default(),
        }
    }

    pub fn account(&self) -> &Arc<ConnectionBudget> {
        &self.account
    }

    /// Whether the timeout has expired. Called whenever the connection is polled, which happens when data is sent to it.
    pub fn is_over(&mut self, cx: &mut Context<'_>) -> bool {
        if self.account.bytes() == 0 {
            return false;
        }
        let next = self.next_look.get_or_insert_with(|| Box::pin(sleep(LOOK)));
        while let Poll::Ready(()) = next.as_mut().poll(cx) {
            next.as_mut().reset(Instant::now() + LOOK);
            let (unread, moves) = (self.account.bytes(), self.account.moves());
            let in_vain = self.looks.look(unread, moves);
            if in_vain >= self.account.looks_max() {
                self.tell(unread);
                return true;
            }
        }
        false
    }

    fn tell(&self, unread: usize) {
        let listener_budget = self.account.listener_budget();
        if let Some(closed) = listener_budget.count_closed() {
            let remote = self.remote.map(|remote| remote.to_string());
            tracing::warn!(
                event = "unread-answers",
                listener = listener_budget.name,
                remote = remote.unwrap_or_default(),
                unread,
                closed,
                "closed a connection that stopped reading its responses; `closed` counts them \
                 since the last such line"
            );
        }
    }
}

/// The results of the checks so far.
#[derive(Default)]
struct Looks {
    moves: u64,
    in_vain: u32,
}

impl Looks {
    /// Returns the number of consecutive checks without progress.
    fn look(&mut self, unread: usize, moves: u64) -> u32 {
        let is_alive = unread == 0 || moves != self.moves;
        self.moves = moves;
        self.in_vain = match is_alive {
            true => 0,
            false => self.in_vain + 1,
        };
        self.in_vain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_piece_between_two_looks_is_patience_for_all_of_them_again() {
        let mut looks = Looks::default();
        assert_eq!([1, 2, 3].map(|_| looks.look(9, 0)), [1, 2, 3]);
        assert_eq!(looks.look(9, 1), 0);
        assert_eq!([1, 2].map(|_| looks.look(9, 1)), [1, 2]);
        assert_eq!(looks.look(0, 1), 0, "nothing is left to be taken");
    }
}
