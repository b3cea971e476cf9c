//! A client that keeps a document open, and draws its writes.
//!
//! Invariant: its context is the one that came with its document.

use super::log::{View, Write};
use super::setting::Setting;
use crate::checker::request::Condition;
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

pub const WRITERS: usize = 4;

#[derive(Default)]
pub struct Writer<Context> {
    pub context: Context,
    view: View,
    /// To be sent again, with its request id.
    unanswered: Option<Write>,
}

/// The last writer is rarely chosen, and so falls far behind.
pub fn choose(rng: &mut impl Rng) -> usize {
    *[0, 0, 0, 0, 1, 1, 1, 2, 2, 3]
        .choose(rng)
        .expect("a choice")
}

impl<Context> Writer<Context> {
    pub fn wants_to_read(&self, rng: &mut impl Rng) -> bool {
        rng.random_bool(if self.view.documents.is_empty() {
            0.8
        } else {
            0.2
        })
    }

    pub fn draw(&mut self, setting: Setting, rng: &mut impl Rng) -> Write {
        if let Some(write) = self.unanswered.take() {
            return write;
        }
        let shape = setting.shape();
        let (from, to, condition) = match self.view.documents.choose(rng).cloned() {
            None => (View::default(), Some(shape.draw(rng)), Condition::Absent),
            Some(mut to) => {
                for _ in 0..rng.random_range(1..3) {
                    shape.edit(&mut to, if setting.mixes_kinds { 0.1 } else { 0.0 }, rng);
                }
                (
                    self.view.clone(),
                    rng.random_ratio(24, 25).then_some(to),
                    Condition::Unchanged,
                )
            }
        };
        let has_id = to.is_some() && rng.random();
        Write {
            is_put: to.is_some() && from.documents.len() < 2 && rng.random_ratio(1, 6),
            omits_value: rng.random(),
            condition: rng.random_ratio(1, 8).then_some(condition),
            request_id: if has_id {
                rng.random::<u32>().to_string()
            } else {
                String::new()
            },
            from,
            to,
        }
    }

    pub fn on_view(&mut self, view: View, context: Context) {
        *self = Self {
            context,
            view,
            unanswered: None,
        };
    }

    /// For a reply without a document.
    pub fn on_stored(&mut self, write: &Write, dot: &str, context: Context) {
        let mut dots = write.from.dots.clone();
        dots.insert(dot.to_owned());
        self.on_view(
            View {
                documents: Vec::from_iter(write.to.clone()),
                dots,
            },
            context,
        );
    }

    pub fn on_silence(&mut self, write: &Write) {
        self.unanswered = (!write.request_id.is_empty()).then(|| write.clone());
    }
}
