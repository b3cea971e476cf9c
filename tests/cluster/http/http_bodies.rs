//! Requests as editors save them and as slow or careless clients send them: nothing is misread, ignored or awaited for long.

use crate::harness::Harness;
use crate::support::http_client::Http;
use crate::support::raw_http::RawHttp;
use crate::support::shared;
use serde_json::json;
use tokio::net::TcpStream;

const BATCH: &str = "POST /v1/buckets/notes/batch/put";

async fn notes(harness: &Harness) -> Http {
    let http = Http::at(harness.cluster.url(0));
    http.ok("PUT /v1/buckets/notes", r#"{"value_bytes_max": 1000}"#)
        .await;
    harness.all_agree().await;
    http
}

#[tokio::test]
async fn json_is_read_as_windows_saves_it() {
    let harness = shared::cluster().await;
    let http = Http::at(harness.cluster.url(0));
    let utf8: fn(&str) -> Vec<u8> = |text| format!("\u{feff}\r\n{text}\r\n\r\n").into_bytes();
    let utf16: fn(&str) -> Vec<u8> = |text| {
        let marked = format!("\u{feff}{text}\r\n");
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    for (bucket, saved) in [("utf8", utf8), ("utf16", utf16)] {
        let path = format!("/v1/buckets/{bucket}");
        http.ok(
            &format!("PUT {path}"),
            saved("{\r\n\"ttl_ms\": 600000\r\n}"),
        )
        .await;
        harness.all_agree().await;
        let asked = saved(&json!({ "bucket": bucket }).to_string());
        let described = http.ok("POST /v1/rpc/Buckets/Describe", asked).await;
        assert_eq!(described["bucket"]["properties"]["ttl_ms"], "600000");
        let lines =
            saved("{\"key\": \"a\", \"value\": \"é\"}\r\n\r\n{\"key\": \"b\", \"value\": \"\"}");
        let replies = http
            .send(&format!("POST {path}/batch/put"), &[], lines)
            .await
            .lines();
        assert_eq!(
            replies
                .iter()
                .filter(|reply| reply["siblings"] == 1)
                .count(),
            2,
            "{replies:?}"
        );
        assert_eq!(http.ask(&format!("GET {path}/keys/a")).await.body, "é");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_batch_names_the_true_line_and_has_no_success_status_without_a_success() {
    let harness = shared::cluster().await;
    let http = notes(&harness).await;
    let good = r#"{"key": "k", "value": "v"}"#;
    let refused = r#"{"key": "", "value": "v"}"#;
    for bad in ["{\"key\": ", r#"{"kye": "k"}"#, r#"{"key": "k"}"#] {
        let body = format!("{refused}\n\n{good}\n\n{refused}\r\n\n{bad}\n{good}");
        let reply = http.send(BATCH, &[], body).await;
        assert_eq!(reply.status, 200);
        let lines = reply.lines();
        let detail = lines[3]["error"]["detail"].as_str().expect("the last line");
        assert!(
            detail.starts_with("line 7") && !detail.contains("line 1"),
            "{detail}"
        );
        let second_refusal = lines.iter().find(|line| line["index"] == 2);
        assert_eq!(second_refusal.expect("a reply")["line"], 5);
    }
    let many = format!("{good}\n").repeat(300);
    let nowhere = http
        .send("POST /v1/buckets/none/batch/put", &[], many)
        .await;
    assert_eq!((nowhere.status, nowhere.lines().len()), (404, 300));
    let as_lines = [("content-type", "application/x-ndjson")];
    let for_programs = http.send(BATCH, &as_lines, refused).await;
    assert_eq!(for_programs.status, 207);
    assert_eq!(for_programs.json()["error"]["reason"], "BAD_NAME");
    let empty = http.ask(BATCH).await;
    assert_eq!(empty.header("rejoin-warning"), "the batch has no requests");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_stalled_body_is_not_stored_and_an_oversized_one_is_not_invited() {
    let harness = shared::cluster().await;
    let http = notes(&harness).await;
    let put = "PUT /v1/buckets/notes/keys/k";
    let stalled = "Rejoin-Timeout: 200ms\r\nContent-Length: 10\r\n\r\nhalf";
    let announced =
        |length: usize| format!("Expect: 100-continue\r\nContent-Length: {length}\r\n\r\n");
    for (line, rest, status) in [
        (put, stalled.to_owned(), 504),
        ("PATCH /v1/buckets/notes/keys/k", stalled.to_owned(), 504),
        ("PUT /v1/buckets/new", stalled.to_owned(), 504),
        ("POST /v1/rpc/Kv/Put", stalled.to_owned(), 504),
        (put, announced(1024 * 1024 + 1), 413),
        (put, announced(1001), 400),
        ("PUT /v1/buckets/new", announced(1_000_000), 413),
        ("POST /v1/plugins", announced(1_000_000_000), 400),
    ] {
        let mut raw = RawHttp::connect(&harness, 0).await;
        raw.write(&format!("{line} HTTP/1.1\r\nHost: localhost\r\n{rest}"))
            .await;
        let response = raw.receive().await;
        assert_eq!(response.status, status, "{line} {rest}: {response:?}");
        assert!(
            response.body.contains(r#""outcome":"not-stored""#),
            "{response:?}"
        );
    }
    assert_eq!(http.ask("GET /v1/buckets/notes/keys/k").await.status, 404);

    let mut raw = RawHttp::connect(&harness, 0).await;
    raw.write(&format!(
        "{put} HTTP/1.1\r\nHost: localhost\r\nRejoin-Timeout: 40s\r\n{}",
        announced(2)
    ))
    .await;
    assert_eq!(raw.receive().await.status, 100);
    raw.write("ok").await;
    assert_eq!(raw.receive().await.status, 200);
    harness.end().await;
}

#[tokio::test]
async fn what_an_operation_does_not_use_is_refused() {
    let harness = shared::cluster().await;
    let http = notes(&harness).await;
    let put = "PUT /v1/buckets/notes/keys/k";
    let delete = "DELETE /v1/buckets/notes/keys/k";
    http.ok(put, "kept").await;
    let line = r#"{"key": "k", "value": "v"}"#;
    let id = ("idempotency-key", "1");
    let with_ttl = format!("{BATCH}?ttl=1s");
    for (line, headers, body, reason, advice) in [
        (BATCH, &[id][..], line, "BAD_HEADER", "`request_id`"),
        (
            BATCH,
            &[("if-none-match", "*")],
            line,
            "BAD_HEADER",
            "lines",
        ),
        (&with_ttl, &[], line, "BAD_QUERY", "`ttl`"),
        (
            "POST /v1/rpc/Buckets/List?w=3",
            &[],
            "{}",
            "BAD_QUERY",
            "body",
        ),
        (
            "POST /v1/rpc/Kv/Put",
            &[id],
            "{}",
            "BAD_HEADER",
            "`request_id`",
        ),
        (
            put,
            &[("rejoin-ttl", "1s")],
            "v",
            "BAD_HEADER",
            "`rejoin-ttl`",
        ),
        (
            put,
            &[("content-md5", "AAAA")],
            "v",
            "BAD_HEADER",
            "no effect",
        ),
        (
            put,
            &[id, ("idempotency-key", "2")],
            "v",
            "BAD_HEADER",
            "once",
        ),
        (delete, &[id], "", "BAD_HEADER", "context"),
        (
            "GET /v1/status",
            &[("if-match", "*")],
            "",
            "BAD_HEADER",
            "`if-match`",
        ),
    ] {
        let problem = http.send(line, headers, body).await.is_problem(400, reason);
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.contains(advice), "{line}: {detail}");
    }
    http.send(delete, &[], r#"{"context": "AAAA"}"#)
        .await
        .is_problem(415, "UNSUPPORTED_BODY");
    let harmless = [id, ("rejoin-timeout", "9s")];
    let got = http
        .send("GET /v1/buckets/notes/keys/k?r=3", &harmless, "")
        .await;
    assert_eq!((got.status, &got.body[..]), (200, &b"kept"[..]));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn loopback_names_are_answered_in_any_case_and_domains_are_not() {
    let harness = shared::cluster().await;
    let api = Http::at(harness.cluster.url(0));
    let metrics = Http::at(format!(
        "http://{}",
        harness.cluster.metrics(0).expect("a listener")
    ));
    for (host, status) in [
        ("LOCALHOST:1", 200),
        ("app.localhost", 200),
        ("localhost.example", 403),
    ] {
        let headers = [("host", host)];
        assert_eq!(
            api.send("GET /v1/status", &headers, "").await.status,
            status,
            "{host}"
        );
        assert_eq!(
            metrics.send("GET /metrics", &headers, "").await.status,
            status,
            "{host}"
        );
        assert_eq!(metrics.send("GET /livez", &headers, "").await.status, 200);
    }
    for (site, status) in [
        ("same-origin", 200),
        ("same-site", 403),
        ("cross-site", 403),
    ] {
        let proxied = [
            ("origin", "https://proxy.example"),
            ("sec-fetch-site", site),
        ];
        assert_eq!(
            api.send("GET /v1/status", &proxied, "").await.status,
            status,
            "{site}"
        );
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn array_in_place_of_an_object_is_refused() {
    let harness = shared::cluster().await;
    let http = notes(&harness).await;
    let line = r#"["k", null, null, null, null, false, null, null]"#;
    http.send("POST /v1/buckets/notes/batch/get", &[], line)
        .await
        .is_problem(400, "BAD_JSON");
    let problem = http.send("POST /v1/buckets/notes/changes", &[], "[]").await;
    let problem = problem.is_problem(400, "BAD_JSON").to_string();
    assert!(problem.contains("expected named fields"), "{problem}");
    harness.end().await;
}

/// Node's `fetch` gives up on a request with NO_ERROR.
#[tokio::test]
async fn upload_that_is_abandoned_over_http_2_is_not_stored() {
    let harness = shared::cluster().await;
    let http = notes(&harness).await;
    let url = harness.cluster.url(0);
    let stream = TcpStream::connect(url.trim_start_matches("http://")).await;
    let (requests, connection) = h2::client::handshake(stream.unwrap()).await.unwrap();
    let connection = tokio::spawn(connection);
    let put = async |key: &str, length: Option<&str>, is_whole| {
        let mut request = http::Request::put(format!("{url}/v1/buckets/notes/keys/{key}"));
        if let Some(length) = length {
            request = request.header("content-length", length);
        }
        let mut requests = requests.clone().ready().await.unwrap();
        let (response, mut body) = requests
            .send_request(request.body(()).unwrap(), false)
            .unwrap();
        body.send_data("milk".into(), is_whole).unwrap();
        (response, body)
    };
    // The node has what was sent before a request that it has answered.
    let whole = async || {
        let (response, _) = put("whole", None, true).await;
        assert!(response.await.unwrap().status().is_success());
    };
    for reason in [h2::Reason::NO_ERROR, h2::Reason::CANCEL] {
        for length in [None, Some("12")] {
            let (_response, mut body) = put("cut", length, false).await;
            whole().await;
            body.send_reset(reason);
            whole().await;
        }
    }
    assert_eq!(http.ask("GET /v1/buckets/notes/keys/cut").await.status, 404);
    connection.abort();
    harness.end().await;
}
