//! The law check and the calls of resolvers that export `equality` and `editor`, or declare limits.
//!
//! They are the variants of `plugins/corpus/types/edit-log.rs`.

use super::laws::{binary, on_a_thread, terms};
use super::plugins::{TempLibrary, asking, question};
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Scaling};
use rejoin_core::causality::version::Version;
use rejoin_core::metadata::grade::Grade;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::Ask;
use rejoin_sandbox::laws::admission::{
    LiveSet, Terms, examine_binding, examine_live, examine_upload, examine_without_search,
};
use rejoin_sandbox::laws::evidence::{Evidence, EvidenceReplay};
use rejoin_sandbox::laws::law::Law;
use rejoin_sandbox::laws::operations::report::TypeGrade;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::{Admitted, Origin};

const FUEL: u64 = 90_000_000;
const WITHOUT_EDITOR: (&str, &str) = (
    "cm32p2|rejoin:library/editor",
    "unused|rejoin-library/editor",
);
const WITHOUT_EQUALITY: (&str, &str) = (
    "cm32p2|rejoin:library/equality",
    "unused|rejoin-library/equality",
);

/// The plugin, with some of its bytes replaced by as many others.
fn patched(patches: &[(&str, &str)]) -> Vec<u8> {
    let mut bytes = binary("corpus/bin/edit-log.wasm").to_vec();
    for (old, new) in patches {
        while let Some(start) = bytes
            .windows(old.len())
            .position(|window| window == old.as_bytes())
        {
            bytes[start..start + old.len()].copy_from_slice(new.as_bytes());
        }
    }
    bytes
}

struct EditLog {
    temp: TempLibrary,
    admitted: Admitted,
}

impl EditLog {
    async fn open(patches: &[(&str, &str)]) -> Self {
        let temp = TempLibrary::open();
        let digest = temp.admit(patched(patches)).await;
        let admitted = temp.library.admitted(digest).expect("it is loaded");
        Self { temp, admitted }
    }

    fn terms(&self, variant: &'static str) -> Terms {
        let binding = Binding {
            params: variant.into(),
            fuel: FUEL,
            ..Binding::new(self.admitted.digest)
        };
        terms(binding)
    }

    /// The samples count only under their own params, so each gets the variant's.
    fn examine(&self, terms: &Terms) -> LawReport {
        let mut admitted = self.admitted.clone();
        admitted.description.samples.truncate(1);
        admitted.description.samples[0].params = terms.resolver.params.to_vec();
        on_a_thread(|| examine_without_search(&self.temp.library, &admitted, terms))
            .expect("a report")
    }

    fn verdict(&self, variant: &'static str) -> (Option<Grade>, Option<Law>) {
        let report = self.examine(&self.terms(variant));
        println!("{variant}: {:?}", report.finding());
        (report.grade(), report.decisive().map(|found| found.law))
    }
}

fn live(values: &[&'static str]) -> Vec<LiveSet> {
    let siblings = values.iter().map(|value| Version::value(*value, 1));
    vec![(Bytes::from("key"), siblings.collect())]
}

#[tokio::test]
async fn library_that_traps_on_garbage_and_has_no_canonical_bytes_is_lawful() {
    let log = EditLog::open(&[]).await;
    let report =
        on_a_thread(|| examine_upload(&log.temp.library, &log.admitted)).expect("a report");
    assert_eq!(
        report.grade(),
        Some(Grade::Lawful),
        "{:?}",
        report.finding()
    );
    assert_eq!(report.type_grade(), Some(TypeGrade::Exact));
    assert_eq!(report.warnings, []);
    assert!(!report.keeps_growing);
    let edits = report.edits.expect("histories");
    assert!(
        edits.histories >= 16 && edits.removals > 0 && edits.replacements > 0,
        "{edits}"
    );
    // One sample needs more than the default fuel.
    assert!(report.fuel_most() > 50_000_000, "{}", report.fuel_most());
    assert_eq!(report.fuel_granted(), FUEL);
}

#[tokio::test]
#[ignore = "long"]
async fn same_library_is_graded_down_without_either_export() {
    for (patch, law) in [
        (WITHOUT_EQUALITY, Law::Commutative),
        (WITHOUT_EDITOR, Law::Total),
    ] {
        let log = EditLog::open(&[patch]).await;
        assert_eq!(log.verdict(""), (Some(Grade::Deterministic), Some(law)));
    }
}

#[tokio::test]
async fn faults_that_only_real_histories_show_lower_the_grade() {
    let log = EditLog::open(&[]).await;
    for (variant, grade, law) in [
        ("ignores-removals", Grade::Deterministic, Law::Discerning),
        ("constant", Grade::Deterministic, Law::Discerning),
        ("loses-gaps", Grade::Commutative, Law::Convergent),
        ("refuses-removals", Grade::Commutative, Law::Editable),
    ] {
        assert_eq!(log.verdict(variant), (Some(grade), Some(law)), "{variant}");
    }
    assert_eq!(
        log.verdict("never-edits"),
        (Some(Grade::Deterministic), None)
    );
    let typed = Terms {
        is_typed: true,
        ..log.terms("applies-nothing")
    };
    let refusal = log.examine(&typed).type_refusal(false).expect("a refusal");
    assert!(
        refusal.contains("as an operation gives another state"),
        "{refusal}"
    );
}

#[tokio::test]
#[ignore = "long"]
async fn failing_history_is_small_and_replays() {
    let log = EditLog::open(&[]).await;
    let report = log.examine(&log.terms("loses-overlap"));
    assert!(report.grade() < Some(Grade::Lawful));
    assert_eq!(log.examine(&log.terms("loses-overlap")), report);
    let found = &report.failures[0];
    println!("{found:#}");
    assert!(
        found.to_string().contains("on a real editing history"),
        "{found}"
    );
    assert!(
        found.edits.as_ref().expect("a history").updates.len() <= 4,
        "{found:#}"
    );

    let json = Evidence::of(found).to_json();
    let replay = |json: &str| {
        let evidence = Evidence::from_json(json).expect("evidence");
        evidence.replay(&*log.temp.library, log.admitted.digest)
    };
    assert_eq!(replay(&json), Ok(Ok(EvidenceReplay::Same)));
    assert_eq!(
        replay(&json.replace("loses-overlap", "")),
        Ok(Ok(EvidenceReplay::Holds))
    );
}

#[tokio::test]
#[ignore = "long"]
async fn failure_on_mutated_bytes_is_only_a_warning() {
    let log = EditLog::open(&[]).await;
    let report = log.examine(&log.terms("first-wins"));
    assert_eq!(
        report.grade(),
        Some(Grade::Lawful),
        "{:?}",
        report.finding()
    );
    assert_eq!(report.failures, []);
    let stored = report.graded().expect("a grade").finding;
    assert!(stored.starts_with("only on mutated bytes"), "{stored}");
    let file = &Evidence::files(&report)[0];
    assert!(file.name.ends_with(".mutated.json"), "{}", file.name);
    let evidence = Evidence::from_json(&file.json).expect("evidence");
    let replayed = evidence.replay(&*log.temp.library, log.admitted.digest);
    assert_eq!(replayed, Ok(Ok(EvidenceReplay::Same)));
}

#[tokio::test]
async fn fingerprint_is_tested_on_the_samples_without_an_editor() {
    let log = EditLog::open(&[WITHOUT_EDITOR]).await;
    assert_eq!(log.verdict("declines"), (Some(Grade::Lawful), None));
    assert_eq!(
        log.verdict("count-declines"),
        (Some(Grade::Deterministic), Some(Law::Discerning))
    );
    let constant = log.examine(&log.terms("constant-declines"));
    assert_eq!(constant.grade(), Some(Grade::Deterministic));
    assert!(
        constant
            .finding()
            .expect("why")
            .contains("tells no two siblings")
    );
    assert!(log.examine(&log.terms("doubles")).keeps_growing);
}

#[tokio::test]
async fn monitor_compares_fingerprints_and_ignores_what_was_never_parsed() {
    let log = EditLog::open(&[]).await;
    let broken = |variant, values: &[&'static str]| {
        examine_live(&log.temp.library, &log.terms(variant), live(values)).map(|found| found.law)
    };
    assert_eq!(broken("", &["2.1=b", "1.1=a 3.1=c", "-1.1"]), None);
    assert_eq!(
        broken("first-wins", &["1.1=a", "1.1=b"]),
        Some(Law::Commutative)
    );
    assert_eq!(broken("first-wins", &["1.1=a", "1.1=unparsable!"]), None);
}

#[tokio::test]
#[ignore = "long"]
async fn stored_garbage_does_not_keep_a_library_from_being_bound() {
    let log = EditLog::open(&[]).await;
    let stored = live(&["1.1=a", "garbage"]);
    let report = on_a_thread(|| examine_binding(&log.temp.library, &log.terms(""), stored))
        .expect("a report");
    assert_eq!(
        report.grade(),
        Some(Grade::Lawful),
        "{:?}",
        report.finding()
    );
}

#[tokio::test]
async fn trap_in_parse_is_a_refusal_and_no_failure_of_the_plugin() {
    let log = EditLog::open(&[]).await;
    let refusal = |value: &'static str| {
        let asked = asking(log.admitted.digest, Ask::Parse(value.into()));
        match log.temp.library.answer(&asked).answer {
            Answer::Judged { judgement, .. } => match judgement {
                Judgement::Accepted => None,
                Judgement::Refused { message, .. } => Some(message),
            },
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(refusal("1.1=a"), None);
    assert_eq!(refusal("garbage").as_deref(), Some("give words like 1.1=a"));
    assert!(
        refusal("trap")
            .expect("a refusal")
            .starts_with("`parse` trapped")
    );
}

#[tokio::test]
async fn declared_memory_replaces_the_default_but_not_a_buckets_choice() {
    let log = EditLog::open(&[]).await;
    let merges = |scaling, memory_bytes: usize| {
        let mut asked = question(log.admitted.digest, &["9.1=expensive"; 2]);
        asked.binding.fuel = FUEL;
        asked.binding.scaling = scaling;
        asked.binding.limits.memory_bytes = memory_bytes;
        matches!(
            log.temp.library.answer(&asked).answer,
            Answer::Resolved { .. }
        )
    };
    assert!(merges(Scaling::FuelAndMemory, 64 << 20));
    assert!(!merges(Scaling::FuelAndMemory, 63 << 20));
    assert!(
        !merges(Scaling::Off, 64 << 20),
        "an earlier release grants the default"
    );
}

#[tokio::test]
async fn malformed_limits_refuse_an_upload_but_not_a_stored_plugin() {
    let temp = TempLibrary::open();
    let bytes = Bytes::from(patched(&[("\"fuel\"", "\"feul\"")]));
    let refused = temp
        .library
        .admit(bytes.clone())
        .await
        .expect_err("a typing error");
    assert_eq!(refused.code(), "P051");
    assert!(refused.to_string().contains("feul"), "{refused}");
    let stored = temp.library.admit_from(bytes, Origin::Stored).await;
    assert_eq!(stored.expect("it loads").description.limits.fuel, None);
}
