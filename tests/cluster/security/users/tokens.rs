//! Which tokens a node accepts, and from where it takes their keys.

use super::site::{
    SECRET, Site, claims, encoded, shared_key, signed, token, token_with, with_secret,
};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

const KEY: &str = "lists/keys/news/none";

fn edwards() -> (Value, impl Fn(&[u8]) -> Vec<u8>) {
    let pair = Ed25519KeyPair::from_seed_unchecked(&rand::random::<[u8; 32]>()).unwrap();
    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": encoded(pair.public_key())});
    (key, move |message: &[u8]| {
        pair.sign(message).as_ref().to_vec()
    })
}

#[tokio::test]
async fn each_fault_of_a_token_is_named() {
    let site = Site::open(10_000).await;
    let now = jiff::Timestamp::now().as_second();
    let with = |claim: &str, value: Value| {
        let mut claims = claims("ann");
        claims[claim] = value;
        token_with(&claims)
    };
    let headed =
        |header: Value, secret: &[u8]| signed(&header, &claims("ann"), with_secret(secret));
    let own_key = json!({"kty": "oct", "k": encoded([7; 32])});
    for (token, wanted) in [
        (with("iss", Value::Null), "`iss`"),
        (with("iss", json!("https://login.example")), "`iss`"),
        (with("exp", Value::Null), "`exp`"),
        (with("exp", json!("never")), "`exp`"),
        (with("nbf", json!(now + 3_000)), "`nbf`"),
        (with("sub", json!(7)), "`sub`"),
        (with("sub", json!("")), "`sub`"),
        (with("sub", json!("x".repeat(125))), "`sub`"),
        (with("sub", json!("mallory")), "blocked"),
        (with("aud", Value::Null), "`aud`"),
        (with("aud", json!("rejoin2")), "`aud`"),
        (with("pad", json!("x".repeat(6_200))), "8192 bytes"),
        (
            headed(json!({"alg": "HS256", "kid": "new"}), SECRET),
            "`kid`",
        ),
        (
            headed(json!({"alg": "HS256", "jwk": own_key}), &[7; 32]),
            "signature",
        ),
        (headed(json!({"alg": "RS256"}), SECRET), "`alg`"),
        (
            signed(&json!({"alg": "none"}), &claims("ann"), |_| Vec::new()),
            "not a signed",
        ),
        ("a.b.c".to_owned(), "not a signed"),
    ] {
        let problem = site.get(&token, KEY).await.is_problem(401, "INVALID_TOKEN");
        assert!(
            problem["detail"].as_str().unwrap().contains(wanted),
            "{wanted}: {problem}"
        );
    }
    (site.get(&with("exp", json!(now - 10)), KEY).await).is_problem(401, "EXPIRED_TOKEN");
    for token in [
        with("sub", json!("x".repeat(124))),
        with("pad", json!("x".repeat(5_900))),
    ] {
        assert_eq!(site.get(&token, KEY).await.status, 404);
    }
    site.node.end().await;
}

#[tokio::test]
async fn a_changed_keys_file_applies_to_tokens_that_were_accepted_before() {
    let site = Site::open(10_000).await;
    let old = token("ann");
    assert_eq!(site.get(&old, KEY).await.status, 404);
    let random = SystemRandom::new();
    let kind = &ECDSA_P256_SHA256_FIXED_SIGNING;
    let secret = EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap();
    let pair = EcdsaKeyPair::from_pkcs8(kind, secret.as_ref(), &random).unwrap();
    let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
    let curve = json!({"kty": "EC", "crv": "P-256", "x": encoded(x), "y": encoded(y)});
    let (public, sign) = edwards();
    let short = json!({"kty": "oct", "k": encoded([7; 31])});
    site.set_keys(&[json!({"kty": "new"}), short, curve, public.clone()]);
    site.until_status(&old, KEY, 401).await;

    let ann = claims("ann");
    let by_curve = |message: &[u8]| pair.sign(&random, message).unwrap().as_ref().to_vec();
    let public = public["x"].as_str().unwrap().as_bytes();
    for (token, status) in [
        (signed(&json!({"alg": "ES256"}), &ann, by_curve), 404),
        (
            signed(&json!({"alg": "EdDSA", "kid": "ed"}), &ann, sign),
            404,
        ),
        (
            signed(&json!({"alg": "EdDSA", "kid": "ed"}), &ann, edwards().1),
            401,
        ),
        (
            signed(&json!({"alg": "HS256"}), &ann, with_secret(&[7; 31])),
            401,
        ),
        (
            signed(
                &json!({"alg": "HS256", "kid": "ed"}),
                &ann,
                with_secret(public),
            ),
            401,
        ),
    ] {
        assert_eq!(site.get(&token, KEY).await.status, status, "{token}");
    }
    site.set_keys(&[]);
    let check = format!("token check {}", site.node.file().display());
    assert!(site.project.run(1, &check).await.errors.contains("no key"));
    site.node.end().await;
}

#[tokio::test]
async fn fetched_keys_come_without_redirects_secrets_or_excess() {
    let site = Site::open(10_000).await;
    let (public, sign) = edwards();
    let signed = signed(&json!({"alg": "EdDSA"}), &claims("ann"), sign);
    let keys = json!({"keys": [public, shared_key()]}).to_string();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = [0; 1024];
            let length = stream.read(&mut head).await.unwrap();
            let (status, padding) = match &head[..length] {
                it if it.starts_with(b"GET /moved") => ("302 Found\r\nlocation: /good", 0),
                it if it.starts_with(b"GET /long") => ("200 OK", 300_000),
                _ => ("200 OK", 0),
            };
            let padding = " ".repeat(padding);
            let answer = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{keys}{padding}");
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    let file = site.node.file_text();
    for (path, status) in [("moved", 503), ("good", 404), ("long", 503), ("good", 404)] {
        let source = format!("keys_url = 'http://{address}/{path}'");
        (site.node).write(&file.replace(r#"keys_file = "keys.json""#, &source));
        site.until_status(&signed, KEY, status).await;
    }
    (site.get(&token("ann"), KEY).await).is_problem(401, "INVALID_TOKEN");
    serving.abort();
    site.node.end().await;
}
