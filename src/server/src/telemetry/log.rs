//! The log of the process: lines of `tracing`, and of panics, on standard error.
//!
//! One thread writes them. A caller puts a line into a bounded queue and continues, so a slow, stopped or missing reader blocks
//! nothing. A line that does not fit in the queue, or that standard error does not accept, is dropped and counted; the next line
//! written reports how many.
//!
//! Invariant: logging neither panics nor waits.

use rejoin_core::escape::printable;
use rejoin_core::limits::{LOG_FLUSH_MS, LOG_LINE_BYTES_MAX, LOG_LINES_MAX};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io;
use std::io::{IsTerminal as _, Write};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, Instant};
use tracing_subscriber::EnvFilter;

/// The queue of the thread that writes.
static QUEUE: OnceLock<SyncSender<LogEntry>> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);

enum LogEntry {
    Line(Vec<u8>),
    /// Answered when all lines before it are written.
    Flush(SyncSender<()>),
}

/// From now on `tracing` and panics are logged to standard error, as `RUST_LOG` says.
///
/// A second call, as in tests that run two nodes in one process, changes nothing.
pub fn install() -> io::Result<()> {
    let (queue, lines) = sync_channel(LOG_LINES_MAX);
    if QUEUE.set(queue).is_err() {
        return Ok(());
    }
    let thread = std::thread::Builder::new().name("log".to_owned());
    thread.spawn(move || write_out(&lines, io::stderr(), &DROPPED))?;
    // sled logs an error before it returns it, also those that the probe of `durability` is made to cause.
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,sled=off"));
    // A subscriber that is there already belongs to a test, which wants to see the lines itself.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| QueuedLine)
        .with_ansi(io::stderr().is_terminal())
        // The subscriber would report its own failures with a print that panics.
        .log_internal_errors(false)
        .try_init();
    std::panic::set_hook(Box::new(|panic| {
        push(panic_line(panic));
        flush();
    }));
    Ok(())
}

/// Logs one line of any text. False: nothing is logged, since `install` was not called.
pub fn line(text: &str) -> bool {
    let is_installed = QUEUE.get().is_some();
    if is_installed {
        push(format!("{}\n", printable(text)).into_bytes());
    }
    is_installed
}

/// Lines dropped since the process started.
pub fn dropped() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// Waits briefly until the queued lines are written: a stopped reader must not delay the exit.
pub fn flush() {
    let Some(queue) = QUEUE.get() else { return };
    let end = Instant::now() + Duration::from_millis(LOG_FLUSH_MS);
    let (done, written) = sync_channel(1);
    let mut entry = LogEntry::Flush(done);
    while let Err(TrySendError::Full(refused)) = queue.try_send(entry) {
        if Instant::now() >= end {
            return;
        }
        entry = refused;
        std::thread::sleep(Duration::from_millis(1));
    }
    // Whether it was in time changes nothing for the caller.
    let _ = written.recv_timeout(end.saturating_duration_since(Instant::now()));
}

fn push(mut line: Vec<u8>) {
    if line.len() > LOG_LINE_BYTES_MAX {
        line.truncate(LOG_LINE_BYTES_MAX);
        line.push(b'\n');
    }
    let taken = QUEUE
        .get()
        .map(|queue| queue.try_send(LogEntry::Line(line)));
    if !matches!(taken, Some(Ok(()))) {
        DROPPED.fetch_add(1, Ordering::Relaxed);
    }
}

/// Formats a panic as the standard library does.
fn panic_line(panic: &PanicHookInfo<'_>) -> Vec<u8> {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let place = match panic.location() {
        Some(location) => location.to_string(),
        None => "an unknown place".to_owned(),
    };
    let message = panic.payload_as_str().unwrap_or("without a message");
    let mut text = format!("thread '{name}' panicked at {place}:\n{message}\n");
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        text += &format!("{backtrace}\n");
    }
    text.into_bytes()
}

/// What the subscriber writes a line to; it hands over each line as a whole.
struct QueuedLine;

impl Write for QueuedLine {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_out(lines: &Receiver<LogEntry>, mut output: impl Write, dropped: &AtomicU64) {
    let mut told = 0;
    while let Ok(entry) = lines.recv() {
        match entry {
            LogEntry::Line(line) => {
                let lost = dropped.load(Ordering::Relaxed);
                if lost > told && output.write_all(gap(lost - told).as_bytes()).is_ok() {
                    told = lost;
                }
                if output.write_all(&line).is_err() {
                    dropped.fetch_add(1, Ordering::Relaxed);
                }
            }
            LogEntry::Flush(done) => {
                // Nothing waits for it any more if this fails.
                let _ = done.try_send(());
            }
        }
    }
}

fn gap(lines: u64) -> String {
    format!("({lines} lines of this log are missing here: nobody took them)\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};

    /// Takes lines while it is told to.
    #[derive(Clone, Default)]
    struct Reader {
        taken: Arc<Mutex<Vec<u8>>>,
        is_gone: Arc<std::sync::atomic::AtomicBool>,
    }

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.is_gone.load(Ordering::SeqCst) {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            self.taken.lock().expect("whole").extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn line(text: &str) -> LogEntry {
        LogEntry::Line(text.as_bytes().to_vec())
    }

    #[test]
    fn lines_that_nobody_takes_are_counted_and_told_once_somebody_reads_again() {
        let reader = Reader::default();
        let (queue, lines) = sync_channel(8);
        let (done, flushed) = sync_channel(1);
        let output = reader.clone();
        let dropped: &'static AtomicU64 = Box::leak(Box::new(AtomicU64::new(0)));
        let writer = std::thread::spawn(move || write_out(&lines, output, dropped));
        let push = |entry| queue.send(entry).expect("it reads");
        let settle = || {
            push(LogEntry::Flush(done.clone()));
            flushed.recv().expect("it answers");
        };
        push(line("first\n"));
        settle();
        reader.is_gone.store(true, Ordering::SeqCst);
        push(line("second\n"));
        push(line("third\n"));
        settle();
        assert_eq!(dropped.load(Ordering::Relaxed), 2);
        reader.is_gone.store(false, Ordering::SeqCst);
        push(line("fourth\n"));
        push(line("fifth\n"));
        settle();
        let taken = reader.taken.lock().expect("whole").clone();
        assert_eq!(
            String::from_utf8_lossy(&taken),
            format!("first\n{}fourth\nfifth\n", gap(2))
        );
        drop(queue);
        writer.join().expect("it ends with its queue");
    }
}
