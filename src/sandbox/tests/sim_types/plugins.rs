//! The real plugins, and the bucket that a combination binds one to.

use crate::checker::combination::{Combination, Feature, Plugin, Quorums};
use crate::checker::guarded::SCRIPT;
use crate::checker::saves::setting::ListRule;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Binding, BucketKind, DataType, Policy, Properties};
use rejoin_core::collection::Separator;
use rejoin_core::limits::{GUEST_WALL_MS_MAX, PLUGIN_BYTES_MAX};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_edits::Layout;
use rejoin_sandbox::library::{Library, LibrarySettings, digest_of};
use rejoin_sandbox::local::LocalResolver;
use rejoin_sandbox::script::{FIRST_VERSION, Script};
use std::path::Path;
use std::sync::{Arc, LazyLock, OnceLock};
use xxhash_rust::xxh3::xxh3_64;

pub static GUARDS: LazyLock<Packed> = LazyLock::new(|| Packed::new("guards.js", SCRIPT));

pub struct Compiled {
    resolver: LocalResolver,
    pub binding: Binding,
}

/// A script of the checker, packed and compiled as on a node.
pub struct Packed {
    library: Arc<Library>,
    pub binding: Binding,
}

pub fn shipped(plugin: Plugin) -> Arc<Compiled> {
    static COMPILED: [OnceLock<Arc<Compiled>>; Plugin::ALL.len()] = [const { OnceLock::new() }; _];
    let read = || Compiled::read(&format!("plugins/bin/{}.wasm", plugin.name()));
    Arc::clone(COMPILED[plugin as usize].get_or_init(read))
}

pub fn list_script(rule: ListRule) -> &'static Packed {
    static PACKED: [OnceLock<Packed>; ListRule::ALL.len()] = [const { OnceLock::new() }; _];
    let (name, source) = rule.script();
    PACKED[rule as usize].get_or_init(|| Packed::new(name, source))
}

impl Compiled {
    /// The path starts at the repository's root.
    pub fn read(path: &str) -> Arc<Self> {
        let bytes = std::fs::read(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../..")
                .join(path),
        )
        .expect(path);
        let mut binding = Binding::new(digest_of(&bytes));
        binding.limits.wall_ms = GUEST_WALL_MS_MAX; // A busy machine must not change a run.
        let bucket = Properties {
            policy: Policy::Resolver(binding.clone()),
            ..Properties::default()
        };
        Arc::new(Self {
            resolver: LocalResolver::new(&bytes, &bucket).expect("a plugin"),
            binding,
        })
    }

    /// The validator refuses one state in eight.
    pub fn answer(&self, question: &Question) -> Answer {
        let Ask::Validate(version) = &question.ask else {
            return self.resolver.answer(question);
        };
        let judgement = if version
            .bytes()
            .is_some_and(|state| xxh3_64(state).is_multiple_of(8))
        {
            Judgement::Refused {
                code: "unlucky".to_owned(),
                message: String::new(),
            }
        } else {
            Judgement::Accepted
        };
        Answer::Judged { judgement, fuel: 1 }
    }

    pub fn bucket(&self, combination: &Combination, replicas_per_zone: u8) -> Properties {
        let data_type = DataType {
            name: combination.plugin.name().to_owned(),
            is_exact: combination.has(Feature::Exact),
        };
        let mut bucket = Properties {
            policy: Policy::Resolver(self.binding.clone()),
            merge_on_put: true,
            has_built_in_resolver: true,
            kind: if combination.is_typed() {
                BucketKind::Typed(data_type)
            } else {
                BucketKind::Values
            },
            ttl_ms: combination.bucket_ttl_ms(),
            feed: combination.has(Feature::Feed).then_some(FeedLimits {
                age_ms: 10_000,
                bytes: 1 << 20,
            }),
            keeps_expiry: combination.has(Feature::KeepExpiry),
            validator: combination
                .has(Feature::Validator)
                .then(|| Binding::new(Digest([1; 32]))),
            collection_separator: Separator::new("/")
                .ok()
                .filter(|_| combination.has(Feature::Collections)),
            ..Properties::default()
        };
        match combination.quorums {
            Quorums::One => (bucket.r, bucket.w) = (1, 1),
            Quorums::Strict => (bucket.pr, bucket.pw) = (2, 2),
            Quorums::OwnZone => bucket.zoning.quorum = QuorumScope::Local,
            Quorums::Sloppy | Quorums::AllZones => {}
        }
        if matches!(combination.quorums, Quorums::AllZones | Quorums::OwnZone) {
            bucket.zoning.is_per_zone = true;
            [bucket.n, bucket.r, bucket.w] = [replicas_per_zone; 3];
        }
        bucket
    }
}

impl Packed {
    pub fn new(name: &str, source: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let library = Arc::new(Library::open(folder.path(), settings()).expect("a library"));
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let packer = runtime.block_on(library.packer()).expect("the engine");
        let script = Script::new(name, source.as_bytes()).expect("a script");
        let bytes = script.pack(&packer, FIRST_VERSION).expect(name);
        let mut binding = Binding::new(digest_of(&bytes));
        binding.limits.wall_ms = GUEST_WALL_MS_MAX;
        runtime.block_on(library.admit(bytes)).expect("a plugin");
        Self { library, binding }
    }

    pub fn layout(&self) -> Layout {
        let admitted = self
            .library
            .admitted(self.binding.digest)
            .expect("a plugin");
        let layout = admitted.description.layout.clone();
        layout.expect("the extra `fields`").expect("a layout")
    }

    /// The only failure that a run may cause is a result beyond the binding's limit.
    pub fn answer(&self, question: &Question) -> Answer {
        let answer = self.library.answer(question).answer;
        assert!(
            !matches!(&answer, Answer::Failed(failure) if !failure.is_too_large()),
            "{question:?} gives {answer:?}"
        );
        answer
    }
}

fn settings() -> LibrarySettings {
    let test = std::env::current_exe().expect("a path");
    // Cargo does not tell the tests of another package where the binary is. It lies in a folder above this test.
    let mut places = test.ancestors().map(|folder| folder.join("rejoin"));
    let compiler = std::env::var_os("REJOIN_BINARY")
        .map(Into::into)
        .or_else(|| places.find(|place| place.is_file()))
        .and_then(|path| path.canonicalize().ok())
        .expect("the binary compiles scripts: run `cargo build`, or set REJOIN_BINARY");
    let mut settings = LibrarySettings::new(compiler, 1, PLUGIN_BYTES_MAX);
    settings.native_cache = rejoin_system::files::native_cache();
    settings
}
