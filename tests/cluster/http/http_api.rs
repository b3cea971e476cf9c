//! The HTTP API on real nodes: the same keys, rules and limits as gRPC, and what browsers need and must not get.

use crate::harness::{Harness, getting, plugin_bytes, putting, texts, until};
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::http_client::{Http, event_with};
use crate::support::shared;
use bytes::Bytes;
use prost::Message as _;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// One node with the bucket `notes`.
async fn one_node(settings: &[(&'static str, &str)]) -> (Harness, Http) {
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, settings).await;
    let http = Http::at(harness.cluster.url(0));
    http.ok("PUT /v1/buckets/notes", r#"{"n": 1}"#).await;
    (harness, http)
}

/// The values of the key `k` in that bucket.
async fn by_grpc(harness: &Harness) -> Vec<String> {
    let got = harness.node(0).await.try_get(getting("notes", "k")).await;
    texts(&got.expect("a get"))
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_resolver_uploaded_by_http_merges_a_conflict_made_by_http() {
    let harness = shared::cluster().await;
    let [one, two, three] = [0, 1, 2].map(|place| Http::at(harness.cluster.url(place)));
    let pushed = one
        .ok("POST /v1/plugins", plugin_bytes("shopping-cart.wasm"))
        .await;
    assert_eq!(pushed["nodes_ready"], 3);
    let properties = r#"{"resolver": "shopping-cart", "edits": false, "merge_on_put": false}"#;
    let created = one.ok("PUT /v1/buckets/carts", properties).await;
    assert_eq!(
        created["bucket"]["properties"]["resolver"]["plugin"],
        pushed["plugin"]["digest"]
    );
    // A busy machine must not decide what is merged.
    harness
        .edit("bucket set carts --merge-on-put false --resolver-limit wall=2s")
        .await;
    one.ok("PUT /v1/buckets/carts/keys/anna", r#"{"items":{"milk":1}}"#)
        .await;
    two.ok("PUT /v1/buckets/carts/keys/anna", r#"{"items":{"eggs":6}}"#)
        .await;
    let merged = three.ask("GET /v1/buckets/carts/keys/anna").await;
    assert_eq!(merged.json(), json!({"items": {"eggs": 6, "milk": 1}}));
    assert_eq!(merged.header("rejoin-resolution"), "merged");
    assert_eq!(merged.header("rejoin-plugin"), pushed["plugin"]["digest"]);
    let unknown = one
        .send("PUT /v1/buckets/b", &[], r#"{"resolver": "none"}"#)
        .await;
    unknown.is_problem(404, "NO_SUCH_PLUGIN");
    let refused = one.send("POST /v1/plugins", &[], "no module").await;
    assert_eq!(
        (refused.status, &refused.json()["outcome"]),
        (400, &json!("not-stored"))
    );
    harness.end().await;
}

#[tokio::test]
async fn bytes_types_and_metadata_are_the_same_by_http_and_by_grpc() {
    let (harness, http) = one_node(&[]).await;
    let (path, value) = (
        "/v1/buckets/notes/keys/a/b%20%FF%2F",
        Bytes::from_iter(0..=255),
    );
    let metadata = "Author=J%C3%BCrgen&a%26b=%3D";
    let headers = [
        ("content-type", "image/png"),
        ("rejoin-metadata", metadata),
        ("x-request-id", "mine"),
    ];
    let put = http
        .send(&format!("PUT {path}?ttl=1h"), &headers, value.clone())
        .await;
    assert_eq!((put.status, put.header("x-request-id")), (200, "mine"));
    let key = Bytes::from_static(b"a/b \xff/");
    let asked = proto::GetRequest {
        key,
        ..getting("notes", "")
    };
    let by_grpc = harness.node(0).await.try_get(asked).await.expect("a get");
    let stored = &by_grpc.values[0];
    assert_eq!(
        (&stored.value, &*stored.content_type),
        (&value, "image/png")
    );
    assert_eq!(
        (&*stored.metadata["Author"], &*stored.metadata["a&b"]),
        ("Jürgen", "=")
    );
    assert_eq!(stored.expires_at_ms, Some(stored.written_at_ms + 3_600_000));
    let got = http.ask(&format!("GET {path}")).await;
    assert_eq!(
        (&got.body, got.header("content-type")),
        (&value, "image/png")
    );
    assert_eq!(
        (got.header("rejoin-metadata"), got.header("content-length")),
        (metadata, "256")
    );
    assert!(got.header("content-security-policy").starts_with("sandbox"));
    let head = http.ask(&format!("HEAD {path}")).await;
    assert_eq!((head.body.len(), head.header("content-length")), (0, "256"));
    let listed = http.ok("GET /v1/buckets/notes/keys?prefix=a/", "").await;
    assert_eq!(listed["keys"], json!([{"key_base64": "YS9iIP8v"}]));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn siblings_are_json_or_multipart_and_their_context_replaces_them() {
    let (harness, http) = one_node(&[]).await;
    let (get, put) = (
        "GET /v1/buckets/notes/keys/k",
        "PUT /v1/buckets/notes/keys/k",
    );
    http.ask(get).await.is_problem(404, "NO_SUCH_KEY");
    assert_eq!(
        http.send(put, &[("if-none-match", "*")], "one")
            .await
            .status,
        200
    );
    let again = http.send(put, &[("if-none-match", "*")], "no").await;
    assert_eq!(
        again.is_problem(412, "CONDITION_FAILED")["outcome"],
        "not-stored"
    );
    let stale = http.ask(get).await;
    assert_eq!(http.ok(put, "two").await["siblings"], 2);
    let late = http
        .send(put, &[("if-match", stale.header("etag"))], "no")
        .await;
    late.is_problem(412, "CONDITION_FAILED");

    let both = http.ask(get).await;
    let values = both.json()["values"].as_array().cloned().expect("values");
    let mut values: Vec<_> = values
        .iter()
        .filter_map(|one| one["value"].as_str())
        .collect();
    values.sort_unstable();
    assert_eq!((both.status, values), (300, vec!["one", "two"]));
    let parts = http
        .send(get, &[("accept", "text/plain, multipart/mixed;q=0.9")], "")
        .await;
    let boundary = parts
        .header("content-type")
        .strip_prefix("multipart/mixed; boundary=");
    let text = str::from_utf8(&parts.body).expect("text");
    let parts: Vec<&str> = text
        .split(&format!("--{}", boundary.expect("a boundary")))
        .collect();
    let bodies = parts.iter().filter_map(|part| part.split_once("\r\n\r\n"));
    let mut bodies: Vec<&str> = bodies.map(|(_, body)| body).collect();
    bodies.sort_unstable();
    assert_eq!((bodies, parts[3]), (vec!["one\r\n", "two\r\n"], "--\r\n"));

    let context = [("rejoin-context", both.header("rejoin-context"))];
    assert_eq!(
        http.send(put, &context, "three").await.json()["siblings"],
        1
    );
    let delete = "DELETE /v1/buckets/notes/keys/k";
    let old = http
        .send(
            &format!("{delete}?strict=false"),
            &[("if-match", stale.header("etag"))],
            "",
        )
        .await;
    assert_eq!(
        old.json()["siblings"],
        1,
        "a write that it has not seen survives"
    );
    let blind = http.send(delete, &[("if-match", "\"\"")], "").await;
    blind.is_problem(400, "BAD_CONDITION");
    let seen = http.ask(get).await;
    assert_eq!(seen.body, "three");
    http.send(delete, &[("if-match", seen.header("etag"))], "")
        .await;
    let deleted = http.ask(get).await;
    deleted.is_problem(404, "NO_SUCH_KEY");
    assert!(!deleted.header("rejoin-context").is_empty());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn every_mistake_gets_a_problem_with_its_reason_and_stores_nothing() {
    let (harness, http) = one_node(&[]).await;
    let put = "PUT /v1/buckets/notes/keys/k";
    let large = "v".repeat(1024 * 1024 + 1);
    for (line, header, body, status, reason) in [
        ("GET /v1/nothing", None, "", 404, "NO_SUCH_PATH"),
        ("GET /console/nothing", None, "", 404, "NO_SUCH_PATH"),
        (
            "POST /v1/buckets/notes/keys/k",
            None,
            "",
            405,
            "WRONG_HTTP_METHOD",
        ),
        (
            "PUT /v1/buckets/other/keys/k",
            None,
            "",
            404,
            "NO_SUCH_BUCKET",
        ),
        ("PUT /v1/buckets/%FF/keys/k", None, "", 400, "BAD_NAME"),
        (
            "PUT /v1/buckets/notes/keys/k?w=many",
            None,
            "",
            400,
            "BAD_QUERY",
        ),
        (
            "GET /v1/buckets/notes/keys?prefix=%FF",
            None,
            "",
            400,
            "BAD_QUERY",
        ),
        (
            "GET /v1/buckets/notes/keys/k?query=%22%FF%22",
            None,
            "",
            400,
            "BAD_QUERY",
        ),
        (
            "PUT /v1/buckets/notes/keys/k?tll=1h",
            None,
            "",
            400,
            "BAD_QUERY",
        ),
        (
            "PUT /v1/buckets/notes/keys/k?ttl=60",
            None,
            "",
            400,
            "BAD_TTL",
        ),
        (
            "PUT /v1/buckets/notes/keys/k?w=2",
            None,
            "",
            400,
            "BAD_QUORUM",
        ),
        (put, Some(("rejoin-context", "?")), "", 400, "BAD_CONTEXT"),
        (
            put,
            Some(("rejoin-context", "AAAA")),
            "",
            400,
            "BAD_CONTEXT",
        ),
        (
            put,
            Some(("rejoin-metadata", "name")),
            "",
            400,
            "BAD_HEADER",
        ),
        (
            put,
            Some(("rejoin-timeout", "soon")),
            "",
            400,
            "BAD_DEADLINE",
        ),
        (put, Some(("if-match", "*")), "", 412, "CONDITION_FAILED"),
        (
            put,
            Some(("content-encoding", "gzip")),
            "v",
            415,
            "UNSUPPORTED_BODY",
        ),
        (
            put,
            Some(("content-transfer-encoding", "base64")),
            "dg==",
            415,
            "UNSUPPORTED_BODY",
        ),
        (
            put,
            Some(("content-range", "bytes 0-0/9")),
            "v",
            400,
            "BAD_HEADER",
        ),
        (
            put,
            Some(("idempotency-key", "\"\"")),
            "v",
            400,
            "BAD_HEADER",
        ),
        (
            "POST /v1/buckets/notes/batch/put",
            Some(("content-encoding", "br")),
            "{}",
            415,
            "UNSUPPORTED_BODY",
        ),
        (
            "POST /v1/buckets/notes/batch/put",
            None,
            "no JSON",
            400,
            "BAD_JSON",
        ),
        (
            "DELETE /v1/buckets/notes/keys/k?strict=true",
            None,
            "",
            400,
            "BAD_CONDITION",
        ),
        (
            "PATCH /v1/buckets/notes/keys/k",
            None,
            "{}",
            409,
            "BUCKET_NOT_TYPED",
        ),
        (
            "PATCH /v1/buckets/notes/keys/k",
            Some(("if-match", "*")),
            "{}",
            409,
            "BUCKET_NOT_TYPED",
        ),
        (
            "PATCH /v1/buckets/notes/keys/k",
            Some(("content-type", "application/merge-patch+json")),
            "{}",
            415,
            "UNSUPPORTED_BODY",
        ),
        (put, None, &large, 413, "MESSAGE_TOO_LARGE"),
        (
            "PUT /v1/buckets/notes",
            None,
            r#"{"n": 1}"#,
            409,
            "BUCKET_EXISTS",
        ),
        ("PUT /v1/buckets/new", None, r#"{"m": 1}"#, 400, "BAD_JSON"),
        ("POST /v1/rpc/Kv/Get", None, "{} {}", 400, "BAD_JSON"),
        ("POST /v1/rpc/Kv/BatchPut", None, "", 404, "NO_SUCH_METHOD"),
        (
            "POST /v1/rpc/Peer/StagePlugin",
            None,
            "",
            404,
            "NO_SUCH_METHOD",
        ),
    ] {
        let reply = http.send(line, header.as_slice(), body.to_owned()).await;
        assert_eq!(
            reply.is_problem(status, reason)["outcome"],
            "not-stored",
            "{line}"
        );
    }
    assert!(by_grpc(&harness).await.is_empty());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_shortage_of_replicas_has_the_reason_and_outcome_that_grpc_gives() {
    let (harness, http) = one_node(&[]).await;
    http.ok("PUT /v1/buckets/wide", "").await;
    let by_grpc = harness
        .node(0)
        .await
        .try_put(putting("wide", "k", "v"))
        .await;
    let (reason, facts) = crate::harness::error_info(&by_grpc.expect_err("one node of two"));
    let by_http = http.send("PUT /v1/buckets/wide/keys/k", &[], "v").await;
    assert_eq!(
        by_http.is_problem(503, &reason)["outcome"],
        *facts["outcome"]
    );
    assert_eq!(by_http.header("retry-after"), "1");

    // The status is sent before the last lines of a long batch are known, and one of those may succeed.
    let line = "{\"key\": \"k\", \"value\": \"v\"}\n";
    for (failures, last, status) in [
        (3, "", 503),
        (400, r#"{"key": "k", "value": "v", "w": 1}"#, 504),
    ] {
        let batch = http
            .send(
                "POST /v1/buckets/wide/batch/put",
                &[],
                line.repeat(failures) + last,
            )
            .await;
        assert_eq!(batch.status, status, "{batch:?}");
        assert_eq!(batch.headers.contains_key("retry-after"), status == 503);
    }
    harness.end().await;
}

#[tokio::test]
async fn a_batch_answers_each_line_and_ends_at_one_that_it_cannot_read() {
    let (harness, http) = one_node(&[]).await;
    let line = |number| {
        format!(
            "{}\n",
            json!({"key": format!("k{number}"), "value": format!("v{number}")})
        )
    };
    let lines: String = (0..300).map(line).collect();
    let body = format!(
        "{lines}{}\nno JSON\n{}",
        json!({"key": "", "value": ""}),
        line(999)
    );
    let replies = http
        .send("POST /v1/buckets/notes/batch/put", &[], body)
        .await
        .lines();
    let (end, replies) = replies.split_last().expect("replies");
    assert_eq!(
        (&end["error"]["reason"], &end["index"]),
        (&json!("BAD_JSON"), &Value::Null)
    );
    let (stored, failed): (Vec<_>, Vec<_>) = replies.iter().partition(|one| one["siblings"] == 1);
    assert_eq!((stored.len(), failed.len()), (300, 1));
    assert_eq!(
        (&failed[0]["index"], &failed[0]["error"]["status"]),
        (&json!(300), &json!(400))
    );

    let asked = "{\"key_base64\": \"azc=\"}\n{\"key\": \"k999\"}";
    let mut got = http
        .send("POST /v1/buckets/notes/batch/get", &[], asked)
        .await
        .lines();
    got.sort_by_key(|line| line["index"].as_u64());
    assert_eq!(
        (&got[0]["values"][0]["value"], &got[1]["values"]),
        (&json!("v7"), &json!([]))
    );
    let (mut keys, mut token) = (0, json!(""));
    while let Some(text) = token.as_str() {
        let line = format!("GET /v1/buckets/notes/keys?page_size=128&page_token={text}");
        let page = http.ok(&line, "").await;
        keys += page["keys"].as_array().expect("keys").len();
        token = page["next_page_token"].clone();
    }
    assert_eq!(keys, 300);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watch_resumes_after_its_last_event_and_does_not_hold_up_the_stop() {
    let (harness, http) = one_node(&[]).await;
    let watch = "GET /v1/buckets/notes/watch";
    let mut events = http.request(watch).send().await.expect("a stream");
    let first = event_with(&mut events, "event: reached").await;
    let id = first
        .lines()
        .find_map(|line| line.strip_prefix("id: "))
        .expect("an id");
    drop(events);
    http.ok("PUT /v1/buckets/notes/keys/missed", "value").await;
    let resumed = http.request(watch).header("last-event-id", id);
    let mut events = resumed.send().await.expect("a stream");
    let changed = event_with(&mut events, "event: changed").await;
    assert!(
        changed.contains(r#"data: {"key":"missed","is_live":true}"#),
        "{changed}"
    );
    http.ok("DELETE /v1/buckets/notes?force=true", "").await;
    assert!(
        event_with(&mut events, "event: error")
            .await
            .contains("BUCKET_REMOVED")
    );

    http.ok("PUT /v1/buckets/notes", r#"{"n": 1}"#).await;
    let by_rpc = http
        .request("POST /v1/rpc/Kv/Watch")
        .header("accept", "text/event-stream");
    let mut open = by_rpc
        .body(r#"{"bucket": "notes"}"#)
        .send()
        .await
        .expect("a stream");
    let chunk = open.chunk().await.expect("a chunk").expect("an event");
    assert!(chunk.starts_with(b"data: {\"position\":"), "{chunk:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn every_method_with_one_request_is_served_as_json_and_described() {
    let (harness, http) = one_node(&[]).await;
    let document = http.ok("GET /v1/openapi.json", "").await;
    let mut served = 0;
    for rule in rejoin_server::admission::rules::POLICY {
        let Some(name) = rule.path.strip_prefix("/rejoin.v1.") else {
            continue;
        };
        let path = format!("/v1/rpc/{name}");
        let reply = http
            .send(&format!("POST {path}"), &[], r#"{"no_such_field": 1}"#)
            .await;
        let is_described = document["paths"][&path].is_object();
        let takes_a_stream = [
            "Batch",
            "/Push",
            "/Upload",
            "/Restore",
            "/Plan",
            "Pipeline/",
        ]
        .iter()
        .any(|part| name.contains(part));
        assert_eq!(is_described, !takes_a_stream, "{name}");
        match is_described {
            true => reply.is_problem(400, "BAD_JSON"),
            false => reply.is_problem(404, "NO_SUCH_METHOD"),
        };
        served += usize::from(is_described);
    }
    assert!(served > 30, "{served}");
    let text = document.to_string();
    for reference in text.split("\"$ref\":\"#").skip(1) {
        let pointer = reference.split('"').next().expect("a pointer");
        assert!(
            document.pointer(pointer).is_some_and(Value::is_object),
            "{pointer}"
        );
    }
    http.ok(
        "POST /v1/rpc/Kv/Put",
        r#"{"bucket": "notes", "key": "aw==", "value": "dg=="}"#,
    )
    .await;
    assert_eq!(by_grpc(&harness).await, ["v"]);
    assert_eq!(http.ok("GET /v1/status", "").await["node"], "n1");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn only_listed_pages_are_answered_and_grpc_web_works_for_them() {
    let shop = "https://shop.example";
    let (harness, http) = one_node(&[("REJOIN_CORS_ORIGINS", shop)]).await;
    let message = putting("notes", "k", "v").encode_to_vec();
    let framed = Bytes::from([&[0, 0, 0, 0, message.len() as u8], &message[..]].concat());
    let web = ("content-type", "application/grpc-web+proto");
    for line in [
        "POST /rejoin.v1.Kv/Put",
        "PUT /v1/buckets/notes/keys/k",
        "OPTIONS /v1/status",
    ] {
        for origin in [
            "https://evil.example",
            "null",
            "http://shop.example",
            "http://127.0.0.1:1",
        ] {
            let refused = http
                .send(line, &[web, ("origin", origin)], framed.clone())
                .await;
            refused.is_problem(403, "FOREIGN_ORIGIN");
            assert_eq!(refused.header("access-control-allow-origin"), "");
        }
        let rebound = [
            web,
            ("host", "evil.example"),
            ("origin", "http://evil.example"),
        ];
        http.send(line, &rebound, framed.clone())
            .await
            .is_problem(403, "FOREIGN_HOST");
    }
    assert!(by_grpc(&harness).await.is_empty());
    // As over plain HTTP through a proxy that rewrites `Host`.
    let proxied = [("origin", "http://proxy.example")];
    let script = http.send("GET /console/main.js", &proxied, "").await;
    assert_eq!(script.status, 200);
    let call = http.send("GET /v1/status", &proxied, "").await;
    call.is_problem(403, "FOREIGN_ORIGIN");

    let asking = [
        ("origin", shop),
        ("access-control-request-method", "PUT"),
        ("access-control-request-headers", "authorization"),
    ];
    let preflight = http
        .send("OPTIONS /v1/buckets/notes/keys/k", &asking, "")
        .await;
    assert_eq!(
        (
            preflight.status,
            preflight.header("access-control-allow-origin")
        ),
        (200, shop)
    );
    assert_eq!(
        preflight.header("access-control-allow-headers"),
        "authorization"
    );
    let put = http
        .send("POST /rejoin.v1.Kv/Put", &[web, ("origin", shop)], framed)
        .await;
    assert_eq!(put.header("access-control-allow-origin"), shop);
    assert!(put.body.ends_with(b"grpc-status:0\r\n"), "{put:?}");
    assert_eq!(by_grpc(&harness).await, ["v"]);
    for own in [http.url.clone(), http.url.replace("127.0.0.1", "localhost")] {
        assert_eq!(
            http.send("GET /v1/status", &[("origin", &own)], "")
                .await
                .status,
            200
        );
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn tokens_roles_and_the_audit_log_hold_for_http_and_a_strangers_body_is_not_awaited() {
    let secured = SecuredNode::open(&[]).await;
    let http = Http::at(secured.url());
    let by = async |kind, line: &str, body: &'static str| {
        let token = secured.header(kind);
        let header = token.as_deref().map(|token| ("authorization", token));
        http.send(line, header.as_slice(), body).await
    };
    let (create, put) = ("PUT /v1/buckets/mine", "PUT /v1/buckets/mine/keys/k");
    assert_eq!(by(Kind::Writer, create, r#"{"n": 1}"#).await.status, 403);
    assert_eq!(by(Kind::Admin, create, r#"{"n": 1}"#).await.status, 201);
    let anonymous = by(Kind::Anonymous, put, "v").await;
    assert_eq!(
        (anonymous.status, anonymous.header("www-authenticate")),
        (401, "Bearer")
    );
    let reader = by(Kind::Reader, put, "v").await;
    assert_eq!(
        (reader.status, &reader.json()["metadata"]["role"]),
        (403, &json!("write"))
    );
    let batch = by(
        Kind::Reader,
        "POST /v1/buckets/mine/batch/put",
        r#"{"key": "k", "value": "v"}"#,
    )
    .await;
    assert!(
        batch
            .body
            .windows(16)
            .any(|part| part == b"PermissionDenied"),
        "{batch:?}"
    );
    assert_eq!(
        by(Kind::Reader, "GET /v1/buckets/mine/keys/k", "")
            .await
            .status,
        404
    );
    assert_eq!(by(Kind::Writer, put, "v").await.status, 200);
    assert_eq!(
        by(Kind::Writer, "GET /v1/buckets/mine/keys/k", "")
            .await
            .status,
        403
    );
    assert_eq!(
        by(Kind::Anonymous, "GET /v1/openapi.json", "").await.status,
        200
    );
    let is_creation =
        |line: &Value| line["rpc"] == "/rejoin.v1.Buckets/Create" && line["who"] == "admin";
    assert!(
        secured.audit().iter().any(is_creation),
        "{:?}",
        secured.audit()
    );

    for line in [
        put,
        create,
        "POST /v1/plugins",
        "POST /v1/rpc/Kv/Put",
        "POST /v1/buckets/mine/batch/put",
    ] {
        let mut stream = connect(&http).await;
        let head = format!("{line} HTTP/1.1\r\nHost: node\r\nContent-Length: 1000\r\n\r\n");
        stream.write_all(head.as_bytes()).await.expect("written");
        let mut status = [0; 12];
        stream
            .read_exact(&mut status)
            .await
            .expect("an answer without the body");
        assert_eq!(&status, b"HTTP/1.1 401", "{line}");
    }
    secured.end().await;
}

async fn connect(http: &Http) -> TcpStream {
    let address = http.url.strip_prefix("http://").expect("plain text");
    TcpStream::connect(address).await.expect("a connection")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn bodies_on_their_way_in_and_unread_answers_count_against_the_budgets() {
    let secured = SecuredNode::open(&[]).await;
    let http = Http::at(secured.url());
    let token = secured.header(Kind::Admin).expect("a token");
    let admin = [("authorization", &*token)];
    http.send("PUT /v1/buckets/mine", &admin, r#"{"n": 1}"#)
        .await;
    let put = "PUT /v1/buckets/mine/keys/k";
    assert_eq!(http.send(put, &admin, vec![0; 1_000_000]).await.status, 200);
    let head = |line: &str, bytes: usize| {
        format!(
            "{line} HTTP/1.1\r\nHost: node\r\nAuthorization: {token}\r\nRejoin-Timeout: 50s\r\nContent-Length: {bytes}\r\n\r\n"
        )
    };
    let asked = "{\"key\": \"k\"}\n".repeat(200);
    for (series, request) in [
        (ARRIVING, head(put, 1_000_000) + &"v".repeat(900_000)),
        (
            UNREAD,
            head("POST /v1/buckets/mine/batch/get", asked.len()) + &asked,
        ),
    ] {
        let mut stream = connect(&http).await;
        stream.write_all(request.as_bytes()).await.expect("written");
        until("it is counted", async || {
            secured.metric(series).await >= 900_000.0
        })
        .await;
        assert!(
            secured.metric(series).await < 64_000_000.0,
            "not all 200 answers are held"
        );
        drop(stream);
        until("it is given back", async || {
            secured.metric(series).await == 0.0
        })
        .await;
    }
    let got = http.send("GET /v1/buckets/mine/keys/k", &admin, "").await;
    assert_eq!(
        (got.status, got.body.len()),
        (200, 1_000_000),
        "half a body is not stored"
    );
    secured.end().await;
}

const ARRIVING: &str = "rejoin_arriving_request_bytes{listener=\"clients\"}";
const UNREAD: &str = "rejoin_unread_answer_bytes{listener=\"clients\"}";
