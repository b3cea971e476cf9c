//! From upload to library: what is kept, what is left behind, what survives a restart and bit rot.
//!
//! Invariant: each test has a folder and a library of its own, and looks into the folder.

use super::plugins::{CONCATENATE, TempLibrary, Text, open, question, settings};
use rejoin_core::limits::{GUEST_HANDLES_MAX, PLUGIN_BYTES_DEFAULT};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_sandbox::library::digest_of;
use rejoin_sandbox::upload_error::UploadError;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

fn good() -> Text {
    Text::resolver(CONCATENATE)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    entries.filter(|path| path.is_file()).collect()
}

impl TempLibrary {
    fn native(&self) -> PathBuf {
        self.folder.path().join("plugins/native")
    }

    fn resolves(&self, digest: Digest) -> bool {
        let report = self.library.answer(&question(digest, &["apple", "pear"]));
        let expected = Resolution::Merged("applepear".into());
        matches!(report.answer, Answer::Resolved { resolution, .. } if resolution == expected)
    }

    async fn refusal(&self, bytes: Vec<u8>) -> UploadError {
        let refused = self.library.admit(bytes.into()).await;
        refused.map(|admitted| panic!("{admitted:?}")).unwrap_err()
    }
}

#[tokio::test]
async fn a_plugin_is_kept_under_the_digest_of_what_was_uploaded() {
    let temp = TempLibrary::open();
    let (core, component) = (good().core(), good().with("sampled", "").component());
    for bytes in [core, component] {
        let admitted = temp.library.admit(bytes.clone().into()).await.unwrap();
        assert_eq!(admitted.digest, digest_of(&bytes));
        assert_eq!(admitted.size_bytes, bytes.len());
        assert_eq!(temp.library.bytes(admitted.digest).unwrap(), bytes);
        assert!(temp.resolves(admitted.digest));
        assert!(admitted.roles.resolver && !admitted.roles.validator);
        let again = temp.library.admit(bytes.into()).await.unwrap();
        assert_eq!(again, admitted);
    }
    assert_eq!(temp.library.list().unwrap().len(), 2);
    let mode = fs::metadata(temp.native()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[tokio::test]
async fn a_plugin_says_who_it_is_and_what_is_typical() {
    let temp = TempLibrary::open();
    let bytes = good().with("sampled", "").component();
    let description = temp.library.admit(bytes.into()).await.unwrap().description;
    assert_eq!(
        (description.name.as_str(), description.version.as_str()),
        ("tester", "1.2.3")
    );
    assert!(
        description.laws.commutative && description.laws.associative && description.laws.idempotent
    );
    let sample = &description.samples[0];
    assert_eq!((&sample.key[..], sample.siblings.len()), (&b"h"[..], 1));
    assert_eq!(sample.siblings[0].bytes().unwrap()[..], b"m"[..]);
    assert_eq!(sample.siblings[0].written_at_ms, 42);
}

#[tokio::test]
async fn what_is_refused_leaves_nothing_behind() {
    let temp = TempLibrary::open();
    let loops = good().with("more", "(func $never (loop $l (br $l))) (start $never)");
    let traps = good().with("describe", "unreachable");
    let cases = [
        (b"text".to_vec(), "P003"),
        (loops.component(), "P050"),
        (traps.component(), "P050"),
        (good().with("name", "Not A Name").component(), "P051"),
        (good().with("name", "").component(), "P051"),
        (
            good().component_of_changed(
                "        deleted,\n",
                "        deleted,\n        undecided,\n",
            ),
            "P025",
        ),
        (
            good().component_of_changed("        warn,\n", "        warn,\n        fatal,\n"),
            "P025",
        ),
    ];
    for (bytes, code) in cases {
        let error = temp.refusal(bytes).await;
        assert_eq!(error.code(), code, "{error}");
    }
    assert_eq!(
        files(&temp.folder.path().join("plugins")),
        Vec::<PathBuf>::new()
    );
    assert_eq!(files(&temp.native()), Vec::<PathBuf>::new());
    assert_eq!(temp.library.list(), Ok(vec![]));
}

#[tokio::test]
async fn a_patch_of_the_contract_is_the_same_contract() {
    let temp = TempLibrary::open();
    let patched = good().component_for("plugin@1.0.7", "resolver-plugin");
    let digest = temp.admit(patched).await;
    assert!(temp.resolves(digest));
}

/// Instances that no count at the door sees, because a component multiplies them.
#[tokio::test]
async fn more_instances_than_a_call_may_have_are_the_plugins_fault() {
    let many = (0..100).map(|i| format!("(core instance $i{i} (instantiate $empty))"));
    let many: String = many.collect();
    let bytes = embedding(&format!("(component (core module $empty) {many})"));
    let error = TempLibrary::open().refusal(bytes).await;
    assert_eq!(error.code(), "P041", "{error}");
    assert!(
        !error.is_hosts_fault() && error.to_string().contains("instances"),
        "{error}"
    );
}

/// Stubs of WASI make resources for the component beside them; the host holds them, so they are counted.
#[tokio::test]
async fn resources_within_a_plugin_are_let_in_and_bounded() {
    let making = |handles: u32| {
        embedding(&format!(
            r#"(component
                (type $stub (resource (rep i32)))
                (core func $make (canon resource.new $stub))
                (core module $maker
                  (import "stub" "make" (func $make (param i32) (result i32)))
                  (func $start (local $i i32)
                    (loop $more
                      (drop (call $make (i32.const 0)))
                      (br_if $more (i32.lt_u
                        (local.tee $i (i32.add (local.get $i) (i32.const 1)))
                        (i32.const {handles})))))
                  (start $start))
                (core instance (instantiate $maker (with "stub" (instance (export "make" (func $make)))))))"#
        ))
    };
    let temp = TempLibrary::open();
    let digest = temp.admit(making(GUEST_HANDLES_MAX as u32)).await;
    assert!(temp.resolves(digest));
    let error = temp.refusal(making(GUEST_HANDLES_MAX as u32 + 1)).await;
    assert_eq!(error.code(), "P050", "{error}");
    assert!(
        !error.is_hosts_fault() && error.to_string().contains("handle"),
        "{error}"
    );
}

/// A good component with one more within it, which is instantiated without arguments.
fn embedding(text: &str) -> Vec<u8> {
    let extra = wat::parse_str(text).unwrap();
    let good = good().component();
    let (header, rest) = good.split_at(8);
    // Section 4 of a component is a component within it; instantiating it needs one more section.
    let mut size = extra.len();
    let mut bytes = [header, rest, &[4]].concat();
    while size >= 0x80 {
        bytes.push(size as u8 & 0x7f | 0x80);
        size >>= 7;
    }
    bytes.push(size as u8);
    bytes.extend(extra);
    // A section of instances: one, of the last component, without arguments.
    let components = 1 + inner_components(&good);
    bytes.extend([5, 4, 1, 0, components - 1, 0]);
    bytes
}

/// Components directly within a component.
fn inner_components(component: &[u8]) -> u8 {
    use wasmparser::{Parser, Payload};
    let (mut depth, mut count) = (0, 0);
    for payload in Parser::new(0).parse_all(component) {
        match payload.unwrap() {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ComponentSection { .. } if depth == 1 => count += 1,
            _ => {}
        }
    }
    count
}

#[tokio::test]
async fn a_restart_needs_no_compiler_as_long_as_the_native_code_is_sound() {
    let temp = TempLibrary::open();
    let digest = temp.admit(good().component()).await;
    let TempLibrary { folder, library } = temp;
    drop(library);
    let mut without_compiler = settings();
    without_compiler.compiler = "/no/such/program".into();
    let library = open(folder.path(), without_compiler);
    let temp = TempLibrary { folder, library };
    assert!(temp.resolves(digest));
    assert_eq!(
        temp.library.admitted(digest).unwrap().description.name,
        "tester"
    );
}

#[tokio::test]
async fn native_code_that_was_touched_is_compiled_again() {
    let mut temp = TempLibrary::open();
    let digest = temp.admit(good().component()).await;
    for damage in [
        |bytes: &mut Vec<u8>| bytes.truncate(50),
        |bytes: &mut Vec<u8>| bytes[5_000] ^= 1,
    ] {
        let path = files(&temp.native()).pop().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        damage(&mut bytes);
        fs::write(&path, bytes).unwrap();
        temp = temp.reopen();
        assert!(!temp.resolves(digest), "damaged code was run");
        temp.library.prepare(digest).await.unwrap();
        assert!(temp.resolves(digest));
        assert_eq!(files(&temp.native()).len(), 1);
    }
}

#[tokio::test]
async fn an_upload_that_rotted_on_disk_works_on_is_given_to_nobody_and_welcome_again() {
    let temp = TempLibrary::open();
    let digest = temp.admit(good().component()).await;
    let whole = temp.library.bytes(digest).unwrap();
    let path = temp.folder.path().join(format!("plugins/{digest}.wasm"));
    fs::write(&path, b"rot").unwrap();
    assert_eq!(
        temp.library.bytes(digest),
        Err(UploadError::Missing { digest })
    );
    assert!(!temp.library.contains(digest));
    assert!(temp.resolves(digest), "it needs no file to work");
    let temp = temp.reopen();
    assert!(temp.resolves(digest), "its native code is sound");
    temp.library.bytes(digest).unwrap_err();
    assert_eq!(temp.admit(good().component()).await, digest);
    assert!(temp.resolves(digest) && temp.library.damaged().borrow().is_empty());
    assert_eq!(temp.library.bytes(digest).unwrap(), whole);
}

#[tokio::test]
async fn a_removed_plugin_is_gone() {
    let temp = TempLibrary::open();
    let digest = temp.admit(good().component()).await;
    temp.library.remove(digest).unwrap();
    assert!(!temp.library.contains(digest) && !temp.resolves(digest));
    assert_eq!(files(&temp.native()), Vec::<PathBuf>::new());
    temp.library.remove(digest).unwrap();
}

#[tokio::test]
async fn half_written_files_and_orphans_are_swept_at_open() {
    let temp = TempLibrary::open();
    let leftover = temp.native().join("half.tmp");
    fs::write(&leftover, b"half").unwrap();
    let temp = temp.reopen();
    assert!(!leftover.exists());
    let orphan = temp
        .native()
        .join(format!("{}.0.native", digest_of(b"gone")));
    fs::write(&orphan, b"code").unwrap();
    let temp = temp.reopen();
    assert!(!orphan.exists());
    assert_eq!(temp.library.list(), Ok(vec![]));
}

/// The plugins that are committed with their sources must be welcome on a plain node.
#[tokio::test]
#[ignore = "long"]
async fn committed_plugins_are_admitted() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/bin");
    let mut plain = settings();
    plain.structure.plugin_bytes = PLUGIN_BYTES_DEFAULT;
    let temp = TempLibrary::with(plain);
    let entries = fs::read_dir(folder).expect("the committed plugins");
    let mut admitted = 0;
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path
            .extension()
            .is_some_and(|extension| extension == "wasm")
        {
            let outcome = temp.library.admit(fs::read(&path).unwrap().into()).await;
            assert!(
                outcome.is_ok(),
                "{}: {}",
                path.display(),
                outcome.unwrap_err()
            );
            admitted += 1;
        }
    }
    assert!(admitted > 0, "no plugin in plugins/bin");
}
