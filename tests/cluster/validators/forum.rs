//! One key that a validator guards, on a node with several callers.

use crate::harness::rejoin_binary;
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::http_client::{Http, Reply};
use bytes::Bytes;

pub const WALL: &str = "--validator-limit wall=2s";

/// A node on which the admin plays Anna, and the writer Bert.
pub struct Forum(SecuredNode);

impl Forum {
    /// The script is called `posts`, and its bucket `mine`.
    pub async fn open(script: &str, bucket: &str) -> Self {
        let forum = Self(SecuredNode::open(&[]).await);
        forum.push("posts.js", script).await;
        forum
            .run(&format!(
                "bucket create mine --n 1 --validator posts {WALL} {bucket}"
            ))
            .await
            .unwrap();
        forum
    }

    pub async fn push(&self, name: &str, script: &str) {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        std::fs::write(&file, script).unwrap();
        self.run(&format!("plugin push {}", file.display()))
            .await
            .unwrap();
    }

    /// Runs a command as the admin, and returns all that it prints.
    pub async fn run(&self, line: &str) -> Result<String, String> {
        let mut command = tokio::process::Command::new(rejoin_binary());
        command
            .args(line.split_whitespace())
            .args(["--server", &self.0.url()])
            .env("REJOIN_TOKEN", self.0.token(Kind::Admin));
        let output = command.output().await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    pub async fn send(
        &self,
        kind: Kind,
        method: &str,
        query: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let token = self.0.header(kind).unwrap();
        let headers = [
            headers,
            &[("authorization", &token), ("rejoin-timeout", "10s")],
        ]
        .concat();
        Http::at(self.0.url())
            .send(
                &format!("{method} /v1/buckets/mine/keys/k?{query}"),
                &headers,
                body,
            )
            .await
    }

    pub async fn get(&self, query: &str) -> Reply {
        self.send(Kind::Reader, "GET", query, &[], "").await
    }

    pub async fn replace(&self, kind: Kind, query: &str, value: impl Into<Bytes>) -> Reply {
        let read = self.get("").await;
        self.send(
            kind,
            "PUT",
            query,
            &[("rejoin-context", read.header("rejoin-context"))],
            value,
        )
        .await
    }
}

#[track_caller]
pub fn assert_refused(reply: &Reply, why: &str) {
    assert!(
        reply.status >= 400 && String::from_utf8_lossy(&reply.body).contains(why),
        "{reply:?}"
    );
}
