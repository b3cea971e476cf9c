//! Validators of the level `stored`: what is stored is what was judged (`docs/validators.md`).

use crate::checker::strangers::SCRIPT as POSTS;
use crate::plugins::scripts::PATIENT;
use crate::security::access::callers::Kind;
use crate::support::http_client::Reply;
use crate::validators::forum::{Forum, assert_refused};
use serde_json::json;

const POST: &str = r#"{"owner": "admin", "total": 1000, "roles": ["member"], "likes": []}"#;
const NO_DELETES: &str = r#"export const validates = "stored";
export function validate(next, { action }) {
  if (action === "delete") throw new Error("nobody deletes");
  if (next.roles?.includes("owner")) throw new Error("nobody is an owner");
}"#;
const LIKES: &str = r#"export const validates = "stored";
export function validate(next, { previous, caller }) {
  const owned = (post) => JSON.stringify({ ...post, likes: 0 });
  if (previous && caller !== "admin" && owned(next) !== owned(previous)) throw new Error("strangers may only like");
}"#;

#[tokio::test]
async fn stranger_stores_nothing_that_the_validator_has_not_seen() {
    let forum = Forum::open(POSTS, &format!("--resolver posts --edits=false {PATIENT}")).await;
    assert_eq!(
        forum.send(Kind::Admin, "PUT", "", &[], POST).await.status,
        200
    );
    for (old, new, why) in [
        ("1000", "999.99999999999995", "round"),
        ("1000", "1e3", "in other bytes"),
        (
            "[]",
            &format!("[1]{}", " ".repeat(900_000)),
            "less white space",
        ),
        ("{", r#"{"role": "owner", "#, "strangers may only like"),
        ("[]", "7", "unmergeable"),
        (
            r#"1000, "roles": ["member"], "likes": []"#,
            r#"1000.0, "roles": ["member"], "likes": [1]"#,
            "write it as it was",
        ),
    ] {
        let reply = forum
            .replace(Kind::Writer, "", POST.replacen(old, new, 1))
            .await;
        assert_refused(&reply, why);
    }
    assert_eq!(
        forum.send(Kind::Writer, "PUT", "", &[], POST).await.status,
        200
    );
    assert_eq!(forum.get("").await.body, POST);
    let id = [("idempotency-key", "guessed")];
    forum.send(Kind::Writer, "PUT", "", &id, POST).await;
    let same_id = forum
        .send(Kind::Admin, "PUT", "", &id, POST.replace("1000", "1"))
        .await;
    assert_eq!(same_id.status, 200, "{same_id:?}");

    let old_format =
        r#"{"owner": "admin", "total": 1000, "role": "member", "roles": ["owner"], "likes": [1]}"#;
    let liked = forum.replace(Kind::Writer, "", old_format).await;
    assert_eq!(
        forum.get("").await.json(),
        json!({"owner": "admin", "total": 1000, "roles": ["member"], "likes": [1]})
    );
    let context = [("rejoin-context", liked.header("rejoin-context"))];
    forum.send(Kind::Writer, "PUT", "", &context, POST).await;
    assert_eq!(forum.get("").await.body, POST);

    assert!(
        forum
            .run("plugin pause mine")
            .await
            .unwrap()
            .contains("without the resolver's checks")
    );
    assert_eq!(forum.replace(Kind::Admin, "", POST).await.status, 200);
    let theft = POST.replace("admin", "writer");
    assert_refused(
        &forum.replace(Kind::Writer, "", theft).await,
        "may only like",
    );
    forum.run("delete mine k --force").await.unwrap();
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_sees_the_format_of_a_resolver_in_another_plugin() {
    let forum = Forum::open(NO_DELETES, "").await;
    assert_refused(
        &forum
            .send(
                Kind::Writer,
                "PUT",
                "",
                &[],
                r#"{"roles":["owner"],"roles":[]}"#,
            )
            .await,
        "twice",
    );
    assert_eq!(
        forum
            .send(Kind::Writer, "PUT", "", &[], r#"{"role":"owner"}"#)
            .await
            .status,
        200
    );
    forum.push("roles.js", POSTS).await;
    let said = forum
        .run(&format!(
            "bucket set mine --resolver roles --edits=false {PATIENT}"
        ))
        .await
        .unwrap();
    let (_, advice) = said.split_once("check them with `rejoin ").expect(&said);
    let report = forum.run(advice.split('`').next().unwrap()).await;
    assert!(
        format!("{report:?}").contains("nobody is an owner"),
        "{report:?}"
    );
    assert_refused(
        &forum
            .replace(Kind::Writer, "", r#"{"role":"owner","total":1}"#)
            .await,
        "nobody is an owner",
    );
    assert_eq!(
        forum
            .replace(Kind::Writer, "", r#"{"role":"member"}"#)
            .await
            .status,
        200
    );
    assert_eq!(forum.get("").await.json(), json!({"roles": ["member"]}));

    for (value, refusal) in [
        (r#"{"total":1,"likes":[1]}"#, None),
        (r#"{"total":1,"likes":["one"]}"#, None),
        (r#"{"total":"1"}"#, Some("another kind of value")),
        ("\u{feff}{\"total\":2}", Some("adds a byte order mark")),
    ] {
        let reply = forum.replace(Kind::Writer, "", value).await;
        match refusal {
            Some(why) => assert_refused(&reply, why),
            None => assert_eq!(reply.status, 200, "{reply:?}"),
        }
    }
    assert_eq!(
        forum.replace(Kind::Admin, "", "\u{feff}{}").await.status,
        200
    );

    forum
        .run("bucket set mine --merge-on-put false")
        .await
        .unwrap();
    let old_format = forum.replace(Kind::Admin, "", r#"{"role":"guest"}"#).await;
    assert_eq!(old_format.status, 200, "{old_format:?}");
    assert_eq!(forum.get("").await.json(), json!({"roles": ["guest"]}));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn operation_that_changes_only_hidden_state_counts_as_a_delete() {
    const BANS: &str = r#"
import { record, union } from "rejoin";
export const merge = record({ names: union, bans: union });
export const operations = [{ add: "a" }, { ban: "b" }];
export const apply = (state, { add, ban }) => ({ names: add ? [add] : [], bans: ban ? [ban] : [] });
export const view = ({ names = [], bans = [] }) => names.filter((name) => !bans.includes(name));
"#;
    let forum = Forum::open(NO_DELETES, "").await;
    forum.push("bans.js", BANS).await;
    forum.run(&format!("bucket create own --n 1 --type bans {PATIENT} --validator posts --validator-limit wall=2s")).await.unwrap();
    for _ in 0..2 {
        forum.run(r#"apply own k {"add":"a"}"#).await.unwrap();
    }
    let error = forum.run(r#"apply own k {"ban":"b"}"#).await.unwrap_err();
    assert!(error.contains("but not its view"), "{error}");

    forum.run(&format!("bucket create map --n 1 --type lww-map --value-bytes-max 120000 {PATIENT} --validator posts --validator-limit wall=2s")).await.unwrap();
    for operation in [
        r#"{"add":{"likes":[1]}}"#,
        r#"{"set":{"likes":[1]}}"#,
        r#"{"add":{"likes":[2]}}"#,
    ] {
        forum
            .run(&format!("apply map k {operation}"))
            .await
            .unwrap();
    }
    assert!(forum.run("get map k").await.unwrap().contains("[1,2]"));

    // Each member of a set stores its whole path, which an array stores once.
    let field = json!({ "n".repeat(1_000): Vec::from_iter(0..100) });
    let apply = async |verb: &str| {
        forum
            .run(&format!("apply map k {}", json!({ verb: field })))
            .await
    };
    apply("set").await.unwrap();
    assert!(apply("add").await.unwrap_err().contains("nearly full"));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn stranger_cannot_cancel_an_edit_by_writing_a_document_again() {
    let forum = Forum::open(LIKES, "--edits").await;
    let post = json!({"contact": {"phone": "555"}, "likes": 0, "title": "a"});
    forum
        .send(Kind::Admin, "PUT", "", &[], post.to_string())
        .await;
    let read = forum.get("").await;
    let context = [("rejoin-context", read.header("rejoin-context"))];
    let save = async |kind, from, to| {
        let body = json!({"from": from, "to": to}).to_string();
        forum.send(kind, "PATCH", "", &context, body).await
    };
    let again = json!({"to": post}).to_string();
    let creation = forum.send(Kind::Writer, "PATCH", "", &[], again).await;
    assert_eq!(creation.status, 204, "{creation:?}");
    let false_start = save(Kind::Writer, json!({}), post.clone()).await;
    false_start.is_problem(400, "BAD_CONTEXT");
    let mut liked = post.clone();
    liked["likes"] = 1.into();
    save(Kind::Writer, post.clone(), liked).await;
    let saved = save(
        Kind::Admin,
        post,
        json!({"contact": {}, "likes": 0, "title": "new"}),
    )
    .await;
    assert_eq!(
        saved.json(),
        json!({"contact": {}, "likes": 1, "title": "new"})
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn stranger_cannot_cancel_an_edit_by_repeating_or_half_undoing_the_last_one() {
    let forum = Forum::open(LIKES, "--edits").await;
    let save = async |kind, read: &Reply, to| {
        let context = [("rejoin-context", read.header("rejoin-context"))];
        let body = json!({"from": read.json(), "to": to}).to_string();
        forum.send(kind, "PATCH", "", &context, body).await
    };
    forum
        .send(Kind::Admin, "PUT", "", &[], r#"{"state": "draft"}"#)
        .await;
    let draft = forum.get("").await;
    let closed = save(Kind::Admin, &draft, json!({"state": "closed"})).await;
    let repeated = save(Kind::Writer, &draft, json!({"state": "closed"})).await;
    assert_eq!(repeated.status, 204, "{repeated:?}");
    let live = save(Kind::Admin, &closed, json!({"state": "live"})).await;
    assert_eq!(live.json(), json!({"state": "live"}));

    let with = |n: u8| json!({"state": "live", "item": {"n": n}});
    let phone = save(Kind::Admin, &live, with(1)).await;
    save(Kind::Admin, &live, with(1)).await;
    let removal = save(Kind::Writer, &phone, json!({"state": "live"})).await;
    assert_refused(&removal, "strangers may only like");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn writers_who_may_not_delete_add_the_same_tag() {
    let script = format!(
        "import {{ latest, record, union }} from 'rejoin';
        export const merge = record({{ tags: union }}, latest);
        {NO_DELETES}"
    );
    let forum = Forum::open(&script, &format!("--resolver posts --edits {PATIENT}")).await;
    let first = r#"{"tags": []}"#;
    forum.send(Kind::Writer, "PUT", "", &[], first).await;
    let read = forum.get("").await;
    let context = [("rejoin-context", read.header("rejoin-context"))];
    for to in [
        json!({"tags": ["gift"], "note": "a"}),
        json!({"tags": ["gift"], "note": "b", "paid": true}),
    ] {
        let body = json!({"from": read.json(), "to": to}).to_string();
        let saved = forum.send(Kind::Writer, "PATCH", "", &context, body).await;
        assert_eq!(saved.status, 204, "{saved:?}");
        assert_eq!(forum.get("").await.json(), to);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn stranger_cannot_use_up_the_additions_of_a_field() {
    let script = format!(
        "import {{ latest, record, union }} from 'rejoin';
        export const merge = record({{ likes: union }}, latest);
        {LIKES}"
    );
    let forum = Forum::open(&script, &format!("--resolver posts --edits {PATIENT}")).await;
    let save = async |kind, read: &Reply, likes: &[&str]| {
        let context = [("rejoin-context", read.header("rejoin-context"))];
        let to = json!({"author": "a", "likes": likes});
        let body = json!({"from": read.json(), "to": to}).to_string();
        forum.send(kind, "PATCH", "", &context, body).await
    };
    forum
        .send(Kind::Admin, "PUT", "", &[], r#"{"author": "a"}"#)
        .await;
    let first = forum.get("").await;
    for _ in 0..192 {
        let liked = save(Kind::Writer, &first, &["writer"]).await;
        assert!(liked.status < 300, "{liked:?}");
        save(Kind::Admin, &forum.get("").await, &[]).await;
    }
    assert_refused(
        &save(Kind::Writer, &first, &["writer"]).await,
        "very many saves",
    );
    let owners = save(Kind::Admin, &first, &["admin"]).await;
    assert_eq!(owners.json(), json!({"author": "a", "likes": ["admin"]}));
    let fresh = save(Kind::Writer, &owners, &["admin", "writer"]).await;
    assert!(fresh.status < 300, "{fresh:?}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_that_only_warns_also_warns_of_a_delete() {
    let forum = Forum::open(NO_DELETES, "--validator-warns").await;
    forum.send(Kind::Writer, "PUT", "", &[], "{}").await;
    let deleted = forum.send(Kind::Writer, "DELETE", "", &[], "").await;
    assert_eq!(deleted.status, 200, "{deleted:?}");
    let warning = deleted.header("rejoin-warning");
    assert!(warning.contains("nobody deletes"), "{deleted:?}");
}
