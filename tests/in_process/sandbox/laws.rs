//! The law check on resolvers that are known to be good or bad, and on what comes with Rejoin.
//!
//! Uses the committed binaries, a real library and the compiling child. The sources of the corpus are in
//! `plugins/corpus`; what each does wrong is said there.
//!
//! Invariant: a verdict is the same in every library, and every counterexample replays.

use super::plugins::{PICK_FIRST, Text};
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::metadata::grade::Grade;
use rejoin_sandbox::laws::admission::{
    LiveSet, Terms, examine_binding, examine_live, examine_upload, examine_upload_with,
    examine_without_search, refused, upload_covers_binding,
};
use rejoin_sandbox::laws::equation::{Equation, Term};
use rejoin_sandbox::laws::evidence::{Evidence, EvidenceReplay};
use rejoin_sandbox::laws::examiner::Examiner;
use rejoin_sandbox::laws::law::Law;
use rejoin_sandbox::laws::outcome::TrialOutcome;
use rejoin_sandbox::laws::report::{Counterexample, LawReport};
use rejoin_sandbox::laws::search::{Generator, SearchOptions};
use rejoin_sandbox::library::{Admitted, Library, digest_of};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_sim::suite;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Files, their grade, and the law that decides it; no grade: refused.
const BAD: [(&str, Option<Grade>, Law); 21] = [
    ("upgrade-twice", Some(Grade::Commutative), Law::Stable),
    ("three-way-deltas", Some(Grade::Commutative), Law::Absorbing),
    ("tie-by-place", Some(Grade::Deterministic), Law::Commutative),
    ("first-wins", Some(Grade::Deterministic), Law::Commutative),
    (
        "latest-by-place",
        Some(Grade::Deterministic),
        Law::Commutative,
    ),
    ("hash-order", Some(Grade::Deterministic), Law::Commutative),
    ("nan-maximum", Some(Grade::Deterministic), Law::Commutative),
    ("fuel-by-order", Some(Grade::Deterministic), Law::Total),
    ("trap-on-empty", Some(Grade::Deterministic), Law::Total),
    ("loop-on-equal", Some(Grade::Deterministic), Law::Total),
    ("memory-growth", Some(Grade::Deterministic), Law::Total),
    ("mutual-rejection", Some(Grade::Commutative), Law::Absorbing),
    ("counter-sum", Some(Grade::Commutative), Law::Absorbing),
    ("concatenation", Some(Grade::Commutative), Law::Absorbing),
    ("average", Some(Grade::Commutative), Law::Absorbing),
    ("drop-longest", Some(Grade::Commutative), Law::Absorbing),
    ("sibling-count", Some(Grade::Commutative), Law::Absorbing),
    (
        "earliest-merged",
        Some(Grade::Commutative),
        Law::Associative,
    ),
    (
        "delete-on-difference",
        Some(Grade::Commutative),
        Law::Associative,
    ),
    ("trap-on-sample", None, Law::Total),
    ("pick-beyond", None, Law::Total),
];

const GOOD: [(&str, Grade); 8] = [
    ("greatest-value", Grade::Lawful),
    ("least-value", Grade::Lawful),
    ("longest-value", Grade::Lawful),
    ("least-number", Grade::Lawful),
    ("union-of-lines", Grade::Lawful),
    ("grow-only-counter", Grade::Lawful),
    ("float-maximum", Grade::Lawful),
    // Merges nothing, so nothing speaks for the second grade, and it needs none.
    ("keep-always", Grade::Commutative),
];

struct Node {
    library: Arc<Library>,
    _folder: tempfile::TempDir,
}

impl Node {
    fn open() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let settings = super::plugins::settings();
        let library = Library::open(folder.path(), settings).expect("an empty library opens");
        Self {
            library: Arc::new(library),
            _folder: folder,
        }
    }

    async fn admit(&self, file: &str) -> Admitted {
        let admitted = self.library.admit(binary(file)).await;
        admitted.unwrap_or_else(|error| panic!("{file} is refused: {error}"))
    }

    fn bind(&self, terms: &Terms, live: Vec<LiveSet>) -> Result<LawReport, UploadError> {
        on_a_thread(|| examine_binding(&self.library, terms, live))
    }

    async fn examine(&self, file: &str) -> LawReport {
        let admitted = self.admit(file).await;
        let report = on_a_thread(|| examine_upload(&self.library, &admitted));
        report.unwrap_or_else(|error| panic!("{file}: {error}"))
    }
}

/// A check blocks, and may not run within the test's runtime.
pub(super) fn on_a_thread<T: Send>(check: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(check).join().expect("no panic"))
}

/// The bad resolvers that keep the laws on their own samples.
fn subtle() -> impl Iterator<Item = &'static str> {
    include_str!("../../../plugins/corpus/kinds.txt")
        .lines()
        .filter_map(|line| line.split_whitespace().next())
}

/// Whether the corpus records that the search does not find this one.
fn is_known_miss(name: &str) -> bool {
    include_str!("../../../plugins/corpus/kinds.txt")
        .lines()
        .any(|line| line.split(' ').next() == Some(name) && line.ends_with(" missed"))
}

fn plugins() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins")
}

pub(super) fn binary(file: &str) -> Bytes {
    let path = plugins().join(file);
    let bytes = std::fs::read(&path);
    bytes
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
        .into()
}

fn of_corpus(name: &str) -> String {
    format!("corpus/bin/{name}.wasm")
}

#[test]
fn the_corpus_is_that_of_the_checksums_and_none_of_it_is_left_out() {
    let sums = std::fs::read_to_string(plugins().join("corpus/bin/SHA256SUMS"));
    let sums = sums.expect("the checksums");
    let tested = BAD.iter().map(|(name, ..)| *name);
    // The cluster tests grade every file of `good/`.
    let good = std::fs::read_dir(plugins().join("corpus/good")).expect("a folder");
    let good: Vec<PathBuf> = good.map(|entry| entry.expect("a file").path()).collect();
    let good = good.iter().filter_map(|file| file.file_stem()?.to_str());
    let mut tested: Vec<&str> = tested.chain(subtle()).collect();
    tested.extend(good);
    tested.push("data-types"); // By `operation_laws`.
    tested.push("queried-types"); // By `operation_laws`.
    tested.push("edit-log"); // By `editing`.
    tested.sort_unstable();
    let mut listed = Vec::new();
    for line in sums.lines() {
        let (digest, file) = line.split_once("  ").expect("a digest and a name");
        let name = file.trim_end_matches(".wasm");
        assert_eq!(
            digest_of(&binary(&of_corpus(name))).to_string(),
            digest,
            "{name}"
        );
        listed.push(name);
    }
    listed.sort_unstable();
    assert_eq!(listed, tested);
}

#[tokio::test]
async fn every_bad_resolver_is_graded_down_with_a_case_that_replays() {
    let node = Node::open();
    for (name, grade, law) in suite::sample(BAD) {
        let report = node.examine(&of_corpus(name)).await;
        let found = report
            .decisive()
            .unwrap_or_else(|| panic!("{name}: nothing found"));
        println!("{name}: {:?}, {found}", report.grade());
        assert_eq!(report.grade(), grade, "{name}: {found}");
        assert_eq!(found.law, law, "{name}: {found}");
        assert_eq!(refused(&report).is_some(), grade.is_none(), "{name}");
        let file = Evidence::of(found).to_json();
        let evidence = Evidence::from_json(&file).expect("what we wrote");
        let replayed = evidence
            .replay(&*node.library, report.digest)
            .expect("it reads");
        assert_eq!(replayed, Ok(EvidenceReplay::Same), "{name}: {file}");
    }
}

#[tokio::test]
async fn the_search_finds_mistakes_of_every_kind_that_no_sample_shows() {
    let node = Node::open();
    let mut missed = Vec::new();
    for name in suite::sample(subtle().filter(|name| !is_known_miss(name))) {
        let report = node.examine(&of_corpus(name)).await;
        let Some(found) = report.decisive() else {
            missed.push(name);
            continue;
        };
        assert!(
            report.grade().is_some_and(|grade| grade < Grade::Lawful),
            "{name}"
        );
        let evidence = Evidence::from_json(&Evidence::of(found).to_json()).expect("what we wrote");
        assert_eq!(
            evidence.replay(&*node.library, report.digest),
            Ok(Ok(EvidenceReplay::Same)),
            "{name}"
        );
    }
    assert_eq!(subtle().count(), 74);
    assert!(missed.is_empty(), "{missed:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_binding_finds_what_the_search_of_the_upload_found() {
    let node = Node::open();
    let uploaded = node.examine(&of_corpus("session-keys")).await;
    let terms = Terms {
        grade_at_upload: uploaded.grade(),
        ..terms(Binding::new(uploaded.digest))
    };
    let bound = node.bind(&terms, Vec::new()).expect("a report");
    assert!(bound.failures[0].frame.key.starts_with(b"session:"));
    assert_eq!(bound.failures, uploaded.failures);
    let coverage = bound.coverage.expect("a search");
    assert!(
        (1..coverage.blocks).contains(&coverage.blocks_reached),
        "{coverage}"
    );
}

#[tokio::test]
#[ignore = "long"]
async fn a_limit_on_a_large_case_is_no_fault() {
    let node = Node::open();
    let beyond_eight = [
        ("(loop (br 0))", Grade::Lawful),
        ("(drop (call $recurse (i32.const 0)))", Grade::Lawful),
        (
            "(drop (memory.grow (i32.const 2000))) unreachable",
            Grade::Lawful,
        ),
        (
            "(return (call $answer (i32.const 0) (i32.const 0) (i32.const 1040000)))",
            Grade::Lawful,
        ),
        ("unreachable", Grade::Deterministic),
    ];
    for (then, grade) in beyond_eight {
        // Always the empty value, unless the first sibling has more than 8 KiB.
        let body = format!("(if (i32.gt_u (i32.load offset=4 (local.get $siblings)) (i32.const 8192)) (then {then}))
             (call $answer (i32.const 0) (i32.const 0) (i32.const 0))");
        let text = Text::resolver(&body).with("memory", "17");
        let admitted = node
            .library
            .admit(text.component().into())
            .await
            .expect("a plugin");
        let options = SearchOptions {
            generators: vec![Generator::Size],
            ..SearchOptions::default()
        };
        let report = on_a_thread(|| examine_upload_with(&node.library, &admitted, &options))
            .expect("a report");
        assert_eq!(
            report.grade(),
            Some(grade),
            "{then}: {:?}",
            report.finding()
        );
    }
}

#[tokio::test]
async fn starting_an_instance_counts_against_the_budget() {
    let node = Node::open();
    let start = "(func $start (local $i i32)
        (loop (br_if 0 (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 5000000)))))
        (start $start)";
    let text = Text::resolver("(call $answer (i32.const 0) (i32.const 0) (i32.const 0))")
        .with("more", start);
    let admitted = node
        .library
        .admit(text.component().into())
        .await
        .expect("a plugin");
    let report = on_a_thread(|| examine_upload(&node.library, &admitted)).expect("a report");
    assert!(report.fuels.len() < 200, "{} calls", report.fuels.len());
}

#[tokio::test]
async fn a_plugin_whose_check_params_or_realloc_traps_is_told_so() {
    let node = Node::open();
    let plain = Text::resolver(PICK_FIRST);
    let sampled = plain.clone().with("sampled", "");
    let accepts = "(then (call $answer (i32.const 0) (i32.const 0) (i32.const 0)))";
    let allocates = "(local $place i32) (local $end i32)";
    for text in [plain, sampled] {
        for (sound, trapping) in [
            (accepts, "(then unreachable)".to_owned()),
            (allocates, format!("{allocates} unreachable")),
        ] {
            let module = wat::parse_str(text.wat().replace(sound, &trapping)).expect("WAT");
            let admitted = node.library.admit(module.into()).await.expect("a plugin");
            let refusal = on_a_thread(|| examine_upload(&node.library, &admitted));
            let refusal = refusal.expect_err(&trapping).to_string();
            for word in ["`check-params`", "`realloc`", "unreachable"] {
                assert!(refusal.contains(word), "{refusal}");
            }
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn checks_that_run_at_the_same_time_report_what_a_check_alone_does() {
    let node = Node::open();
    let plugin = node.admit("bin/max.wasm").await;
    let examine = || examine_upload(&node.library, &plugin).expect("a report");
    let alone = on_a_thread(examine);
    std::thread::scope(|scope| {
        for check in [(); 3].map(|()| scope.spawn(examine)) {
            assert_eq!(check.join().expect("no panic"), alone);
        }
    });
}

#[tokio::test]
async fn live_siblings_show_a_mistake_that_needs_more_than_thirty_two_of_them() {
    let node = Node::open();
    let keep = "(call $answer (i32.const 3) (i32.const 0) (i32.const 0))";
    let text = Text::resolver(&format!(
        "(if (result i32) (i32.gt_u (local.get $count) (i32.const 32)) (then {PICK_FIRST}) (else {keep}))"
    ));
    let plugin = node.library.admit(text.component().into()).await;
    let terms = terms(Binding::new(plugin.expect("a plugin").digest));
    for (count, broken) in [(32, None), (33, Some(Law::Commutative))] {
        let siblings = (0..count).map(|number| Version::value(number.to_string(), 7));
        let live = vec![(Bytes::from_static(b"anna"), siblings.collect())];
        let found = on_a_thread(|| examine_live(&node.library, &terms, live));
        assert_eq!(found.map(|found| found.law), broken, "{count}");
    }
}

#[tokio::test]
async fn no_good_resolver_is_graded_down() {
    let node = Node::open();
    let ours = [
        "automerge-document",
        "grow-only-set",
        "json-merge",
        "last-writer",
        "last-writer.core",
        "max",
        "observed-remove-set",
        "pn-counter",
        "shopping-cart",
    ];
    let ours = ours.map(|name| (format!("bin/{name}.wasm"), Grade::Lawful));
    let corpus = GOOD.map(|(name, grade)| (of_corpus(name), grade));
    for (file, grade) in suite::sample(corpus.into_iter().chain(ours)) {
        let report = node.examine(&file).await;
        println!(
            "{file}: {:?} {} cases, fuel {} / {}",
            report.grade(),
            report.cases_run,
            report.fuel_median(),
            report.fuel_most()
        );
        assert_eq!(report.failures, [], "{file}");
        assert_eq!(report.constant_result, None, "{file}");
        assert_eq!(report.grade(), Some(grade), "{file}");
        assert_eq!(report.cases_run, report.cases_total, "{file}");
    }
}

#[tokio::test]
async fn resolver_that_always_returns_an_empty_value_keeps_its_grade_with_a_warning() {
    let node = Node::open();
    let text = Text::resolver("(call $answer (i32.const 0) (i32.const 0) (i32.const 0))");
    let admitted = node
        .library
        .admit(text.component().into())
        .await
        .expect("a plugin");
    let terms = terms(Binding::new(admitted.digest));
    let report =
        on_a_thread(|| examine_without_search(&node.library, &admitted, &terms)).expect("a report");
    assert_eq!(
        (report.grade(), report.finding()),
        (Some(Grade::Lawful), None)
    );
    let remarks = report.remarks().concat();
    assert!(
        remarks.contains("discards data") && remarks.contains("an empty value"),
        "{remarks}"
    );
}

#[tokio::test]
async fn counterexample_shows_a_difference_beyond_the_start_of_long_values() {
    let node = Node::open();
    let report = node.examine(&of_corpus("first-wins")).await;
    let value = |end: &str| TrialOutcome::One(Version::value("x".repeat(100) + end, 0));
    let found = Counterexample {
        expected: value("apple"),
        got: value("avocado"),
        ..report.failures[0].clone()
    };
    let difference = r#"first difference at offset 101: expected …"xxxxxxxxxxxapple", got …"xxxxxxxxxxxavocado""#;
    assert!(found.to_string().contains(difference), "{found}");
    assert!(!report.failures[0].to_string().contains("first difference"));
}

#[tokio::test]
async fn a_validator_is_tried_too_and_has_no_grade() {
    let node = Node::open();
    let report = node.examine("bin/cart-validator.wasm").await;
    assert_eq!(report.failures, []);
    assert!(report.checked[&Law::Judging] > 0);
    assert_eq!((report.graded(), refused(&report)), (None, None));
}

#[tokio::test]
#[ignore = "long"]
async fn two_nodes_and_two_runs_come_to_the_same_report() {
    let (one, other) = (Node::open(), Node::open());
    for file in [
        "bin/max.wasm",
        "corpus/bin/average.wasm",
        "corpus/bin/nan-maximum.wasm",
    ] {
        let first = one.examine(file).await;
        assert_eq!(one.examine(file).await, first, "{file}");
        assert_eq!(other.examine(file).await, first, "{file}");
    }
}

#[tokio::test]
async fn a_counterexample_is_small() {
    let node = Node::open();
    for name in ["nan-maximum", "average", "tie-by-place", "memory-growth"] {
        let report = node.examine(&of_corpus(name)).await;
        let found = report.decisive().expect("a failure");
        assert_eq!(found.siblings.len(), 2, "{name}: {found}");
        let bytes = found.siblings.iter().filter_map(Version::bytes);
        let bytes: usize = bytes.map(Bytes::len).sum();
        let most = if name == "memory-growth" { 1_200 } else { 16 };
        assert!(bytes <= most, "{name}: {found}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_counterexample_does_not_fail_with_the_mended_plugin() {
    let node = Node::open();
    let report = node.examine(&of_corpus("nan-maximum")).await;
    let mended = node.admit(&of_corpus("float-maximum")).await;
    let evidence = Evidence::of(report.decisive().expect("a failure"));
    let replayed = evidence.replay(&*node.library, mended.digest);
    assert_eq!(replayed, Ok(Ok(EvidenceReplay::Holds)));
}

pub(super) fn terms(resolver: Binding) -> Terms {
    Terms {
        resolver,
        grade_at_upload: None,
        is_typed: false,
        value_bytes_max: VALUE_BYTES_MAX,
    }
}

#[tokio::test]
async fn the_fuel_of_a_binding_is_what_it_is_checked_with() {
    let node = Node::open();
    let cart = node.admit("bin/shopping-cart.wasm").await;
    let mut binding = Binding::new(cart.digest);
    let report = node.bind(&terms(binding.clone()), Vec::new());
    assert_eq!(report.expect("a report").grade(), Some(Grade::Lawful));
    binding.fuel = 1_000;
    let report = node.bind(&terms(binding), Vec::new());
    let report = report.expect("a report");
    assert_eq!(report.decisive().map(|found| found.law), Some(Law::Total));
    assert!(refused(&report).is_some());
}

#[tokio::test]
async fn siblings_of_the_bucket_can_show_what_no_sample_does() {
    let node = Node::open();
    let plugin = node.admit(&of_corpus("trap-on-empty")).await;
    let live = ["", "a"].map(|value| Version::value(value, 7)).to_vec();
    let set = (Bytes::from_static(b"anna"), live);
    let terms = terms(Binding::new(plugin.digest));
    let report = node.bind(&terms, vec![set]).expect("a report");
    let found = report.decisive().expect("a failure");
    assert_eq!(found.origin.to_string(), "siblings of the bucket");
    assert_eq!(report.cases_run, 2, "the author's sample, and this one");
    assert_eq!(report.grade(), Some(Grade::Deterministic));
}

#[tokio::test]
async fn upload_covers_a_binding_only_under_equal_terms_and_with_lawful_siblings() {
    let node = Node::open();
    let upload = node.examine(&of_corpus("greatest-value")).await;
    let live = ["", "a"].map(|value| Version::value(value, 7)).to_vec();
    let live = [(Bytes::from_static(b"anna"), live)];
    let covers = |upload: &LawReport, terms: &Terms, live: &[LiveSet]| {
        on_a_thread(|| upload_covers_binding(&node.library, upload, terms, live)).unwrap()
    };
    let equal = terms(Binding::new(upload.digest));
    assert!(covers(&upload, &equal, &live));
    let changes: [fn(&mut Terms); 3] = [
        |terms| terms.resolver.params = Bytes::from_static(b"{}"),
        |terms| terms.resolver.fuel /= 2,
        |terms| terms.value_bytes_max /= 2,
    ];
    for change in changes {
        let mut other = equal.clone();
        change(&mut other);
        assert!(!covers(&upload, &other, &[]), "{other:?}");
    }

    let faulty = node.examine(&of_corpus("trap-on-empty")).await;
    let its_terms = terms(Binding::new(faulty.digest));
    assert!(!covers(&faulty, &its_terms, &[]));
    assert!(!covers(&upload, &its_terms, &[]));
    let missed = LawReport {
        digest: faulty.digest,
        ..upload
    };
    assert!(covers(&missed, &its_terms, &[]));
    assert!(!covers(&missed, &its_terms, &live));
}

#[tokio::test]
async fn a_counterexample_is_an_equation_whose_sides_are_the_two_outcomes() {
    fn evaluate(term: &Term, examiner: &mut Examiner<'_>, found: &Counterexample) -> TrialOutcome {
        match term {
            Term::Sibling(index) => TrialOutcome::One(found.siblings[*index].clone()),
            Term::Resolve(terms) => {
                let inputs = terms
                    .iter()
                    .map(|term| match evaluate(term, examiner, found) {
                        TrialOutcome::One(version) => version,
                        other => panic!("{other} is no sibling"),
                    });
                let inputs: Vec<Version> = inputs.collect();
                examiner
                    .resolve_as_given(&found.frame, &inputs)
                    .expect("an outcome")
            }
        }
    }
    let node = Node::open();
    for name in [
        "first-wins",
        "counter-sum",
        "average",
        "earliest-merged",
        "three-way-deltas",
    ] {
        let report = node.examine(&of_corpus(name)).await;
        assert!(!report.failures.is_empty(), "{name}");
        for found in report
            .failures
            .iter()
            .filter(|found| found.law != Law::Convergent)
        {
            let equation =
                Equation::of(&*node.library, found).unwrap_or_else(|| panic!("{name}: {found}"));
            let mut examiner = Examiner::new(&*node.library, found.candidate.clone());
            examiner.grant(u64::MAX, u64::MAX);
            assert_eq!(
                evaluate(&equation.left, &mut examiner, found),
                found.expected,
                "{name}"
            );
            assert_eq!(
                evaluate(&equation.right, &mut examiner, found),
                found.got,
                "{name}"
            );
        }
    }
}
