//! The type `counter`: an integer that goes up and down.
//!
//! The state has, for each actor, the counter of its last operation and the sum of its increments.
//!
//! Invariant: only an actor changes its own share, so of two shares of one actor the later one includes the other.

use crate::codec::{Decoder, Encoder, incremented, write_integer};
use crate::{DataType, Delta, Dot, Refusal, operation};

const KIND: u8 = b'c';

pub struct Counter;

/// What one actor has added. The order is by actor, and then by age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Share<'a> {
    last: Dot<'a>,
    total: i128,
}

impl DataType for Counter {
    const NAME: &'static str = "counter";
    const USAGE: &'static str = r#"{"increment": INTEGER}, which may be negative"#;
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"increment":1}"#,
        r#"{"increment":-3}"#,
        r#"{"increment":1000000}"#,
        r#"{"increment":0}"#,
        r#"{"increment":2}"#,
    ];

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        let mut joined = Encoder::new(KIND);
        let mut others = decode(other)?.into_iter().peekable();
        for share in decode(one)? {
            while let Some(other) = others.next_if(|other| other.last.actor < share.last.actor) {
                other.encode(&mut joined);
            }
            let same = others.next_if(|other| other.last.actor == share.last.actor);
            same.map_or(share, |same| same.max(share))
                .encode(&mut joined);
        }
        others.for_each(|other| other.encode(&mut joined));
        Ok(joined.finish())
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Dot) -> Result<Delta, Refusal> {
        let [amount] = operation::read(operation, ["increment"])?;
        let amount = operation::integer("increment", amount.as_ref())?;
        let shares = state.map_or(Ok(Vec::new()), decode)?;
        let own = shares.iter().find(|share| share.last.actor == by.actor);
        let mut delta = Encoder::new(KIND);
        if by.counter > own.map_or(0, |own| own.last.counter) {
            let total = incremented(own.map_or(0, |own| own.total), sum(&shares), amount)?;
            Share { last: by, total }.encode(&mut delta);
        }
        Ok(Delta {
            state: delta.finish(),
            needs_latest: false,
        })
    }

    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal> {
        let mut view = Vec::new();
        write_integer(sum(&decode(state)?), &mut view);
        Ok(view)
    }
}

impl Share<'_> {
    fn encode(self, encoder: &mut Encoder) {
        encoder.bytes(self.last.actor);
        encoder.number(self.last.counter);
        encoder.total(self.total);
    }
}

fn sum(shares: &[Share]) -> i128 {
    shares.iter().map(|share| share.total).sum()
}

fn decode(state: &[u8]) -> Result<Vec<Share<'_>>, Refusal> {
    let read = || {
        let mut decoder = Decoder::new(KIND, state)?;
        let mut shares: Vec<Share> = Vec::new();
        while !decoder.is_done() {
            let last = Dot {
                actor: decoder.bytes()?,
                counter: decoder.number()?,
            };
            if shares
                .last()
                .is_some_and(|before| before.last.actor >= last.actor)
            {
                return None;
            }
            shares.push(Share {
                last,
                total: decoder.total()?,
            });
        }
        Some(shares)
    };
    read().ok_or(Refusal::InvalidState)
}
