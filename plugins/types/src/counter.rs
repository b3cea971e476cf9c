//! The type `counter`: an integer that goes up and down.
//!
//! The state has, for each actor, the counter of its last operation and the sum of its increments. The first reset turns
//! it into the entries of a map with one field, which can also say what was removed.
//!
//! Invariant: only an actor changes its own share, so of two shares of one actor the later one includes the other.

use crate::codec::{Decoder, Encoder, Format, incremented, write_integer};
use crate::entries::{Count, Entries, Entry, Tally, Value, join_by_actor};
use crate::fields::{Edit, Path, Scope};
use crate::{DataType, Delta, Dot, Refusal, Writer, operation};
use std::borrow::Cow;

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
    const USAGE: &'static str =
        r#"{"increment": INTEGER}, which may be negative, {"reset": true}, or both in one object"#;
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"increment":1}"#,
        r#"{"increment":-3}"#,
        r#"{"increment":1000000}"#,
        r#"{"increment":0}"#,
        r#"{"increment":2}"#,
        r#"{"reset":true}"#,
    ];

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        if Format::of(one).max(Format::of(other)) == Format::Second {
            return Entries::join(KIND, &as_entries(Some(one))?, &as_entries(Some(other))?);
        }
        let mut joined = Encoder::new(KIND, Format::First);
        for share in join_by_actor(
            &decode(one)?,
            &decode(other)?,
            |share| share.last.actor,
            Share::max,
        ) {
            share.encode(&mut joined);
        }
        Ok(joined.finish())
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal> {
        let [amount, reset] = operation::read(operation, ["increment", "reset"])?;
        let amount = amount
            .map(|amount| operation::integer("increment", Some(&amount)))
            .transpose()?;
        let is_reset = operation::flag("reset", reset)?;
        let (Some(amount), false, None | Some(Format::First)) =
            (amount, is_reset, state.map(Format::of))
        else {
            let field = only_field()?;
            return Edit::run(KIND, Some(&as_entries(state)?), by, Scope::all(), |edit| {
                if is_reset {
                    edit.remove(&field);
                }
                amount.map_or(Ok(()), |amount| {
                    edit.increment(&field, "the counter", amount)
                })
            });
        };
        let by = by.dot;
        let shares = state.map_or(Ok(Vec::new()), decode)?;
        let own = shares.iter().find(|share| share.last.actor == by.actor);
        let mut delta = Encoder::new(KIND, Format::First);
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
        let total = match Format::of(state) {
            Format::First => sum(&decode(state)?),
            Format::Second => sum_of_entries(state)?,
        };
        write_integer(total, &mut view);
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

fn only_field() -> Result<Path, Refusal> {
    Path::default().field("")
}

/// The state in the second format. Every replica turns a share into the same entry.
fn as_entries(state: Option<&[u8]>) -> Result<Cow<'_, [u8]>, Refusal> {
    let shares = match state {
        Some(state) if Format::of(state) == Format::Second => return Ok(state.into()),
        Some(state) => decode(state)?,
        None => Vec::new(),
    };
    let field = only_field()?;
    let entries = shares.iter().map(|&Share { last, total }| {
        let count = Count {
            latest: Tally {
                counter: last.counter,
                total,
            },
            removed: Tally::default(),
        };
        Entry::new(
            field.key().into(),
            Dot { counter: 1, ..last },
            Value::Count(Box::new(count)),
        )
    });
    let context = shares.iter().map(|share| share.last).collect();
    Ok(Entries::new(context, entries.collect(), Format::Second)
        .encode(KIND)
        .into())
}

fn sum_of_entries(state: &[u8]) -> Result<i128, Refusal> {
    let field = only_field()?;
    let share = |entry: &Entry| match &entry.value {
        _ if *entry.key != *field.key() => Err(Refusal::InvalidState),
        Value::Count(count) if entry.is_visible() && !count.is_removed() => {
            Ok(count.latest.total - count.removed.total)
        }
        Value::Count(_) | Value::Stub => Ok(0),
        Value::Element | Value::Plain(_) => Err(Refusal::InvalidState),
    };
    Entries::decode(KIND, state)?
        .entries
        .iter()
        .map(share)
        .sum()
}

fn sum(shares: &[Share]) -> i128 {
    shares.iter().map(|share| share.total).sum()
}

fn decode(state: &[u8]) -> Result<Vec<Share<'_>>, Refusal> {
    let read = || {
        let mut decoder = Decoder::new(KIND, Format::First, state)?;
        let mut shares: Vec<Share> = Vec::new();
        while !decoder.is_done() {
            let last = Dot {
                actor: decoder.bytes()?,
                counter: decoder.number().filter(|counter| *counter > 0)?,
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
