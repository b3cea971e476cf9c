//! A newcomer's way, by the command line alone: new, build, push, a conflict, the merged read; in three languages.
//!
//! What needs a toolchain is committed or translated here; the way with the tools themselves is `.ci/run languages`.

use crate::harness::{Harness, WAIT_MAX, rejoin_binary};
use serde_json::{Value, json};
use std::path::Path;
use tokio::process::Command;
use tokio::time::timeout;

/// `rejoin` in a folder, against one node.
struct Author<'a> {
    folder: &'a Path,
    url: String,
}

impl Author<'_> {
    /// The JSON lines of a command that succeeds.
    async fn lines(&self, arguments: &[&str]) -> Vec<Value> {
        let mut rejoin = Command::new(rejoin_binary());
        rejoin
            .args(arguments)
            .args(["--json", "--timeout", "8s", "--server", &self.url])
            .current_dir(self.folder)
            .kill_on_drop(true);
        let output = timeout(WAIT_MAX, rejoin.output()).await;
        let output = output.expect("it ends").expect("it starts");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        let text = String::from_utf8_lossy(&output.stdout);
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        text.lines().map(parse).collect()
    }

    async fn line(&self, arguments: &[&str]) -> Value {
        self.lines(arguments).await.remove(0)
    }

    /// A project in WebAssembly text, built by copying what `wasm-tools parse` would make of it.
    async fn build_from_text(&self) {
        self.line(&["plugin", "new", "wat", "--lang", "wat"]).await;
        let project = self.folder.join("wat");
        let module = wat::parse_file(project.join("resolver.wat")).expect("well formed");
        std::fs::write(project.join("translated.wasm"), module).expect("a writable folder");
        let manifest = project.join("rejoin-plugin.toml");
        let own = "[build]\ncommand = [\"cp\", \"translated.wasm\", \"build/copied.wasm\"]\noutput = \"build/copied.wasm\"\n";
        let there = std::fs::read_to_string(&manifest).expect("it is there");
        std::fs::write(manifest, there + own).expect("a writable folder");
        self.line(&["plugin", "build", "wat", "--out", "wat.wasm"])
            .await;
    }

    /// What the template's compiler left, built again as a file.
    async fn build_from_committed(&self, lang: &str) {
        let committed = concat!(env!("CARGO_MANIFEST_DIR"), "/plugins/templates/bin");
        let component = format!("{committed}/{lang}.wasm");
        let out = format!("{lang}.wasm");
        self.line(&["plugin", "build", &component, "--out", &out])
            .await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_newcomers_plugin_merges_a_conflict_in_each_of_three_languages() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let folder = folder.path();
    for lang in ["wat", "assemblyscript", "c"] {
        // One plugin in three languages is one name and version, which a cluster takes once.
        let harness = Harness::of(3).await;
        let url = harness.cluster.url(1);
        let author = Author { folder, url };
        match lang {
            "wat" => author.build_from_text().await,
            _ => author.build_from_committed(lang).await,
        }
        let file = format!("{lang}.wasm");
        let pushed = author.line(&["plugin", "push", &file]).await;
        assert_eq!(pushed["nodes_ready"], 3, "{lang}");
        let digest = pushed["digest"].as_str().expect("a digest").to_owned();
        let create = ["bucket", "create", lang, "--resolver", &digest];
        // A busy machine may hold a resolver up for longer than it has by default.
        let options = ["--edits", "--resolver-limit", "wall=2s"];
        author.line(&[&create[..], &options].concat()).await;
        harness.all_agree().await;
        let stock = |qty: u32, minimum: u32| json!({"items": [{"id": "tea", "qty": qty}], "minimum": minimum});
        let first = stock(10, 1).to_string();
        author.line(&["put", lang, "shop", &first]).await;
        let get = ["get", lang, "shop", "--r", "3"];
        let read = author.line(&get).await.to_string();
        std::fs::write(folder.join("read.json"), read).expect("a writable folder");
        for to in [stock(8, 12), stock(7, 5)] {
            let to = to.to_string();
            author
                .line(&["put", lang, "shop", &to, "--from", "read.json"])
                .await;
        }
        let seen = author.line(&get).await;
        let merged = seen["values"][0]["value"].as_str().expect("text");
        assert_eq!(
            serde_json::from_str::<Value>(merged).expect("JSON"),
            json!({"items": [{"id": "tea", "qty": 5}], "minimum": 12, "total": 5}),
            "{lang}: {seen}"
        );
        harness.end().await;
    }
}
