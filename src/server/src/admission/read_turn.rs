//! Makes a connection that always has more to read give way to the other tasks of its thread.
//!
//! Tokio allows a task 128 reads in a row, and each can bring hundreds of HTTP/2 frames. Decoding them all takes long enough
//! for peers to give the node up. Returning `Pending` from one read is not enough, because the server then accepts a stream and
//! reads again. So a turn ends by spending the task's budget, after which all its sockets are pending until it has yielded.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::task::coop;

const TURN: Duration = Duration::from_millis(10);
/// More than Tokio gives a task. Bounds the loop where there is no budget.
const BUDGET_MAX: usize = 256;

/// How long a connection has been reading without having to wait.
#[derive(Debug, Default)]
pub struct ReadTurn {
    since: Option<Instant>,
}

impl ReadTurn {
    pub fn after_read(&mut self, cx: &mut Context<'_>, bytes: usize) {
        if bytes == 0 {
            self.since = None;
        } else if self.since.get_or_insert_with(Instant::now).elapsed() > TURN {
            self.since = None;
            for _ in 0..BUDGET_MAX {
                let Poll::Ready(unit) = coop::poll_proceed(cx) else {
                    break;
                };
                unit.made_progress();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_reads_that_never_wait_spend_the_budget() {
        std::future::poll_fn(|cx| {
            let mut turn = ReadTurn::default();
            for bytes in [1, 0, 1] {
                turn.after_read(cx, bytes);
                assert!(coop::has_budget_remaining());
                std::thread::sleep(2 * TURN);
            }
            turn.after_read(cx, 1);
            assert!(!coop::has_budget_remaining());
            Poll::Ready(())
        })
        .await;
    }
}
