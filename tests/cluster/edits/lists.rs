//! Reads and saves one key over HTTP, as an application without a client library does.

use crate::harness::Harness;
use crate::support::http_client::{Http, Reply};
use serde_json::{Value, json};

pub const AT_MOST_THREE: &str = r#"export const validates = "stored";
export function validate(next) {
  if (Object.keys(next ?? {}).length > 3) throw new Error("at most three items");
}"#;

/// One key of a bucket, at one node.
pub struct List {
    pub http: Http,
    path: String,
}

/// A document, and the context that came with it.
pub struct Read {
    pub value: Value,
    pub context: String,
}

impl List {
    pub fn new(harness: &Harness, node: usize, bucket: &str) -> Self {
        Self::at(harness.cluster.url(node), bucket, "k")
    }

    pub fn at(url: String, bucket: &str, key: &str) -> Self {
        Self {
            http: Http::at(url),
            path: format!("/v1/buckets/{bucket}/keys/{key}"),
        }
    }

    pub async fn send(&self, method: &str, headers: &[(&str, &str)], body: &str) -> Reply {
        let headers = [headers, &[("rejoin-timeout", "10s")]].concat();
        self.http
            .send(
                &format!("{method} {}", self.path),
                &headers,
                body.to_owned(),
            )
            .await
    }

    pub async fn try_get(&self) -> Reply {
        self.send("GET", &[], "").await
    }

    pub async fn get(&self) -> Read {
        Read::new(&self.try_get().await)
    }

    pub async fn create(&self, to: Value) -> Read {
        Read::new(
            &self
                .send("PATCH", &[], &json!({"to": to}).to_string())
                .await,
        )
    }

    pub async fn try_save(&self, from: &Read, to: Value) -> Reply {
        self.send(
            "PATCH",
            &[("rejoin-context", &from.context)],
            &json!({"from": from.value, "to": to}).to_string(),
        )
        .await
    }

    pub async fn save(&self, from: &Read, to: Value) -> Read {
        Read::new(&self.try_save(from, to).await)
    }

    /// Two writers set `milk` to 2 and to 3. Returns the second reply.
    pub async fn conflict(&self) -> Reply {
        let first = self.create(json!({"milk": 1})).await;
        self.save(&first, json!({"milk": 2, "tea": 1})).await;
        self.try_save(&first, json!({"milk": 3})).await
    }
}

impl Read {
    #[track_caller]
    pub fn new(reply: &Reply) -> Self {
        assert_eq!(reply.status, 200, "{reply:?}");
        Self::own(reply, reply.json())
    }

    /// After a reply without a document, the writer goes on from its own.
    pub fn own(reply: &Reply, value: Value) -> Self {
        Self {
            value,
            context: reply.header("rejoin-context").to_owned(),
        }
    }
}

/// Writes a file, and returns its path.
pub fn file(harness: &Harness, name: &str, text: &str) -> String {
    let path = harness.folder().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

pub async fn push(harness: &Harness, name: &str, script: &str) {
    harness
        .edit(&format!("plugin push {}", file(harness, name, script)))
        .await;
}

pub async fn printed(harness: &Harness, line: &str) -> Vec<Value> {
    harness.run(0, line).await.expect(line)
}

pub async fn warnings(harness: &Harness, line: &str) -> String {
    let output = harness.command(0, line).output().await.unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}

pub async fn assert_fails(harness: &Harness, line: &str, why: &str) {
    let error = harness.run(0, line).await.expect_err(line);
    assert!(error.contains(why), "{line}: {error}");
}
