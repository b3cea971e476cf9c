//! What a command shows during long work: a spinner with one line on a terminal, occasional lines in a pipe.
//!
//! Knows nothing of the work. Shows nothing with `--json`.
//!
//! Invariant: a command that polls asks soon after the beginning, and then less and less often.

use crate::output::Format;
use crate::streams;
use indicatif::{ProgressBar, ProgressStyle};
use rejoin_core::escape::one_line;
use std::time::{Duration, Instant};

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_millis(500);
/// Work that ends sooner writes no line into a pipe.
const FIRST_LINE_DELAY: Duration = Duration::from_secs(2);
/// Between two lines in a pipe.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of one piece of work. Dropping it removes it from the terminal.
pub struct ProgressLine {
    target: ProgressTarget,
    pause: Duration,
}

enum ProgressTarget {
    Silent,
    Terminal(ProgressBar),
    Pipe { last_line: String, due: Instant },
}

impl ProgressLine {
    pub fn new(format: Format) -> Self {
        let target = match format {
            Format::Json => ProgressTarget::Silent,
            Format::Text => streams::spinner().map_or_else(
                || ProgressTarget::Pipe {
                    last_line: String::new(),
                    due: Instant::now() + FIRST_LINE_DELAY,
                },
                ProgressTarget::Terminal,
            ),
        };
        Self {
            target,
            pause: FIRST_PAUSE,
        }
    }

    /// Says how far the work is. May be called at any rate.
    pub fn show(&mut self, how_far: &str) {
        let how_far = one_line(how_far).into_owned();
        match &mut self.target {
            ProgressTarget::Terminal(spinner) => spinner.set_message(how_far),
            ProgressTarget::Pipe { last_line, due }
                if *last_line != how_far && Instant::now() >= *due =>
            {
                errln!("{how_far}");
                (*last_line, *due) = (how_far, Instant::now() + LINE_INTERVAL);
            }
            ProgressTarget::Pipe { .. } | ProgressTarget::Silent => {}
        }
    }

    /// The same with a bar on a terminal. `total` may be an estimate.
    pub fn show_share(&mut self, what: &str, done: u64, total: u64) {
        let total = total.max(done);
        if let ProgressTarget::Terminal(bar) = &self.target {
            let style = ProgressStyle::with_template("{bar:20} {elapsed:>3} {wide_msg}");
            bar.set_style(style.expect("the template is valid"));
            bar.set_length(total);
            bar.set_position(done);
        }
        self.show(&format!("{what}: {done} of about {total}"));
    }

    /// Says how far the work is, and returns when it is time to ask again.
    pub async fn pause(&mut self, how_far: &str) {
        self.show(how_far);
        tokio::time::sleep(self.pause).await;
        self.pause = (2 * self.pause).min(LAST_PAUSE);
    }

    /// Waits for one answer, and says meanwhile what it waits for.
    pub async fn during<T>(mut self, what: &str, answer: impl Future<Output = T>) -> T {
        let mut answer = std::pin::pin!(answer);
        loop {
            self.show(what);
            if let Ok(answer) = tokio::time::timeout(LAST_PAUSE, &mut answer).await {
                return answer;
            }
        }
    }

    /// Like `during`, for work that can take minutes: the line also counts the seconds.
    pub async fn counting<T>(&mut self, what: &str, answer: impl Future<Output = T>) -> T {
        let started = Instant::now();
        let mut answer = std::pin::pin!(answer);
        loop {
            self.show(&format!("{what} ({} s)", started.elapsed().as_secs()));
            if let Ok(answer) = tokio::time::timeout(LAST_PAUSE, &mut answer).await {
                return answer;
            }
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if let ProgressTarget::Terminal(spinner) = &self.target {
            spinner.finish_and_clear();
        }
    }
}
