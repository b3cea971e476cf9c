//! The plugins inside the binary: their recorded grades, and the types on full states.
//!
//! What the types mean is tested natively, in `plugins/types`.

use super::laws::on_a_thread;
use super::plugins::{TempLibrary, settings};
use super::updater::applying;
use bytes::Bytes;
use rejoin_core::bucket::Scaling;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{UpdateOutcome, WantedView};
use rejoin_sandbox::laws::admission::examine_upload;
use rejoin_sandbox::library::{Origin, digest_of};
use rejoin_server::plugins::shipped::{SHIPPED, ShippedPlugin};
use rejoin_sim::suite;

/// Fuel has to decide, not the clock of a busy machine.
const PATIENT_MS: u64 = 120_000;

#[test]
fn every_committed_plugin_is_in_the_binary_under_its_digest() {
    for plugin in &SHIPPED {
        assert_eq!(
            plugin.build().digest,
            digest_of(plugin.bytes),
            "{}",
            plugin.name
        );
    }
    let sums = include_str!("../../../plugins/bin/SHA256SUMS");
    let components = sums.lines().filter(|line| !line.ends_with(".core.wasm"));
    assert_eq!(components.count(), SHIPPED.len());
}

#[test]
fn only_earlier_maps_hide_state() {
    let hides = |bytes: &[u8]| ShippedPlugin::hides_state(digest_of(bytes));
    assert!(hides(include_bytes!("../../golden-plugins/map.wasm")));
    assert!(!hides(include_bytes!("../../golden-plugins/set.wasm")));
    assert!(!SHIPPED.iter().any(|plugin| hides(plugin.bytes)));
}

#[tokio::test]
#[ignore = "long"]
async fn recorded_grades_are_those_of_the_law_check() {
    let temp = TempLibrary::open();
    for plugin in suite::sample(SHIPPED.iter()) {
        let name = plugin.name;
        // As a node installs it.
        let bytes = Bytes::from_static(plugin.bytes);
        let admitted = temp.library.admit_from(bytes, Origin::Stored).await;
        let admitted = admitted.unwrap_or_else(|error| panic!("{name}: {error}"));
        let description = &admitted.description;
        assert_eq!(description.name, name);
        assert_eq!(
            description.version.split('+').next(),
            Some(plugin.build().version)
        );
        assert_eq!(admitted.is_updater, plugin.type_name.is_some(), "{name}");
        assert_eq!(admitted.roles.resolver, plugin.graded().is_some(), "{name}");
        if !admitted.is_updater {
            continue; // `laws::no_good_resolver_is_graded_down` requires the highest grade of these.
        }
        let report = on_a_thread(|| examine_upload(&temp.library, &admitted)).expect("a report");
        let found = report.graded();
        println!("{name}: {found:?} {:?}", report.remarks());
        assert_eq!(
            found.map(|it| it.grade),
            plugin.graded().map(|it| it.grade),
            "{name}"
        );
        assert!(report.fuel_most() <= plugin.fuel(), "{name}");
        assert_eq!(report.type_refusal(true), None, "{name}");
    }
}

/// Applies one operation with the default fuel and memory.
fn applied(temp: &TempLibrary, mut question: Question) -> (Bytes, u64) {
    let binding = &mut question.binding;
    binding.fuel = ShippedPlugin::by_digest(binding.digest)
        .expect("it is shipped")
        .fuel();
    binding.scaling = Scaling::FuelAndMemory;
    binding.limits.wall_ms = PATIENT_MS;
    match temp.library.answer(&question).answer {
        Answer::Applied {
            state: Some(state),
            outcomes,
            fuel,
            ..
        } if matches!(outcomes[..], [UpdateOutcome::Accepted { .. }]) => (state, fuel),
        Answer::Applied { outcomes, .. } => panic!("{outcomes:?}"),
        other => panic!("{other:?}"),
    }
}

/// Decoding and encoding the set costs about 1,500 fuel for each member, and a merge more than that.
#[tokio::test]
async fn adding_to_a_large_set_only_skims_its_members() {
    const MEMBERS: u64 = 10_000;
    let mut settings = settings();
    settings.guest_wall_ms = PATIENT_MS;
    let temp = TempLibrary::with(settings);
    let set = SHIPPED
        .iter()
        .find(|plugin| plugin.name == "set")
        .expect("it is shipped");
    let digest = temp.admit(set.bytes.to_vec()).await;
    let fill = serde_json::json!({"add": Vec::from_iter(0..MEMBERS)}).to_string();
    let (state, _) = applied(&temp, applying(digest, &[], &[&fill]));
    let mut question = applying(digest, &[&state], &[r#"{"add":["x"],"remove":[7]}"#]);
    if let Ask::Apply { operations, .. } = &mut question.ask {
        // The actor that filled the set. A new one would renumber all entries.
        operations[0].by.actor = "n0".to_owned();
        operations[0].by.counter += 10;
        operations[0].view = WantedView::None;
    }
    let (changed, fuel) = applied(&temp, question);
    println!("{} fuel for each member", fuel / MEMBERS);
    assert!(changed != state && fuel < 400 * MEMBERS, "{fuel}");
}

#[tokio::test]
#[ignore = "long"]
async fn types_work_on_a_full_state_with_default_limits() {
    let list =
        |count: usize, item: fn(usize) -> String| Vec::from_iter((0..count).map(item)).join(",");
    let long = format!(r#"{{"offer":"{}"}}"#, "m".repeat(VALUE_BYTES_MAX - 100));
    let cases = [
        (
            "set",
            format!(r#"{{"add":[{}]}}"#, list(110_000, |n| n.to_string())),
            r#"{"add":["x"],"remove":[7]}"#,
        ),
        (
            "cart",
            format!(
                r#"{{"add":{{{}}}}}"#,
                list(72_000, |n| format!(r#""{n}":1"#))
            ),
            r#"{"add":{"7":1}}"#,
        ),
        (
            "map",
            format!(
                r#"{{"set":{{{}}}}}"#,
                list(85_000, |n| format!(r#""{n}":1"#))
            ),
            r#"{"increment":{"7":1}}"#,
        ),
        ("max-type", long.clone(), r#"{"offer":"a"}"#),
        ("min", long, r#"{"offer":"z"}"#),
        ("counter", String::new(), r#"{"increment":1}"#),
    ];
    let mut settings = settings();
    settings.guest_wall_ms = PATIENT_MS;
    let temp = TempLibrary::with(settings);
    for (name, fill, operation) in cases {
        let plugin = SHIPPED
            .iter()
            .find(|plugin| plugin.name == name)
            .expect(name);
        let digest = temp.admit(plugin.bytes.to_vec()).await;
        let (_, small_fuel) = applied(&temp, applying(digest, &[], &[operation]));
        let state = if name == "counter" {
            // Only actors make a counter grow: each has a name, the counter 1 and the total 1.
            let shares = (0..95_000).flat_map(|n| format!("\x08{n:08}\x01\x04").into_bytes());
            b"\xFFc\x01".iter().copied().chain(shares).collect()
        } else {
            applied(&temp, applying(digest, &[], &[&fill])).0
        };
        assert!(
            state.len() > VALUE_BYTES_MAX * 9 / 10,
            "{name}: {}",
            state.len()
        );
        let (_, fuel) = applied(&temp, applying(digest, &[&state, &state], &[operation]));
        println!(
            "{name}: {small_fuel} fuel on a new key, {fuel} on two siblings of {} bytes",
            state.len()
        );
    }
}

/// The small types have a stack of only 128 KiB.
#[tokio::test]
async fn a_map_takes_the_deepest_operations_that_it_allows() {
    let temp = TempLibrary::open();
    let map = SHIPPED.iter().find(|plugin| plugin.name == "map");
    let digest = temp.admit(map.expect("it is shipped").bytes.to_vec()).await;
    let arrays = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let set = |depth| format!(r#"{{"set":{{"a":{}}}}}"#, arrays(depth));
    let updates = r#"{"update":{"a":"#.repeat(31) + &set(64) + &"}}".repeat(31);
    for operation in [set(126), updates] {
        let (state, _) = applied(&temp, applying(digest, &[], &[&operation]));
        applied(&temp, applying(digest, &[&state, &state], &[&operation]));
    }
}
