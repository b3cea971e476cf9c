//! Keeps one error of many lines from burying the others.

use super::record::Place;
use crate::readable::count;

/// How often the same message is shown.
const SHOWN_MAX: u64 = 5;
/// A message that does not come again within so many other ones is forgotten.
const MESSAGES_MAX: usize = 64;

/// The latest messages, the most recent one last.
#[derive(Default)]
pub struct RepeatedErrors(Vec<RepeatedError>);

struct RepeatedError {
    message: String,
    times: u64,
    last: Place,
}

impl RepeatedErrors {
    /// Prints the message, unless it has come often.
    pub fn show(&mut self, place: Place, message: String) {
        let known = self.0.iter().position(|known| known.message == message);
        let times = 1 + known.map_or(0, |index| self.0.remove(index).times);
        if times <= SHOWN_MAX {
            errln!("{place}: {message}");
        }
        self.0.push(RepeatedError {
            message,
            times,
            last: place,
        });
        if self.0.len() > MESSAGES_MAX {
            self.0.remove(0).show_rest();
        }
    }

    /// Says what was not shown.
    pub fn finish(&mut self) {
        self.0.drain(..).for_each(|error| error.show_rest());
    }
}

impl RepeatedError {
    fn show_rest(&self) {
        if self.times > SHOWN_MAX {
            let noun = format!("more {}", self.last.unit.noun());
            errln!(
                "{}, up to {} (--json lists each): {}",
                count(self.times - SHOWN_MAX, &noun),
                self.last,
                self.message
            );
        }
    }
}
