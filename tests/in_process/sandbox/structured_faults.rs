//! Witnesses for the resolvers of the corpus whose mistake hides behind structure.
//!
//! That the search finds them unaided is a claim of `laws`.
//!
//! Invariant: a witness is written for its resolver, and does not come from the search.

use super::laws::{binary, on_a_thread, terms};
use super::plugins::TempLibrary;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::version::Version;
use rejoin_core::metadata::grade::Grade;
use rejoin_sandbox::laws::admission::{Terms, examine_binding};
use rejoin_sandbox::laws::case::CaseOrigin;
use rejoin_sim::suite;

/// A faulty resolver, its correct twin if it has one, and siblings that tell them apart.
type Witness = (&'static str, Option<&'static str>, Vec<Vec<u8>>);

fn witnesses() -> Vec<Witness> {
    let pair = |a: &str, b: &str| vec![Vec::from(a), Vec::from(b)];
    let frame = |payload: &str| {
        let mut crc = flate2::Crc::new();
        crc.update(payload.as_bytes());
        [payload.as_bytes(), &crc.sum().to_le_bytes()].concat()
    };
    let message = |sequence: u64| {
        let data = BASE64_STANDARD.encode(format!("seq={sequence};door=open"));
        format!(r#"{{"data":"{data}"}}"#).into_bytes()
    };
    let array = |leaf: &str| format!("{}{leaf}{}", "[".repeat(33), "]".repeat(33));
    let joined = |count: usize, separator: &str, item: &dyn Fn(usize) -> String| {
        (1..=count).map(item).collect::<Vec<_>>().join(separator)
    };
    let notes = |letter: &str| joined(2, "\n", &|n| format!("{n}{}", letter.repeat(100_000)));
    // Each pair of links puts the accounts so far below a lesser one.
    let links = joined(30, "\n", &|n| {
        format!("x{n:02}=m{}\nx{n:02}=m{}", 50 - n, 51 - n)
    });
    let replies = joined(101, "\n", &|n| format!("{n},{},Hi", n - 1));
    vec![
        (
            "crc-frames",
            Some("checked-frames"),
            vec![frame("3:a"), frame("3:b")],
        ),
        ("base64-sequence", None, [0, 1 << 31].map(message).to_vec()),
        (
            "composed-umlauts",
            None,
            pair("J\u{fc}rgen", "Ju\u{308}rgen"),
        ),
        (
            "utf16-interleave",
            Some("utf16-sorted"),
            pair("\u{ff21}", "\u{1f600}"),
        ),
        ("leap-day", None, pair("2032-02-29", "2032-03-01")),
        (
            "summer-time",
            None,
            pair("2027-03-28 02:10", "2027-03-28 03:10"),
        ),
        (
            "recursion-guard",
            Some("nested-maxima"),
            pair(&array("1"), &array("2")),
        ),
        (
            "open-tags",
            None,
            pair(&("<p>".repeat(257) + &"</p>".repeat(257)), "<p></p>"),
        ),
        ("result-quota", None, pair(&notes("a"), &notes("b"))),
        (
            "paged-sort",
            None,
            pair(&joined(4_096, ",", &|n| (10_000 + n).to_string()), "1"),
        ),
        (
            "hash-as-identity",
            Some("least-hashes"),
            pair("costarring", "liquid"),
        ),
        ("etag-tie-break", None, pair("4:Ez", "4:FY")),
        (
            "hop-limit",
            Some("linked-accounts"),
            pair(&links, "bert=anna"),
        ),
        ("reply-path", None, pair(&replies, "1,0,Hi")),
    ]
}

#[tokio::test]
async fn each_witness_breaks_its_resolver_but_not_the_correct_twin() {
    let temp = TempLibrary::open();
    for (faulty, twin, values) in suite::sample(witnesses()) {
        let siblings: Vec<Version> = values
            .into_iter()
            .map(|value| Version::value(value, 7))
            .collect();
        for name in [faulty].into_iter().chain(twin) {
            let digest = temp
                .admit(binary(&format!("corpus/bin/{name}.wasm")).to_vec())
                .await;
            // With this grade, a binding does not search.
            let terms = Terms {
                grade_at_upload: Some(Grade::Lawful),
                ..terms(Binding::new(digest))
            };
            let live = vec![(Bytes::from_static(b"key"), siblings.clone())];
            let report =
                on_a_thread(|| examine_binding(&temp.library, &terms, live)).expect("a report");
            assert_eq!(
                report.decisive().map(|found| found.origin),
                (name == faulty).then_some(CaseOrigin::Live),
                "{name}: {:?}",
                report.finding()
            );
        }
    }
}
