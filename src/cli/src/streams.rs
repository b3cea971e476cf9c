//! Standard output and standard error of the commands: the one place of the command line that writes to them.
//!
//! `outln!` writes a line of the answer, `errln!` a line about it. A reader that has closed standard output wants no
//! more: later lines go nowhere, commands that list stop at `is_closed`, and the exit status is that of the work.
//! Any other failure to write is an error of the command. What standard error does not take is lost.
//!
//! Invariant: no write panics, and text reaches a terminal only through `escape::printable`.

use rejoin_core::escape::printable;
use std::fmt::Arguments;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::sync::OnceLock;

/// Writes one line to standard output.
macro_rules! outln {
    ($($text:tt)*) => { $crate::streams::answer(format_args!($($text)*)) };
}

/// Writes one line to standard error.
macro_rules! errln {
    ($($text:tt)*) => { $crate::streams::remark(format_args!($($text)*)) };
}

/// Why standard output takes no more.
static CLOSED: OnceLock<(ErrorKind, String)> = OnceLock::new();

/// Behind `outln!`.
pub fn answer(line: Arguments<'_>) {
    let line = format!("{line}\n");
    write(printable(&line).as_bytes());
}

/// Behind `errln!`.
pub fn remark(line: Arguments<'_>) {
    let line = format!("{line}\n");
    // There is nowhere left to say that this failed.
    let _ = io::stderr().lock().write_all(printable(&line).as_bytes());
}

/// Writes a line about the answer over the one before; for a terminal.
pub fn rewrite(line: &str) {
    let line = format!("\r\x1b[K{}", printable(line));
    // There is nowhere left to say that this failed.
    let _ = io::stderr().lock().write_all(line.as_bytes());
}

/// Whether a person reads standard error.
pub fn is_error_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Writes bytes as they are.
pub fn write(bytes: &[u8]) {
    if is_closed() {
        return;
    }
    let mut output = io::stdout().lock();
    // At once: whoever follows a listing waits for each line.
    if let Err(error) = output.write_all(bytes).and_then(|()| output.flush()) {
        // Another thread may have met the end first.
        let _ = CLOSED.set((error.kind(), error.to_string()));
    }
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

/// Whether all that was written has been taken, or its reader wanted no more.
pub fn finish() -> anyhow::Result<()> {
    match CLOSED.get() {
        None | Some((ErrorKind::BrokenPipe, _)) => Ok(()),
        Some((_, why)) => Err(anyhow::anyhow!("writing to standard output: {why}")),
    }
}
