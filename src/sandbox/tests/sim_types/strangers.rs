//! A stranger and the owner take turns at a post that a real script guards, judged by `checker::strangers`.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::strangers::{Attempt, Harm, OWNER, SCRIPT, is_intact, owners_write};
use crate::plugins::{Packed, shipped};
use crate::run::Run;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Policy, ValidatorLevel};
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::previous_release::PreviousRelease;
use rejoin_core::reconcile::question::{Ask, Question};
use std::collections::BTreeSet;
use std::sync::LazyLock;

const SEEDS_DEFAULT: u64 = 400;
const ATTEMPTS: usize = 12;

static STORED: LazyLock<Packed> = LazyLock::new(|| Packed::new("posts.js", SCRIPT));

fn draw(seed: u64) -> (u64, Vec<Attempt>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    (seed, (0..ATTEMPTS).map(|_| Attempt::draw(rng)).collect())
}

fn start(seed: u64, level: ValidatorLevel, is_typed: bool) -> Run {
    let script: &'static Packed = &STORED;
    let kind = if is_typed {
        Plugin::LwwMap
    } else {
        Plugin::Resolver
    };
    let mut combination = Combination::draw(
        kind,
        &[Quorums::Sloppy, Quorums::AllZones],
        &mut ChaCha8Rng::seed_from_u64(seed),
    );
    combination.features.clear();
    let plugin = shipped(kind);
    let mut bucket = plugin.bucket(&combination, 2);
    bucket.validator = Some(script.binding.clone());
    bucket.validator_level = level;
    bucket.previous_release = PreviousRelease::new([10].into_iter()); // It spares only the older levels.
    if !is_typed {
        bucket.policy = Policy::Resolver(script.binding.clone());
    }
    let guests = move |_: &str, question: &Question| {
        if is_typed && !matches!(question.ask, Ask::Review(_)) {
            plugin.answer(question)
        } else {
            script.answer(question)
        }
    };
    Run::new(
        seed,
        &combination,
        bucket,
        "post".to_owned(),
        Box::new(guests),
        false,
    )
}

/// The post, whether it expires, and its context.
fn read(run: &mut Run) -> (String, bool, Context) {
    let reply = run.get().expect("all members are up");
    let views = run.clients.views(reply.versions);
    let texts = views
        .iter()
        .map(|view| String::from_utf8_lossy(view.bytes().expect("a value")));
    (
        texts.collect(),
        views.iter().any(|view| view.expires_at_ms.is_some()),
        reply.context,
    )
}

fn play(seed: u64, level: ValidatorLevel, attempts: &[Attempt]) -> Result<usize, (Harm, String)> {
    let is_typed = seed.is_multiple_of(3);
    let mut run = start(seed, level, is_typed);
    let write_as_owner = |run: &mut Run, like| {
        let mut request = run.update(&owners_write(like, is_typed));
        request.terms.caller = Some(OWNER.into());
        run.write(request)
            .map_err(|error| (Harm::Blocked, error.to_string()))?;
        let (post, ..) = read(run);
        if is_intact(&post) {
            Ok(())
        } else {
            Err((Harm::Altered, post))
        }
    };
    write_as_owner(&mut run, 0)?;
    let mut accepted = 0;
    for (attempt, number) in attempts.iter().zip(1..) {
        let (before, _, context) = read(&mut run);
        let mut request = run.update(&attempt.body(&before, is_typed));
        request.terms.caller = Some("bert".into());
        request.ttl = Ttl::of(attempt.ttl_ms).expect("in bounds");
        if attempt.has_context && !is_typed {
            request.context = context;
        }
        match run.write(request) {
            Ok(_) => accepted += 1,
            Err(error) if attempt.is_plain_like() => {
                return Err((Harm::Overzealous, error.to_string()));
            }
            Err(_) => continue,
        }
        let (after, expires, _) = read(&mut run);
        if let Some(harm) = attempt.harm(&before, &after, expires) {
            return Err((harm, after));
        }
        write_as_owner(&mut run, number)?;
    }
    Ok(accepted)
}

#[test]
fn stranger_can_neither_alter_nor_block_a_post_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, |seed, attempts| {
        play(*seed, ValidatorLevel::Stored, attempts)
    });
}

#[test]
fn level_outcomes_of_the_previous_release_breaks_that_law() {
    let harms =
        (0..60).filter_map(|seed| play(seed, ValidatorLevel::Outcomes, &draw(seed).1).err());
    assert_eq!(
        BTreeSet::from_iter(harms.map(|(harm, _)| harm)),
        [Harm::Altered, Harm::Respelled, Harm::Padded, Harm::Blocked].into()
    );
}
