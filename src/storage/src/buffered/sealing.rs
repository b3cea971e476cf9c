//! Compresses the changes of a sync and puts them into envelopes, on several threads if there are many.
//!
//! Invariant: the changes keep their order, and only one round of them is held twice.

use super::file::SealedWrite;
use crate::compression::compress;
use crate::envelope::{self, Packing};
use bytes::Bytes;
use std::sync::LazyLock;
use std::{iter, panic, thread};

/// One thread's part of a round. It takes several milliseconds, so starting the thread hardly counts.
const SHARE_BYTES: usize = 256 * 1024;
const THREADS_MAX: usize = 8;

static THREADS: LazyLock<usize> = LazyLock::new(|| {
    thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX))
});

type Change<'a> = (&'a Bytes, &'a Option<Bytes>);

pub fn sealed<'a>(
    mut changes: impl Iterator<Item = Change<'a>>,
    is_compressing: bool,
) -> impl Iterator<Item = SealedWrite<'a>> {
    let threads = if is_compressing { *THREADS } else { 1 };
    let rounds = iter::from_fn(move || {
        let shares = Vec::from_iter(iter::from_fn(|| next_share(&mut changes)).take(threads));
        let (own, others) = shares.split_first()?;
        Some(seal_round(own, others, is_compressing))
    });
    rounds.flatten()
}

fn next_share<'a>(changes: &mut impl Iterator<Item = Change<'a>>) -> Option<Vec<Change<'a>>> {
    let mut share = Vec::new();
    let mut bytes = 0;
    while bytes < SHARE_BYTES
        && let Some((key, value)) = changes.next()
    {
        bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        share.push((key, value));
    }
    (!share.is_empty()).then_some(share)
}

#[expect(
    clippy::disallowed_methods,
    reason = "a panic goes on in the caller's thread"
)]
fn seal_round<'a>(
    own: &[Change<'a>],
    others: &[Vec<Change<'a>>],
    is_compressing: bool,
) -> Vec<SealedWrite<'a>> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(others.iter().map(|share| {
            thread::Builder::new().spawn_scoped(scope, move || seal_share(share, is_compressing))
        }));
        let mut all = seal_share(own, is_compressing);
        for (thread, share) in threads.into_iter().zip(others) {
            all.extend(match thread {
                Ok(thread) => thread
                    .join()
                    .unwrap_or_else(|panic| panic::resume_unwind(panic)),
                Err(_) => seal_share(share, is_compressing),
            });
        }
        all
    })
}

fn seal_share<'a>(share: &[Change<'a>], is_compressing: bool) -> Vec<SealedWrite<'a>> {
    share
        .iter()
        .map(|&(key, value)| {
            (
                key,
                value.as_ref().map(|value| seal(key, value, is_compressing)),
            )
        })
        .collect()
}

fn seal(key: &[u8], value: &[u8], is_compressing: bool) -> Vec<u8> {
    match is_compressing.then(|| compress(value)).flatten() {
        Some(frame) => envelope::seal_packed(key, Packing::Zstd, &[&frame]),
        None => envelope::seal(key, &[value]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::Changes;

    #[test]
    fn several_rounds_give_what_one_thread_would() {
        let change = |number: usize| {
            let value =
                (!number.is_multiple_of(7)).then(|| number.to_string().repeat(5_000).into());
            (number.to_string().into(), value)
        };
        let changes = Changes::from_iter((0..400).map(change));
        let expected = seal_share(&Vec::from_iter(&changes), true);
        assert!(sealed(changes.iter(), true).eq(expected));
    }
}
