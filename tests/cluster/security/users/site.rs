//! One node whose access file has an issuer, and the tokens of its users.

use crate::buckets::deploy::Project;
use crate::harness::until;
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::http_client::{Http, Reply};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::{Value, json};

pub const SECRET: &[u8] = b"thirty-two bytes of a shared key";
const ISSUER: &str = r#"[issuers.app]
issuer = "https://login.example/"
keys_file = "keys.json"
require = { aud = "rejoin" }
blocked = ["mallory"]
grants = [
  { bucket = "lists", collection = "user:{sub}", may = ["read", "write"] },
  { bucket = "lists", collection = "team:{teams}", may = ["read", "write"] },
  { bucket = "lists", collection = "news", may = ["read"] },
  { bucket = "colons", collection = "{sub}", may = ["read"] },
  { bucket = "other", collection = "*", may = ["read", "write"] },
]
"#;
const BUCKETS: &str = "[lists]
n = 1
edits = true
rules = 'lists.js'
collection-separator = '/'
changes = '7d'
validator-limit.wall = '2s'
[colons]
n = 1
collection-separator = '::'
changes = '7d'
[hidden]
n = 1
collection-separator = '/'
";
const RULES: &str = r#"import { record, union, latest } from "rejoin";
export const merge = record({ tags: union }, latest);
export const validates = "stored";
export function validate(list, { caller }) {
  if (list?.tags?.includes("forbidden")) throw new Error(`not for ${caller}`);
}"#;

pub struct Site {
    pub node: SecuredNode,
    pub project: Project,
    pub http: Http,
}

pub fn encoded(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub fn claims(user: &str) -> Value {
    let exp = jiff::Timestamp::now().as_second() + 3_600;
    json!({"iss": "https://login.example/", "aud": ["x", "rejoin"], "sub": user, "exp": exp})
}

pub fn signed(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let message = [header, claims].map(|it| encoded(it.to_string())).join(".");
    format!("{message}.{}", encoded(sign(message.as_bytes())))
}

pub fn with_secret(secret: &[u8]) -> impl Fn(&[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    move |message| hmac::sign(&key, message).as_ref().to_vec()
}

pub fn token_with(claims: &Value) -> String {
    let header = json!({"alg": "HS256", "kid": "shared"});
    signed(&header, claims, with_secret(SECRET))
}

pub fn token(user: &str) -> String {
    token_with(&claims(user))
}

pub fn shared_key() -> Value {
    json!({"kty": "oct", "kid": "shared", "k": encoded(SECRET)})
}

impl Site {
    pub async fn open(requests_per_second: u32) -> Self {
        let node = SecuredNode::open(&[]).await;
        node.fill("plain").await;
        let mut project = Project::new(node.url());
        project.token = Some(node.token(Kind::Admin));
        project.write("lists.js", RULES);
        project.deploy(0, BUCKETS, "--accept").await;
        let http = Http::at(node.url());
        let site = Self {
            node,
            project,
            http,
        };
        site.set_keys(&[shared_key()]);
        let rate = format!("requests_per_second = {requests_per_second}\n");
        (site.node).write(&format!("{}{ISSUER}{rate}", site.node.file_text()));
        site.until_status(&token("first"), "lists/keys/user:first/k", 404)
            .await;
        site
    }

    pub fn set_keys(&self, keys: &[Value]) {
        let file = self.node.file().with_file_name("keys.json");
        std::fs::write(file, json!({"keys": keys}).to_string()).unwrap();
    }

    pub async fn until_status(&self, token: &str, path: &str, status: u16) {
        self.node.hang_up();
        until("the files are in force", async || {
            self.get(token, path).await.status == status
        })
        .await;
    }

    pub async fn send(
        &self,
        token: &str,
        line: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Reply {
        let bearer = format!("Bearer {token}");
        let own = [("authorization", &bearer[..]), ("rejoin-timeout", "20s")];
        let line = line.replacen(' ', " /v1/buckets/", 1);
        self.http.send(&line, &[&own, headers].concat(), body).await
    }

    pub async fn get(&self, token: &str, path: &str) -> Reply {
        self.send(token, &format!("GET {path}"), &[], String::new())
            .await
    }

    pub async fn save(
        &self,
        token: &str,
        path: &str,
        id: &str,
        context: &str,
        save: Value,
    ) -> Reply {
        let headers = [
            ("idempotency-key", id),
            ("rejoin-context", context),
            ("content-type", "application/json"),
            ("prefer", "return=minimal"),
        ];
        self.send(token, &format!("PATCH {path}"), &headers, save.to_string())
            .await
    }

    pub async fn create(&self, token: &str, path: &str, document: Value) -> Reply {
        let id = rand::random::<u64>().to_string();
        (self.save(token, path, &id, "", json!({"to": document}))).await
    }
}
