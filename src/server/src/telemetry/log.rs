//! The log of the process: lines of `tracing`, and of panics, on standard error.
//!
//! One thread writes them. A caller puts a line into a bounded queue and continues, so a slow, stopped or missing reader blocks
//! nothing. A line that does not fit in the queue, or that standard error does not accept, is dropped and counted; the next line
//! written reports how many.
//!
//! Invariant: logging neither panics nor waits. In a JSON log every line is an object, also a panic or a line that was cut.

use rejoin_core::escape::{printable, printable_json};
use rejoin_core::limits::{LOG_FLUSH_MS, LOG_LINE_BYTES_MAX, LOG_LINES_MAX};
use rejoin_security::rfc3339;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io;
use std::io::{IsTerminal as _, Write};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, Instant};
use tracing::Level;
use tracing_subscriber::EnvFilter;

/// The queue of the thread that writes.
static QUEUE: OnceLock<SyncSender<LogEntry>> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);
static IS_JSON: AtomicBool = AtomicBool::new(false);
/// The bytes of text that fit in a JSON line, where an escaped byte takes up to six.
const JSON_TEXT_BYTES_MAX: usize = LOG_LINE_BYTES_MAX / 8;

enum LogEntry {
    Line(Vec<u8>),
    /// Answered when all lines before it are written.
    Flush(SyncSender<()>),
}

/// Like [`install`], with one JSON object on each line.
pub fn install_json() -> io::Result<()> {
    IS_JSON.store(true, Ordering::Relaxed);
    install()
}

/// From now on `tracing` and panics are logged to standard error, as `RUST_LOG` says.
///
/// A second call, as in tests that run two nodes in one process, changes nothing.
#[expect(
    clippy::disallowed_methods,
    reason = "the log must outlive the supervisor, to say how the node ended"
)]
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
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| QueuedLine)
        // The subscriber would report its own failures with a print that panics.
        .log_internal_errors(false);
    // A subscriber that is there already belongs to a test, which wants to see the lines itself.
    let _ = if is_json() {
        let subscriber = subscriber.json().flatten_event(true);
        subscriber.with_span_list(false).try_init()
    } else {
        subscriber.with_ansi(io::stderr().is_terminal()).try_init()
    };
    std::panic::set_hook(Box::new(|panic| {
        push(own_line(Level::ERROR, &panic_text(panic)));
        flush();
    }));
    Ok(())
}

/// Logs the error that ends the process. False: nothing is logged, since `install` was not called.
pub fn line(text: &str) -> bool {
    let is_installed = QUEUE.get().is_some();
    if is_installed {
        push(own_line(Level::ERROR, &printable(text)));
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

fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// A line that does not come from `tracing`.
fn own_line(level: Level, text: &str) -> Vec<u8> {
    match is_json() {
        true => json_line(level, text),
        false => format!("{text}\n").into_bytes(),
    }
}

fn json_line(level: Level, text: &str) -> Vec<u8> {
    let object = serde_json::json!({
        "timestamp": rfc3339::written(rfc3339::now_ms()),
        "level": level.as_str(),
        "message": &text[..text.floor_char_boundary(JSON_TEXT_BYTES_MAX)],
    });
    format!("{}\n", printable_json(&object.to_string())).into_bytes()
}

/// A JSON line of the subscriber, printable. One that is too long becomes the message of another: a cut object is no JSON.
fn bounded_json(line: &[u8]) -> Vec<u8> {
    let line = String::from_utf8_lossy(line);
    let line = printable_json(line.trim_end());
    match line.len() < LOG_LINE_BYTES_MAX {
        true => format!("{line}\n").into_bytes(),
        false => json_line(Level::WARN, &format!("a long line was cut: {line}")),
    }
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
fn panic_text(panic: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let place = match panic.location() {
        Some(location) => location.to_string(),
        None => "an unknown place".to_owned(),
    };
    let message = panic.payload_as_str().unwrap_or("without a message");
    let mut text = format!("thread '{name}' panicked at {place}:\n{message}");
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        text += &format!("\n{backtrace}");
    }
    text
}

/// What the subscriber writes a line to; it hands over each line as a whole.
struct QueuedLine;

impl Write for QueuedLine {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push(match is_json() {
            true => bounded_json(line),
            false => line.to_vec(),
        });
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
                if lost > told && output.write_all(&gap(lost - told)).is_ok() {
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

fn gap(lines: u64) -> Vec<u8> {
    let text = format!("({lines} lines of this log are missing here: they were not read in time)");
    own_line(Level::WARN, &text)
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
    fn a_json_line_of_any_length_stays_one_object_within_the_limit() {
        for text in ["é\n", "\u{1b}", "\u{7f}", "\"", "\u{202e}"] {
            for count in [1, LOG_LINE_BYTES_MAX] {
                let text = text.repeat(count);
                let event = format!("{}\n", serde_json::json!({ "message": text }));
                for line in [
                    bounded_json(event.as_bytes()),
                    json_line(Level::ERROR, &text),
                ] {
                    assert!(line.len() <= LOG_LINE_BYTES_MAX);
                    assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
                    let object: serde_json::Value = serde_json::from_slice(&line).expect("JSON");
                    assert!(object["message"].is_string());
                }
            }
        }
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
            format!("first\n{}fourth\nfifth\n", String::from_utf8_lossy(&gap(2)))
        );
        drop(queue);
        writer.join().expect("it ends with its queue");
    }
}
