//! `rejoin watch`.

use crate::arguments::{Server, WatchArgs};
use crate::output::{key as key_json, print_json};
use crate::streams;
use rejoin_client::cluster::{Client, Options};
use rejoin_client::watch::WatchEvent;
use rejoin_core::escape::escape;
use serde_json::json;

/// Prints what changes until it is ended, or nobody reads it any more.
pub async fn run(asked: WatchArgs, server: &Server) -> anyhow::Result<()> {
    let options = Options {
        tls: server.trust.load()?,
        token: server.credential.load()?,
        ..Options::default()
    };
    let client = Client::with_options([&server.server], options).await?;
    let mut watch = client.watch(&asked.bucket).await?;
    errln!("watching {}", asked.bucket);
    for _ in 0..asked.limit.unwrap_or(u64::MAX) {
        let event = watch.next().await?;
        match server.json {
            true => print_json(&json_of(&event)),
            false => outln!("{}", line_of(&event)),
        }
        if streams::is_closed() {
            return Ok(());
        }
    }
    Ok(())
}

fn line_of(event: &WatchEvent) -> String {
    match event {
        WatchEvent::Resync { told_by } => {
            format!("(changes at {told_by} were missed, or the resolver changed: list the keys)")
        }
        WatchEvent::Changed {
            key,
            dots,
            standing,
            is_live,
            ..
        } => {
            let state = match (is_live, standing) {
                (false, _) => "deleted".to_owned(),
                (true, 1) => "stored".to_owned(),
                (true, standing) => format!("{standing} versions"),
            };
            format!("{}  {state}  {}", escape(key), dots.join(" "))
        }
    }
}

fn json_of(event: &WatchEvent) -> serde_json::Value {
    match event {
        WatchEvent::Resync { told_by } => json!({"event": "resync", "told_by": told_by}),
        WatchEvent::Changed {
            key,
            dots,
            standing,
            is_live,
            live_until_ms,
            told_by,
        } => {
            let mut shown = key_json(key);
            shown["event"] = json!("changed");
            shown["key_hex"] = json!(hex::encode(key));
            shown["is_live"] = json!(is_live);
            shown["live_until_ms"] = json!(live_until_ms);
            shown["standing"] = json!(standing);
            shown["dots"] = json!(dots);
            shown["told_by"] = json!(told_by);
            shown
        }
    }
}
