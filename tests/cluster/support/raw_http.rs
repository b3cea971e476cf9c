//! HTTP/1.1 over a plain socket, for tests that decide when each request is sent and read.

use crate::harness::{Harness, WAIT_MAX};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// One connection to a node's client listener.
pub struct RawHttp(BufReader<TcpStream>);

/// A response. A chunked body is not read.
#[derive(Debug)]
pub struct RawResponse {
    pub status: u16,
    head: String,
    pub body: String,
}

impl RawHttp {
    pub async fn connect(harness: &Harness, node: usize) -> Self {
        let url = harness.cluster.url(node);
        let stream = TcpStream::connect(url.trim_start_matches("http://")).await;
        Self(BufReader::new(stream.expect("the node listens")))
    }

    /// Sends a request such as `GET /path`. Each of the headers ends with its line break.
    pub async fn send(&mut self, line: &str, headers: &str, body: &str) {
        let length = body.len();
        let request = format!(
            "{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        );
        self.write(&request).await;
    }

    /// Sends any part of a request.
    pub async fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.expect("sent");
    }

    pub async fn receive(&mut self) -> RawResponse {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = tokio::time::timeout(WAIT_MAX, self.0.read_line(&mut head)).await;
            assert!(read.expect("in time").expect("a line") > 0, "{head}");
        }
        let status = head.split(' ').nth(1).expect("a status");
        let mut response = RawResponse {
            status: status.parse().expect("a number"),
            head,
            body: String::new(),
        };
        let length = response.header("content-length").parse().unwrap_or(0);
        let mut body = (&mut self.0).take(length);
        body.read_to_string(&mut response.body).await.expect("text");
        response
    }

    pub async fn call(&mut self, line: &str, headers: &str, body: &str) -> RawResponse {
        self.send(line, headers, body).await;
        self.receive().await
    }
}

impl RawResponse {
    /// The value of a header, or nothing.
    pub fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let found = headers.find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value)
    }
}
