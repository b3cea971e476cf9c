//! Native code that is compiled once: the engine that all scripts share, and the cache that processes share.

use super::plugins::{PICK_FIRST, TempLibrary, Text, compiler, open, question, settings};
use super::scripts::{TAGS, pack, script_settings};
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::Question;
use rejoin_sandbox::library::LibrarySettings;
use rejoin_sandbox::local::LocalResolver;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// A compiler that appends a line to the file `runs` beside it.
fn counting_compiler(folder: &Path) -> PathBuf {
    let program = folder.join("compiler");
    let script = format!(
        "#!/bin/sh\necho >>{:?}\nexec {:?} \"$@\"\n",
        folder.join("runs"),
        compiler(),
    );
    // A file that this process has open for writing while another thread forks cannot be run.
    fs::write(folder.join("text"), script).unwrap();
    let mut copy = std::process::Command::new("cp");
    let copied = copy.arg(folder.join("text")).arg(&program).status();
    assert!(copied.unwrap().success());
    fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).unwrap();
    program
}

fn compilations(folder: &Path) -> usize {
    fs::read_to_string(folder.join("runs")).map_or(0, |runs| runs.lines().count())
}

fn tags_question(digest: Digest, tags: usize) -> Question {
    let value = |side: &str| {
        let tags = Vec::from_iter((0..tags).map(|number| format!("{side}{number}")));
        serde_json::json!({ "tags": tags }).to_string()
    };
    let mut question = question(digest, &[&value("a"), &value("b")]);
    question.binding.limits.wall_ms = GUEST_WALL_MS_MAX;
    question
}

fn is_merged(answer: &Answer) -> bool {
    matches!(
        answer,
        Answer::Resolved {
            resolution: Resolution::Merged(_),
            ..
        }
    )
}

/// A client compiles the whole plugin, as earlier releases do.
#[tokio::test]
async fn script_on_the_shared_engine_gives_the_bytes_and_fuel_of_the_whole_plugin() {
    let packed = pack(TAGS).unwrap();
    let temp = TempLibrary::with(script_settings());
    let admitted = temp.library.admit(packed.clone()).await.unwrap();
    let properties = Properties {
        policy: Policy::Resolver(Binding::new(admitted.digest)),
        ..Properties::default()
    };
    let whole = LocalResolver::new(&packed, &properties).unwrap();
    // The largest makes the memory grow.
    let mut memories = Vec::new();
    for tags in [0, 3, 1_000] {
        let question = tags_question(admitted.digest, tags);
        let shared = temp.library.answer(&question);
        assert!(is_merged(&shared.answer), "{:?}", shared.answer);
        assert_eq!(shared.answer, whole.answer(&question));
        memories.push(shared.memory_bytes);
    }
    assert!(memories[2] > memories[0], "{memories:?}");
    assert!(
        admitted.native_bytes < packed.len(),
        "the engine is not part of its {} bytes of native code",
        admitted.native_bytes
    );
}

#[tokio::test]
async fn script_needs_no_compiler_after_a_restart_unless_the_engine_is_damaged() {
    let temp = TempLibrary::with(script_settings());
    let digest = temp.admit(pack(TAGS).unwrap().into()).await;
    let TempLibrary { folder, library } = temp;
    drop(library);
    let question = tags_question(digest, 2);
    let without_compiler = || {
        let settings = LibrarySettings {
            compiler: "/nowhere".into(),
            ..settings()
        };
        open(folder.path(), settings).answer(&question).answer
    };
    assert!(is_merged(&without_compiler()));

    let engine = folder.path().join("plugins/native/script-engine.native");
    let mut bytes = fs::read(&engine).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&engine, bytes).unwrap();
    assert!(matches!(without_compiler(), Answer::Failed(_)));
    let library = open(folder.path(), script_settings());
    library.prepare(digest).await.expect("it is compiled again");
    assert!(is_merged(&library.answer(&question).answer));
    drop(library);
    assert!(is_merged(&without_compiler()));
}

#[tokio::test]
async fn libraries_with_one_cache_compile_a_plugin_once_even_at_the_same_time() {
    let folder = tempfile::tempdir().unwrap();
    let cache = folder.path().join("cache");
    let sharing = LibrarySettings {
        compiler: counting_compiler(folder.path()),
        native_cache: Some(cache.clone()),
        ..settings()
    };
    let plugin = Text::resolver(PICK_FIRST).component();
    let admit = async || {
        let temp = TempLibrary::with(sharing.clone());
        temp.admit(plugin.clone()).await
    };
    tokio::join!(admit(), admit(), admit());
    assert_eq!(compilations(folder.path()), 1);

    for entry in fs::read_dir(&cache).unwrap() {
        fs::write(entry.unwrap().path(), "rot").unwrap();
    }
    admit().await;
    admit().await;
    assert_eq!(compilations(folder.path()), 2);
}
