//! What a command shows while it waits for a cluster: one line that is written anew on a terminal, lines in a pipe.
//!
//! Knows nothing of what is waited for. Shows nothing where programs read the answer.
//!
//! Invariant: whoever waits asks soon after the beginning, and then less and less often.

use crate::output::Format;
use crate::streams;
use std::time::{Duration, Instant};

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_millis(500);
/// Between two lines in a pipe.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// One wait of a command.
pub struct ProgressLine {
    is_silent: bool,
    is_terminal: bool,
    pause: Duration,
    /// The last line, and when it was written.
    shown: Option<(String, Instant)>,
    begun: Instant,
}

impl ProgressLine {
    pub fn new(format: Format) -> Self {
        Self {
            is_silent: format == Format::Json,
            is_terminal: streams::is_error_terminal(),
            pause: FIRST_PAUSE,
            shown: None,
            begun: Instant::now(),
        }
    }

    /// Says how far it is, and returns when it is time to ask again.
    pub async fn pause(&mut self, how_far: &str) {
        self.show(how_far);
        tokio::time::sleep(self.pause).await;
        self.pause = (2 * self.pause).min(LAST_PAUSE);
    }

    /// Waits for one answer, and shows for how long it has.
    pub async fn during<T>(mut self, what: &str, answer: impl Future<Output = T>) -> T {
        let mut answer = std::pin::pin!(answer);
        loop {
            match tokio::time::timeout(Duration::from_secs(1), &mut answer).await {
                Ok(answer) => return answer,
                Err(_) => self.show(&format!("{what} ({} s)", self.begun.elapsed().as_secs())),
            }
        }
    }

    fn show(&mut self, how_far: &str) {
        // What is over in a moment needs no progress.
        if self.is_silent || self.begun.elapsed() < LAST_PAUSE {
            return;
        }
        let is_due = match &self.shown {
            None => true,
            Some((last, _)) if self.is_terminal => last != how_far,
            Some((last, at)) => last != how_far && at.elapsed() >= LINE_INTERVAL,
        };
        if !is_due {
            return;
        }
        match self.is_terminal {
            true => streams::rewrite(how_far),
            false => errln!("{how_far}"),
        }
        self.shown = Some((how_far.to_owned(), Instant::now()));
    }
}

/// What is written next begins on an empty line.
impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_terminal && self.shown.is_some() {
            streams::rewrite("");
        }
    }
}
