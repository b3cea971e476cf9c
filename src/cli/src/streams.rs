//! Standard output and standard error of the commands: the one place of the command line that writes to them, except
//! for the screen of `rejoin top` and a feed that goes to a regular file.
//!
//! `outln!` writes a line of the answer, `errln!` a line about it. A reader that has closed standard output wants no
//! more: later lines go nowhere, commands that list stop at `is_closed`, and the exit status is that of the work.
//! Any other failure to write is an error of the command. What standard error does not take is lost.
//!
//! Invariant: no write panics, and text reaches a terminal only through `escape::printable`.
#![expect(
    clippy::disallowed_methods,
    reason = "commands reach the standard streams through this module"
)]

use indicatif::{ProgressBar, ProgressStyle, WeakProgressBar};
use rejoin_core::escape::printable;
use std::fmt::Arguments;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::sync::{Mutex, Once, OnceLock, PoisonError};
use std::time::Duration;

/// Writes one line to standard output.
macro_rules! outln {
    ($($text:tt)*) => { $crate::streams::answer(format_args!($($text)*)) };
}

/// Writes one line to standard error.
macro_rules! errln {
    ($($text:tt)*) => { $crate::streams::remark(format_args!($($text)*)) };
}

/// Whatever standard output is. Not every system can read a file through it that was opened for writing.
pub const OUTPUT_PATH: &str = "/dev/fd/1";

/// Why standard output takes no more.
static CLOSED: OnceLock<(ErrorKind, String)> = OnceLock::new();

/// The latest spinner. The lock is held only to copy or replace it.
static SPINNER: Mutex<Option<WeakProgressBar>> = Mutex::new(None);
const SPINNER_INTERVAL: Duration = Duration::from_millis(120);

/// Behind `outln!`.
pub fn answer(line: Arguments<'_>) {
    let line = format!("{line}\n");
    write(printable(&line).as_bytes());
}

/// Behind `errln!`.
pub fn remark(line: Arguments<'_>) {
    let line = format!("{line}\n");
    // There is nowhere left to say that this failed.
    let _ = above_spinner(|| io::stderr().lock().write_all(printable(&line).as_bytes()));
}

/// A spinner on standard error, if that is a terminal. Its message must be escaped. Lines are written above it.
pub fn spinner() -> Option<ProgressBar> {
    let spinner = ProgressBar::new_spinner();
    if spinner.is_hidden() {
        return None;
    }
    let style = ProgressStyle::with_template("{spinner} {elapsed:>3} {wide_msg}");
    spinner.set_style(style.expect("the template is valid"));
    spinner.enable_steady_tick(SPINNER_INTERVAL);
    *SPINNER.lock().unwrap_or_else(PoisonError::into_inner) = Some(spinner.downgrade());
    Some(spinner)
}

fn above_spinner<T>(write: impl FnOnce() -> T) -> T {
    let spinner = SPINNER
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    match spinner.and_then(|spinner| spinner.upgrade()) {
        Some(spinner) => spinner.suspend(write),
        None => write(),
    }
}

/// Writes bytes as they are.
pub fn write(bytes: &[u8]) {
    if is_closed() {
        return;
    }
    let mut output = io::stdout().lock();
    // At once: whoever follows a listing waits for each line.
    if let Err(error) = above_spinner(|| output.write_all(bytes).and_then(|()| output.flush())) {
        // Another thread may have met the end first.
        let _ = CLOSED.set((error.kind(), error.to_string()));
    }
}

/// Standard output without its buffer, if it is a regular file.
pub fn regular_file() -> io::Result<Option<File>> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    Ok(file.metadata()?.is_file().then_some(file))
}

/// Makes what was written durable, if standard output is a regular file.
pub fn sync() -> io::Result<()> {
    static NAME_SYNCED: Once = Once::new();
    let Some(file) = regular_file()? else {
        return Ok(());
    };
    // The shell may just have created the file. It may also have no name, or be in a folder that we cannot open.
    NAME_SYNCED.call_once(|| {
        let _ = std::fs::read_link(OUTPUT_PATH)
            .and_then(|path| File::open(path.parent().unwrap_or(&path))?.sync_all());
    });
    file.sync_data()
}

/// Writes one line, without which the work goes on all the same.
pub fn announce(line: &str) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(format!("{line}\n").as_bytes())?;
    output.flush()
}

/// Whether nobody takes what is written to standard output.
pub fn is_closed() -> bool {
    CLOSED.get().is_some()
}

/// Whether a person reads standard output.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// The columns of the terminal on standard output; none for a pipe.
pub fn width() -> Option<usize> {
    let (width, _) = terminal_size::terminal_size_of(io::stdout())?;
    Some(width.0.into())
}

/// Whether a person reads standard error.
pub fn is_error_terminal() -> bool {
    io::stderr().is_terminal()
}

/// The columns of the terminal on standard error; none for a pipe.
pub fn error_width() -> Option<usize> {
    let (width, _) = terminal_size::terminal_size_of(io::stderr())?;
    Some(width.0.into())
}

/// Whether all that was written has been taken, or its reader wanted no more.
pub fn finish() -> anyhow::Result<()> {
    match CLOSED.get() {
        None | Some((ErrorKind::BrokenPipe, _)) => Ok(()),
        Some((_, why)) => Err(anyhow::anyhow!("writing to standard output: {why}")),
    }
}
