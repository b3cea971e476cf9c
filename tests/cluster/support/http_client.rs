//! A client for the tests of the HTTP API.

use crate::harness::WAIT_MAX;
use bytes::Bytes;
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

/// An HTTP client of one node.
pub struct Http {
    client: reqwest::Client,
    pub url: String,
}

/// A whole response.
#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Http {
    pub fn at(url: String) -> Self {
        rejoin_security::cryptography::install_as_default();
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([]);
        let client = client.timeout(WAIT_MAX).build().expect("a client");
        Self { client, url }
    }

    pub fn request(&self, line: &str) -> RequestBuilder {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let method: Method = method.parse().expect("a method");
        self.client.request(method, format!("{}{path}", self.url))
    }

    pub async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let request = self.request(line).body(body.into());
        let request = (headers.iter()).fold(request, |one, (name, text)| one.header(*name, *text));
        let response = request.send().await.expect("a response");
        Reply {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes().await.expect("a body"),
        }
    }

    pub async fn ask(&self, line: &str) -> Reply {
        self.send(line, &[], "").await
    }

    /// The JSON of a request that succeeds.
    pub async fn ok(&self, line: &str, body: impl Into<Bytes>) -> Value {
        let reply = self.send(line, &[], body).await;
        assert!(reply.status < 300, "{line}: {reply:?}");
        reply.json()
    }
}

impl Reply {
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("text"))
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("JSON: {self:?}"))
    }

    pub fn lines(&self) -> Vec<Value> {
        let lines = serde_json::Deserializer::from_slice(&self.body).into_iter();
        lines.map(|line| line.expect("JSON")).collect()
    }

    #[track_caller]
    pub fn is_problem(&self, status: u16, reason: &str) -> Value {
        assert_eq!(self.header("content-type"), "application/problem+json");
        let problem = self.json();
        assert_eq!(
            (self.status, &problem["reason"]),
            (status, &json!(reason)),
            "{problem}"
        );
        assert_eq!(problem["status"], status);
        problem
    }
}

/// Reads server-sent events until one has this line, and returns that event.
pub async fn event_with(events: &mut Response, line: &str) -> String {
    let mut text = String::new();
    loop {
        let whole = text
            .split_inclusive("\n\n")
            .filter(|one| one.ends_with("\n\n"));
        if let Some(event) = { whole }.find(|event| event.lines().any(|one| one == line)) {
            return event.to_owned();
        }
        let chunk = events.chunk().await.expect("a chunk");
        text += str::from_utf8(&chunk.unwrap_or_else(|| panic!("it ended: {text}"))).expect("text");
    }
}
