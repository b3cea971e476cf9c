//! `rejoin deploy --print`: the file for the buckets that a cluster has.
//!
//! Invariant: deploying that file to the same cluster changes nothing.

use super::file::{PARAMS, RESOLVER, ROLES, RULES, VALIDATOR, binding};
use super::report::rebound;
use super::rules::RuleBook;
use crate::bucket::views::{SettingChange, changed_settings};
use crate::plugin_names::reference;
use rejoin_core::bucket::Properties;
use rejoin_core::names::Digest;
use rejoin_server::plugins::shipped::ShippedBuild;
use rejoin_wire::bucket::encode;
use rejoin_wire::proto::v1 as proto;
use toml::{Table, Value};

const HEADER: &str =
    "# To keep a script beside this file: rejoin plugin inspect NAME@VERSION --source > NAME.js\n";

pub fn file_of(book: &RuleBook) -> String {
    let mut text = String::new();
    for bucket in &book.buckets {
        let name = &bucket.bucket;
        let quote = if name.contains('.') { "\"" } else { "" };
        text += &format!("\n[{quote}{name}{quote}]\n");
        for (property, value) in lines_of(bucket, book) {
            text += &format!("{property} = {value}\n");
        }
    }
    if text.contains('@') {
        format!("{HEADER}{text}")
    } else {
        text.trim_start().to_owned()
    }
}

fn lines_of(bucket: &proto::Bucket, book: &RuleBook) -> Vec<(String, Value)> {
    let mut has = bucket.properties.clone().unwrap_or_default();
    let mut lines: Vec<(String, Value)> = Vec::new();
    let is_shared =
        has.r#type.is_empty() && has.resolver.is_some() && has.resolver == has.validator;
    for role in [RESOLVER, VALIDATOR] {
        let Some(bound) = binding(&has, role).filter(|_| role == RESOLVER || !is_shared) else {
            continue;
        };
        let label = label_of(&bound.plugin, book);
        lines.push(match role {
            RESOLVER if is_shared => (RULES.to_owned(), label.into()),
            RESOLVER if has.r#type.is_empty() => (ROLES[role].to_owned(), label.into()),
            RESOLVER if label.contains('@') => ("type".to_owned(), label.into()),
            RESOLVER => ("type".to_owned(), has.r#type.clone().into()),
            _ => (ROLES[role].to_owned(), label.into()),
        });
        if !bound.params.is_empty() {
            lines.push((PARAMS[role].to_owned(), params_value(&bound.params)));
        }
    }
    if bucket.needs_edits_choice && !has.edits() {
        lines.push(("edits".to_owned(), false.into()));
    }
    let has_chosen_fuel = |role| {
        binding(&has, role).is_some_and(|bound| {
            let usual = book.status(&bound.plugin).map(|it| it.default_fuel);
            usual != Some(bound.fuel)
        })
    };
    let mut usual = rebound(&encode(&Properties::default()), &has, has_chosen_fuel);
    let merges = has.policy() != proto::Policy::Siblings;
    usual.merge_on_put = Some(merges && !bucket.is_merge_on_put_withheld);
    if has.replicas_per_zone() > 0 {
        has.n = usual.n;
    }
    for SettingChange { property, new, .. } in changed_settings(&usual, &has) {
        let Some(new) = new.filter(|_| !PARAMS.contains(&property.as_str())) else {
            continue;
        };
        let value = match (new.parse::<i64>(), new.parse::<bool>()) {
            _ if property == "collection-separator" => new.into(),
            (Ok(number), _) => number.into(),
            (_, Ok(flag)) => flag.into(),
            _ => new.into(),
        };
        lines.push(match property.as_str() {
            "policy" => ("last-write-wins".to_owned(), true.into()),
            // A limit is a part of its option's table.
            _ => (property.replace(' ', "."), value),
        });
    }
    lines
}

/// How a file names a plugin of this cluster.
fn label_of(digest: &str, book: &RuleBook) -> String {
    if let Some(build) = Digest::parse(digest).and_then(ShippedBuild::by_digest) {
        return build.name.to_owned();
    }
    let named = book.status(digest).and_then(|status| {
        let name = reference(status.plugin.as_ref()?);
        status.references.contains(&name).then_some(name)
    });
    named.unwrap_or_else(|| digest.to_owned())
}

/// A table if TOML can hold the same JSON, and otherwise the bytes.
fn params_value(params: &[u8]) -> Value {
    let json = serde_json::from_slice::<serde_json::Value>(params).ok();
    let table = json.and_then(|json| {
        let table: Table = serde_json::from_value(json.clone()).ok()?;
        (serde_json::to_value(&table).ok()? == json).then_some(table)
    });
    table.map_or_else(|| params.to_vec().into(), Value::Table)
}
