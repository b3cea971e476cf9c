//! End users on a real node (`docs/reference/devices.md`).

mod methods;
mod site;
mod tokens;

use crate::harness::until;
use crate::security::access::callers::Kind;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use site::{Site, claims, token, token_with};

#[tokio::test]
async fn a_user_reaches_only_the_collections_that_the_claims_grant() {
    let site = Site::open(10_000).await;
    let mut ann = claims("ann");
    ann["teams"] = json!(["7", "", "*", "8/x", 9]);
    let ann = token_with(&ann);
    let admin = site.node.token(Kind::Admin);
    for (collection, may_read, may_write) in [
        ("user:ann", true, true),
        ("team:7", true, true),
        ("team:*", true, true),
        ("news", true, false),
        ("user:an", false, false),
        ("user:anna", false, false),
        ("user:7", false, false),
        ("team:", false, false),
        ("team:8", false, false),
        ("team:9", false, false),
    ] {
        let key = |name| format!("lists/keys/{collection}/{name}");
        assert_eq!(
            site.create(&admin, &key("old"), json!({})).await.status,
            204
        );
        let status = |is_allowed, status| if is_allowed { status } else { 403 };
        let context = site.get(&admin, &key("old")).await;
        let context = [("rejoin-context", context.header("etag").trim_matches('"'))];
        let feed = format!("lists/changes?collection={collection}");
        let delete = format!("DELETE {}", key("old"));
        let found = [
            site.get(&ann, &key("old")).await.status,
            site.get(&ann, &key("none")).await.status,
            site.get(&ann, &feed).await.status,
            site.create(&ann, &key("new"), json!({})).await.status,
            site.send(&ann, &delete, &context, String::new())
                .await
                .status,
        ];
        let wanted = [
            status(may_read, 200),
            status(may_read, 404),
            status(may_read, 200),
            status(may_write, 204),
            status(may_write, 200),
        ];
        assert_eq!(found, wanted, "{collection}");
    }
    for path in [
        "lists/keys/user:ann",
        "lists/changes?collection=team:8/x",
        "hidden/keys/user:ann/k",
        "missing/keys/user:ann/k",
    ] {
        site.get(&ann, path).await.is_problem(403, "NOT_PERMITTED");
    }
    for (user, status) in [("a", 200), ("a:", 403)] {
        let feed = format!("colons/changes?collection={user}");
        assert_eq!(site.get(&token(user), &feed).await.status, status);
    }

    for others in ["lists/changes?collection=team:8", "lists/changes"] {
        let page = site.get(&admin, others).await.json();
        let feed = json!({"collection": "team:7", "cursor": page["cursor"]});
        let headers = [("content-type", "application/json")];
        (site
            .send(&ann, "POST lists/changes", &headers, feed.to_string())
            .await)
            .is_problem(400, "BAD_CURSOR");
    }
    let traced = [("rejoin-trace", "1")];
    for (caller, is_traced) in [(&admin, true), (&ann, false)] {
        let reply = site.send(caller, "GET lists/keys/news/old", &traced, String::new());
        assert_eq!(reply.await.headers.contains_key("rejoin-trace"), is_traced);
    }
    until("the audit log names the user", async || {
        (site.node.audit().iter()).any(|line| line["who"] == "app|ann")
    })
    .await;
    site.node.holds_no_secret(&[&ann]);
    site.node.end().await;
}

#[tokio::test]
async fn a_devices_save_counts_once_and_goes_on_after_a_refusal() {
    let site = Site::open(10_000).await;
    let (ann, key) = (token("ann"), "lists/keys/user:ann/weekly");
    let first = json!({"tags": ["a"]});
    let created = site.save(&ann, key, "1", "", json!({"to": first})).await;
    let context = created.header("rejoin-context");
    let again = site.save(&ann, key, "1", "", json!({"to": first})).await;
    assert_eq!(again.header("idempotent-replayed"), "true");
    (site.create(&ann, key, json!({})).await).is_problem(409, "BASE_REQUIRED");

    let refused = json!({"tags": ["a", "forbidden"]});
    let reply = site.save(
        &ann,
        key,
        "2",
        context,
        json!({"from": first, "to": refused}),
    );
    let problem = reply.await.is_problem(422, "REFUSED_BY_VALIDATOR");
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("not for app|ann")
    );
    let next = json!({"from": refused, "to": {"tags": ["a", "forbidden", "b"]}});
    assert_eq!(
        site.save(&ann, key, "3", context, next.clone())
            .await
            .status,
        204
    );
    assert_eq!(
        site.get(&ann, key).await.json(),
        json!({"tags": ["a", "b"]})
    );

    let admin = site.node.token(Kind::Admin);
    (site.save(&admin, key, "3", context, next).await).is_problem(400, "BAD_CONTEXT");
    site.node.end().await;
}

#[tokio::test]
async fn users_write_only_to_a_guarded_bucket() {
    let site = Site::open(10_000).await;
    let (ann, project) = (token("ann"), &site.project);
    let assert_refused = async |path, remedy| {
        let reply = site.create(&ann, path, json!({})).await;
        let problem = reply.is_problem(409, "BUCKET_NOT_GUARDED");
        assert!(
            problem["detail"].as_str().unwrap().contains(remedy),
            "{problem}"
        );
    };
    let create = "bucket create other --n 1 --collection-separator / --edits";
    project.run(0, create).await;
    assert_refused("other/keys/a/b", "validator").await;
    for (setting, remedy) in [
        ("--keep-request-ids 29d", "30 days"),
        ("--validator-warns", "validator"),
    ] {
        project.run(0, &format!("bucket set lists {setting}")).await;
        assert_refused("lists/keys/user:ann/k", remedy).await;
    }
    site.node.end().await;
}

#[tokio::test]
async fn one_users_excess_holds_up_nobody_else() {
    let site = Site::open(1).await;
    let [ann, bob, cy] = ["ann", "bob", "cy"].map(token);
    let admin = site.node.token(Kind::Admin);
    // It takes over a minute of the rate.
    let large = json!({"text": "x".repeat(1_000_000)});
    let key = "lists/keys/news/large";
    assert_eq!(site.create(&admin, key, large.clone()).await.status, 204);
    assert_eq!(site.get(&ann, key).await.status, 200);
    let refused = site.get(&ann, key).await;
    refused.is_problem(429, "RATE_LIMITED");
    assert_eq!(refused.header("retry-after"), "1");
    assert_eq!(
        site.create(&bob, "lists/keys/user:bob/k", large.clone())
            .await
            .status,
        204
    );
    site.get(&bob, key).await.is_problem(429, "RATE_LIMITED");
    let (dee, own) = (token("dee"), "lists/keys/user:dee/k");
    let created = site.create(&admin, own, large).await;
    let small = json!({"from": {}, "to": {"n": 1}});
    let saved = site.save(&dee, own, "1", created.header("rejoin-context"), small);
    assert_eq!(saved.await.status, 204);
    (site.get(&dee, "lists/keys/news/none").await).is_problem(429, "RATE_LIMITED");
    until("small requests use up the burst", async || {
        site.get(&cy, "lists/keys/news/none").await.status == 429
    })
    .await;

    let faster = site.node.file_text();
    (site.node).write(
        &faster
            .replace("per_second = 1\n", "per_second = 10000\n")
            .replace("mallory", "dora"),
    );
    site.until_status(&token("mallory"), "lists/keys/news/none", 404)
        .await;
    let (eve, feed) = (token("eve"), "lists/changes?collection=user:eve");
    let mut page = site.get(&eve, feed).await.json();
    while page["caught_up"] != true {
        let next = format!("{feed}&cursor={}", page["cursor"].as_str().unwrap());
        page = site.get(&eve, &next).await.json();
    }
    let wait = format!(
        "{feed}&wait=30s&cursor={}",
        page["cursor"].as_str().unwrap()
    );
    let mut waiting = FuturesUnordered::from_iter((0..33).map(|_| site.get(&eve, &wait)));
    waiting
        .next()
        .await
        .unwrap()
        .is_problem(429, "RATE_LIMITED");
    let create = until("eve has room for a save", async || {
        let created = site.create(&eve, "lists/keys/user:eve/k", json!({}));
        created.await.status == 204
    });
    let ((), woken) = tokio::join!(create, waiting.collect::<Vec<_>>());
    assert!(woken.iter().all(|reply| reply.status == 200));
    site.node.end().await;
}
