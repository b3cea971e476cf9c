//! What a key no longer shows, a caller with only the role `read` cannot see in any other way.

use crate::harness::until;
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::http_client::Http;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

const SECRET: &str = r#"{"pin":1234}"#;

#[tokio::test]
async fn reader_sees_no_deleted_or_expired_value() {
    let secured = SecuredNode::open(&[]).await;
    let http = Http::at(secured.url());
    let send = async |kind, line: &str, body: &str| {
        let token = secured.header(kind).expect("a token");
        let headers = [("authorization", &*token)];
        http.send(line, &headers, body.to_owned()).await
    };
    let admin = async |line: &str, body: &str| {
        let reply = send(Kind::Admin, line, body).await;
        assert!(reply.status < 300, "{line}: {reply:?}");
    };
    let properties = json!({"n": 1, "policy": "POLICY_LAST_WRITE_WINS"}).to_string();
    admin("PUT /v1/buckets/mine", &properties).await;
    // The second put is merged with the first, which the merge log then keeps.
    for key in ["deleted", "created-again"] {
        let path = format!("/v1/buckets/mine/keys/{key}");
        admin(&format!("PUT {path}"), SECRET).await;
        admin(&format!("PUT {path}"), "{}").await;
        admin(&format!("DELETE {path}"), "").await;
    }
    admin("PUT /v1/buckets/mine/keys/created-again", "{}").await;
    admin("PUT /v1/buckets/mine/keys/expired?ttl=1ms", SECRET).await;
    admin("PUT /v1/buckets/mine/keys/live", SECRET).await;
    until("the value has expired", async || {
        let got = send(Kind::Reader, "GET /v1/buckets/mine/keys/expired", "").await;
        got.status == 404
    })
    .await;

    let shows_secret = async |kind, method: &str, key: &str| {
        let mut request = json!({"bucket": "mine", "key": STANDARD.encode(key)});
        if method == "Kv/Get" {
            request["with_siblings"] = true.into();
        }
        let line = format!("POST /v1/rpc/{method}");
        let reply = send(kind, &line, &request.to_string()).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        reply.json().to_string().contains(&STANDARD.encode(SECRET))
    };
    for method in ["Cluster/Explain", "Cluster/LocalRecord", "Kv/Get"] {
        assert!(shows_secret(Kind::Reader, method, "live").await, "{method}");
        for key in ["deleted", "created-again", "expired"] {
            let is_stored = method != "Kv/Get" || key == "expired";
            let shown = [
                shows_secret(Kind::Admin, method, key).await,
                shows_secret(Kind::Reader, method, key).await,
            ];
            assert_eq!(shown, [is_stored, false], "{method} {key}");
        }
    }
    secured.end().await;
}
