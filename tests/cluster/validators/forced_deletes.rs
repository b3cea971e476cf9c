//! An administrator's delete that skips the validator. `pipeline_protocol` has its pipelined form.

use crate::harness::{bound, most_time, putting, rejoin_binary, texts};
use crate::plugins::scripts::read;
use crate::security::access::callers::{Kind, SecuredNode, of_one_node};
use crate::support::http_client::Http;
use prost::Message as _;
use rejoin_client::{BearerToken, Client, Options};
use rejoin_wire::proto::v1 as proto;

const KEEP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/conformance/keep.js");

#[derive(Debug, Clone, Copy)]
enum Route {
    CommandLine,
    Library,
    Http,
    GrpcWeb,
}

async fn succeeds(secured: &SecuredNode, kind: Kind, arguments: &[&str]) -> bool {
    let mut command = tokio::process::Command::new(rejoin_binary());
    command.args(arguments).args(["--server", &secured.url()]);
    command.env("REJOIN_TOKEN", secured.token(kind));
    command.output().await.unwrap().status.success()
}

/// Whether the caller was told that the key is deleted.
async fn force_delete(secured: &SecuredNode, kind: Kind, route: Route) -> bool {
    let http = Http::at(secured.url());
    let token = secured.header(kind).unwrap();
    let authorization = ("authorization", token.as_str());
    match route {
        Route::CommandLine => succeeds(secured, kind, &["delete", "mine", "k", "--force"]).await,
        Route::Library => {
            let options = Options {
                token: Some(BearerToken::new(&secured.token(kind)).unwrap()),
                ..Options::default()
            };
            let client = Client::with_options([secured.url()], options)
                .await
                .unwrap();
            client.bucket("mine").delete("k").force().await.is_ok()
        }
        Route::Http => {
            let line = "DELETE /v1/buckets/mine/keys/k?force=true";
            http.send(line, &[authorization], "").await.status == 200
        }
        Route::GrpcWeb => {
            let request = proto::DeleteRequest {
                bucket: "mine".to_owned(),
                key: "k".into(),
                force: true,
                ..Default::default()
            };
            let mut frame = vec![0, 0, 0, 0, request.encoded_len() as u8];
            frame.extend(request.encode_to_vec());
            let headers = [
                authorization,
                ("content-type", "application/grpc-web+proto"),
            ];
            let reply = http
                .send("POST /rejoin.v1.Kv/Delete", &headers, frame)
                .await;
            reply.body.first() == Some(&0) // A message, not only trailers.
        }
    }
}

#[tokio::test]
async fn only_an_admin_skips_the_validator_and_is_audited_on_every_route() {
    let secured = SecuredNode::open(&[]).await;
    secured.fill("other").await;
    assert!(succeeds(&secured, Kind::Admin, &["plugin", "push", KEEP]).await);
    let admin = secured.node(Kind::Admin).await;
    let properties = proto::Properties {
        validator: Some(bound("keep")),
        validator_limits: most_time(),
        ..of_one_node()
    };
    admin.create("mine", properties).await;
    for route in [
        Route::CommandLine,
        Route::Library,
        Route::Http,
        Route::GrpcWeb,
    ] {
        admin.try_put(putting("mine", "k", "1")).await.unwrap();
        let known = secured.audit().len();
        assert!(!succeeds(&secured, Kind::Admin, &["delete", "mine", "k"]).await);
        assert!(
            !force_delete(&secured, Kind::Writer, route).await,
            "{route:?}"
        );
        assert_eq!(texts(&read(&admin, "mine", "k").await), ["1"]);
        assert!(
            force_delete(&secured, Kind::Admin, route).await,
            "{route:?}"
        );
        assert!(read(&admin, "mine", "k").await.values.is_empty());

        let mut lines = secured.audit().split_off(known);
        lines.retain(|line| line["event"] == "request");
        assert_eq!(lines.len(), 2, "{route:?}: {lines:?}");
        assert_eq!(lines[0]["who"], "admin");
        assert_eq!(lines[0]["detail"], "force=true");
        assert_eq!(lines[1]["outcome"], "OK");
    }
    secured.end().await;
}
