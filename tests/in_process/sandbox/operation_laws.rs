//! The law check on data types that are known to be correct or faulty.
//!
//! They are the variants of one plugin, whose sources are in `plugins/corpus/types`.

use super::laws::{binary, on_a_thread, terms};
use super::plugins::TempLibrary;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::metadata::grade::Grade;
use rejoin_sandbox::laws::admission::{
    Terms, examine_binding, examine_upload, examine_without_search,
};
use rejoin_sandbox::laws::evidence::Evidence;
use rejoin_sandbox::laws::operations::evidence::HistoryEvidence;
use rejoin_sandbox::laws::operations::report::TypeGrade;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::Admitted;
use rejoin_sim::suite;

const GOLDEN_HISTORY: &str = include_str!("../../golden-evidence/history-1.json");

/// Each variant with its grade, and with the law that decides it or an empty string.
fn variants() -> impl Iterator<Item = [&'static str; 3]> {
    let text = std::fs::read_to_string("plugins/corpus/types/variants.txt").expect("the list");
    text.leak().lines().map(|line| {
        let mut words = line.split(' ');
        [(); 3].map(|()| words.next().unwrap_or(""))
    })
}

struct Corpus {
    temp: TempLibrary,
    admitted: Admitted,
}

impl Corpus {
    async fn open() -> Self {
        Self::of("corpus/bin/data-types.wasm").await
    }

    async fn of(file: &str) -> Self {
        let temp = TempLibrary::open();
        let digest = temp.admit(binary(file).to_vec()).await;
        let admitted = temp.library.admitted(digest).expect("it is loaded");
        Self { temp, admitted }
    }

    fn terms(&self, variant: &str) -> Terms {
        let binding = Binding {
            params: Bytes::copy_from_slice(variant.as_bytes()),
            ..Binding::new(self.admitted.digest)
        };
        Terms {
            is_typed: true,
            ..terms(binding)
        }
    }

    fn examine(&self, terms: &Terms) -> LawReport {
        on_a_thread(|| examine_without_search(&self.temp.library, &self.admitted, terms))
            .expect("a report")
    }

    fn grades_as_listed(&self, variants: impl Iterator<Item = [&'static str; 3]>) {
        let mut wrong = Vec::new();
        for [variant, grade, law] in variants {
            let report = self.examine(&self.terms(variant));
            let refusal = report.type_refusal(true).unwrap_or_default();
            println!("{variant}: {:?} {refusal}", report.remarks());
            let found = [
                report.type_grade().map_or("", TypeGrade::name),
                deciding_law(&report),
            ];
            if found != [grade, law] {
                wrong.push(format!("{variant}: {found:?} {refusal}"));
            }
            assert_eq!(
                report.type_refusal(false).is_some(),
                found[0] == "unfit",
                "{variant}"
            );
            let is_warned_of = report.remarks().concat().contains("never had an effect");
            assert!(
                grade == "unfit" || is_warned_of == (variant == "counter-resets-nothing"),
                "{variant}"
            );
            assert_eq!(refusal.is_empty(), found[0] == "exact", "{variant}");
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}

fn deciding_law(report: &LawReport) -> &'static str {
    let operations = report.operations.as_ref().expect("it is a type");
    if operations.unchecked.is_some() {
        "unchecked"
    } else if operations.grade() > TypeGrade::Unfit && report.grade() != Some(Grade::Lawful) {
        "resolver"
    } else {
        operations
            .decisive()
            .map_or("", |failure| failure.law.name())
    }
}

#[test]
fn golden_history_is_read_and_written_unchanged() {
    for text in [
        GOLDEN_HISTORY,
        include_str!("../../golden-evidence/history-2.json"),
    ] {
        let evidence = HistoryEvidence::from_json(text)
            .expect("its format")
            .expect("a history");
        let golden: serde_json::Value = serde_json::from_str(text).expect("JSON");
        assert_eq!(serde_json::to_value(&evidence).expect("JSON"), golden);
    }
}

/// One test, so that the plugin is compiled once.
#[tokio::test]
async fn data_types_are_graded_with_short_histories() {
    let corpus = Corpus::open().await;
    let faulty = variants().filter(|[_, grade, _]| *grade == "unfit").count();
    assert!(faulty >= 20 && variants().count() - faulty >= 8);
    corpus.grades_as_listed(suite::sample(variants()));

    let terms = corpus.terms("set-removes-blindly");
    let report = corpus.examine(&terms);
    assert_eq!(corpus.examine(&terms), report);
    let failure = report
        .operations
        .as_ref()
        .and_then(|operations| operations.decisive());
    let steps = &failure.expect("a failure").steps;
    assert_eq!(
        steps.len(),
        3,
        "an addition, a removal and a merge: {steps:#?}"
    );
    let finding = report.graded().expect("a grade").finding;
    assert!(
        finding.starts_with("it may not be a bucket's type: the law `needs-latest`"),
        "{finding}"
    );

    let files = Evidence::files(&report);
    let file = files
        .iter()
        .find(|file| file.name.ends_with(".operations-needs-latest.json"));
    let json = &file.expect("the evidence").json;
    let read = |json: &str| HistoryEvidence::from_json(json).expect("its format");
    let replay = |json: &str| {
        let evidence = read(json).expect("a history");
        on_a_thread(|| evidence.replay(&*corpus.temp.library, corpus.admitted.digest))
            .expect("it runs")
    };
    assert_eq!(replay(json).as_ref(), failure);
    assert_eq!(replay(&json.replace("set-removes-blindly", "set")), None);
    let golden = replay(GOLDEN_HISTORY).expect("the golden history fails");
    assert_eq!(golden.law.name(), "needs-latest");
    let mut damaged: serde_json::Value = serde_json::from_str(json).expect("JSON");
    damaged["history"]["setup"] = serde_json::json!([{"renew": {"replica": 3}}]);
    read(&damaged.to_string()).expect_err("there are three replicas");
}

#[tokio::test]
#[ignore = "long"]
async fn every_data_type_of_the_corpus_gets_its_grade() {
    Corpus::open().await.grades_as_listed(variants());
}

#[tokio::test]
#[ignore = "long"]
async fn data_type_may_disclaim_the_law_serial_and_no_other() {
    let mut corpus = Corpus::open().await;
    corpus.admitted.description.is_serial = false;
    let expected = [
        ["register-averages", "lawful", "replay"],
        ["counter-stores-the-sum", "unfit", "anonymous"],
    ];
    corpus.grades_as_listed(expected.into_iter());
}

#[tokio::test]
#[ignore = "long"]
async fn answers_to_queries_must_follow_from_the_view() {
    let expected = [
        ["set", "lawful", "replay"],
        ["set-counts-additions", "unfit", "query"],
        ["set-finds-removed-members", "unfit", "query"],
        ["set-traps-when-empty", "unfit", "query"],
        ["set-lists-no-queries", "unfit", "query"],
    ];
    let corpus = Corpus::of("corpus/bin/queried-types.wasm").await;
    corpus.grades_as_listed(expected.into_iter());
}

#[tokio::test]
#[ignore = "long"]
async fn data_type_whose_deltas_are_partial_may_not_claim_whole_states() {
    let mut corpus = Corpus::open().await;
    corpus.admitted.description.is_delta_whole = true;
    corpus.grades_as_listed([["set", "unfit", "whole-state"]].into_iter());
}

#[tokio::test]
#[ignore = "long"]
async fn bytes_without_a_view_cost_the_grade_only_in_a_bucket_without_a_type() {
    let corpus = Corpus::open().await;
    let typed = corpus.terms("counter-trusts-its-input");
    let report = on_a_thread(|| examine_binding(&corpus.temp.library, &typed, Vec::new()))
        .expect("a report");
    assert_eq!(
        report.type_grade(),
        Some(TypeGrade::Exact),
        "{:?}",
        report.type_refusal(true)
    );
    assert!(report.needs_typed_bucket && report.coverage.is_some());

    let report = corpus.examine(&Terms {
        is_typed: false,
        ..typed
    });
    assert_eq!(report.grade(), Some(Grade::Deterministic));
    assert_eq!(report.operations, None);
}

#[tokio::test]
#[ignore = "long"]
async fn upload_of_a_data_type_without_samples_is_searched_from_reached_states() {
    let corpus = Corpus::open().await;
    let report =
        on_a_thread(|| examine_upload(&corpus.temp.library, &corpus.admitted)).expect("a report");
    assert_eq!(
        report.type_grade(),
        Some(TypeGrade::Exact),
        "{:?}",
        report.type_refusal(true)
    );
    assert_eq!(report.graded().expect("a grade").finding, "");
    assert!(report.coverage.expect("a search").cases > 100);
}

#[tokio::test]
#[ignore = "long"]
async fn set_map_and_cart_of_0_2_0_break_replay() {
    let temp = TempLibrary::open();
    for name in ["set", "map", "cart"] {
        let digest = temp
            .admit(binary(&format!("../tests/golden-plugins/{name}.wasm")).to_vec())
            .await;
        let admitted = temp.library.admitted(digest).expect("it is loaded");
        let report = on_a_thread(|| examine_upload(&temp.library, &admitted)).expect("a report");
        assert_eq!(
            (report.type_grade(), deciding_law(&report)),
            (Some(TypeGrade::Lawful), "replay"),
            "{name}"
        );
    }
}
