//! `rejoin bucket`.

pub mod conflicts;

use crate::arguments::{BucketCommand, BucketProperties, CreateBucket, Server, SetBucket};
use crate::connection::Connection;
use crate::key_value::ack_choice;
use crate::output::{print_json, short};
use crate::plugin::list::find;
use crate::progress::ProgressLine;
use anyhow::Context as _;
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::path::Path;

pub async fn run(command: BucketCommand, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    match command {
        BucketCommand::Create(create) => self::create(*create, &connection, server.json).await,
        BucketCommand::Set(set) => self::set(*set, &connection, server.json).await,
        BucketCommand::Describe { bucket } => {
            let asked = connection.request(proto::DescribeBucketRequest { bucket });
            let reply = connection.buckets().describe(asked).await?.into_inner();
            print(reply.bucket.as_slice(), server.json);
            Ok(())
        }
        BucketCommand::List => {
            let asked = connection.request(proto::ListBucketsRequest {});
            let reply = connection.buckets().list(asked).await?.into_inner();
            print(&reply.buckets, server.json);
            Ok(())
        }
        BucketCommand::Remove { bucket, force } => {
            remove(bucket, force, &connection, server.json).await
        }
        BucketCommand::Conflicts(asked) => {
            conflicts::conflicts(asked, &connection, server.json).await
        }
        BucketCommand::Validate(asked) => {
            conflicts::validate(asked, &connection, server.json).await
        }
    }
}

async fn create(create: CreateBucket, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let CreateBucket { bucket, properties } = create;
    properties.check_bound()?;
    let properties = Some(self::properties(properties, connection).await?);
    let asked = proto::CreateBucketRequest { bucket, properties };
    let reply = match asked
        .properties
        .as_ref()
        .and_then(|wanted| wanted.resolver.as_ref())
    {
        None => connection.buckets().create(connection.request(asked)).await,
        Some(_) => {
            let mut buckets = connection.buckets();
            let creating = buckets.create(connection.binding_request(asked));
            ProgressLine::new(json)
                .during("checking the resolver", creating)
                .await
        }
    };
    let reply = reply?.into_inner();
    print(reply.bucket.as_slice(), json);
    tell_reached(reply.nodes_reached, reply.nodes_total);
    if let Some(bucket) = &reply.bucket {
        tell_short(bucket, reply.nodes_total);
    }
    Ok(())
}

/// A bucket may be made before all the nodes are there that are to keep it.
fn tell_short(bucket: &proto::Bucket, nodes: u32) {
    let properties = bucket.properties.clone().unwrap_or_default();
    let (n, r, w) = (properties.n(), properties.r(), properties.w());
    if n <= nodes {
        return;
    }
    let name = &bucket.bucket;
    errln!("{name} keeps {nodes} of its {n} copies until other nodes join");
    if r.max(w) > nodes {
        errln!(
            "until then requests fail, since gets need r = {r} nodes and puts w = {w}; to use it now, `rejoin bucket set {name} --r {nodes} --w {nodes}`"
        );
    }
}

async fn set(set: SetBucket, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let paths = set.paths();
    anyhow::ensure!(
        !paths.is_empty(),
        "nothing is to be changed; name a property, as in `rejoin bucket set {} --ttl-ms 60000`",
        set.bucket
    );
    let properties = properties(set.properties, connection).await?;
    let asked = connection.binding_request(proto::UpdateBucketRequest {
        bucket: set.bucket.clone(),
        properties: Some(properties),
        update_mask: Some(prost_types::FieldMask { paths }),
    });
    let reply = connection.buckets().update(asked).await?.into_inner();
    let shown = |bucket: Option<proto::Bucket>| {
        let properties = bucket.and_then(|bucket| bucket.properties);
        as_json(&set.bucket, &properties.unwrap_or_default())
    };
    print_changes(&set.bucket, &shown(reply.before), &shown(reply.after), json);
    tell_reached(reply.nodes_reached, reply.nodes_total);
    Ok(())
}

/// Each property that has changed, as it was and as it is.
fn print_changes(bucket: &str, before: &Value, after: &Value, json: bool) {
    let fields = after.as_object().into_iter().flatten();
    let changed = fields.filter(|(name, now)| before[name.as_str()] != **now);
    let changed: Vec<(&String, &Value)> = changed.collect();
    if json {
        let change = |(name, now): &(&String, &Value)| {
            let change = json!({ "old": before[name.as_str()], "new": now });
            ((*name).clone(), change)
        };
        let changed: serde_json::Map<String, Value> = changed.iter().map(change).collect();
        return print_json(&json!({ "bucket": bucket, "changed": changed }));
    }
    for (name, now) in &changed {
        outln!("{name}: {} -> {now}", before[name.as_str()]);
    }
    if changed.is_empty() {
        outln!("{bucket} has these properties already; nothing has changed");
    }
}

impl SetBucket {
    /// The names of the properties that are set, unbound or reset.
    fn paths(&self) -> Vec<String> {
        let BucketProperties {
            n,
            r,
            w,
            pr,
            pw,
            ack,
            dw,
            resolver,
            resolver_params,
            resolver_fuel,
            last_write_wins,
            validator,
            validator_params,
            validator_fuel,
            resolver_limits,
            validator_limits,
            validator_warns,
            merge_on_put,
            value_bytes_max,
            value_bytes_warn,
            ttl_ms,
            retain_merges,
            retain_ms,
            retain_bytes,
            ancestors,
        } = &self.properties;
        let given = [
            ("n", n.is_some()),
            ("r", r.is_some()),
            ("w", w.is_some()),
            ("pr", pr.is_some()),
            ("pw", pw.is_some()),
            ("ack", ack.is_some()),
            ("dw", dw.is_some()),
            ("resolver", self.unbind_resolver),
            ("resolver.plugin", resolver.is_some()),
            ("resolver.params", resolver_params.is_some()),
            ("resolver.fuel", resolver_fuel.is_some()),
            ("policy", *last_write_wins),
            ("validator", self.unbind_validator),
            ("validator.plugin", validator.is_some()),
            ("validator.params", validator_params.is_some()),
            ("validator.fuel", validator_fuel.is_some()),
            ("validator_mode", *validator_warns),
            ("merge_on_put", merge_on_put.is_some()),
            ("value_bytes_max", value_bytes_max.is_some()),
            ("value_bytes_warn", value_bytes_warn.is_some()),
            ("ttl_ms", ttl_ms.is_some()),
            ("retain_merges", retain_merges.is_some()),
            ("retain_ms", retain_ms.is_some()),
            ("retain_bytes", retain_bytes.is_some()),
            ("ancestors", ancestors.is_some()),
        ];
        let given = given.into_iter().filter(|(_, is_given)| *is_given);
        let mut paths: Vec<String> = given.map(|(path, _)| path.to_owned()).collect();
        let limits = |field: &str, named: &[(String, String)]| {
            let paths = named.iter().map(|(name, _)| format!("{field}.{name}"));
            paths.collect::<Vec<String>>()
        };
        paths.extend(limits("resolver_limits", resolver_limits));
        paths.extend(limits("validator_limits", validator_limits));
        paths.extend(self.reset.iter().cloned());
        paths
    }
}

impl BucketProperties {
    /// A new bucket has no plugin yet that params, fuel or limits could be for.
    fn check_bound(&self) -> anyhow::Result<()> {
        let is_for_resolver = self.resolver_params.is_some()
            || self.resolver_fuel.is_some()
            || !self.resolver_limits.is_empty();
        anyhow::ensure!(
            self.resolver.is_some() || !is_for_resolver,
            "params, fuel and limits of a resolver need one; give --resolver"
        );
        let is_for_validator = self.validator_params.is_some()
            || self.validator_fuel.is_some()
            || !self.validator_limits.is_empty()
            || self.validator_warns;
        anyhow::ensure!(
            self.validator.is_some() || !is_for_validator,
            "params, fuel, limits and warnings of a validator need one; give --validator"
        );
        Ok(())
    }
}

async fn remove(
    bucket: String,
    force: bool,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let asked = proto::RemoveBucketRequest {
        bucket: bucket.clone(),
        force,
    };
    let asked = connection.request(asked);
    let reply = connection.buckets().remove(asked).await?.into_inner();
    let (reached, total) = (reply.nodes_reached, reply.nodes_total);
    match json {
        true => print_json(&json!({
            "bucket": bucket, "removed": true, "nodes_reached": reached, "nodes_total": total,
        })),
        false => outln!("removed {bucket}; what it held goes from the disks in the background"),
    }
    tell_reached(reached, total);
    Ok(())
}

fn tell_reached(reached: u32, total: u32) {
    if reached < total {
        errln!("{reached} of {total} nodes know it; the others learn it when they can be reached");
    }
}

async fn properties(
    create: BucketProperties,
    connection: &Connection,
) -> anyhow::Result<proto::Properties> {
    let resolver = binding(
        create.resolver.as_deref(),
        create.resolver_params.as_deref(),
        create.resolver_fuel,
        connection,
    );
    let resolver = resolver.await?;
    let validator = binding(
        create.validator.as_deref(),
        create.validator_params.as_deref(),
        create.validator_fuel,
        connection,
    );
    let policy = match create.last_write_wins {
        true => proto::Policy::LastWriteWins,
        false => proto::Policy::Unspecified,
    };
    let validator_mode = match create.validator_warns {
        true => proto::ValidatorMode::Warn,
        false => proto::ValidatorMode::Unspecified,
    };
    Ok(proto::Properties {
        resolver_limits: limits(&create.resolver_limits)?,
        validator_limits: limits(&create.validator_limits)?,
        validator_mode: validator_mode.into(),
        n: create.n,
        r: create.r,
        w: create.w,
        pr: create.pr,
        pw: create.pw,
        dw: create.dw,
        ack: ack_choice(create.ack).into(),
        policy: policy.into(),
        resolver,
        validator: validator.await?,
        merge_on_put: create.merge_on_put,
        value_bytes_max: create.value_bytes_max,
        value_bytes_warn: create.value_bytes_warn,
        ttl_ms: create.ttl_ms,
        retain_merges: create.retain_merges,
        retain_ms: create.retain_ms,
        retain_bytes: create.retain_bytes,
        ancestors: create.ancestors,
    })
}

/// None if nothing is limited by name.
fn limits(named: &[(String, String)]) -> anyhow::Result<Option<proto::GuestLimits>> {
    let mut limits = proto::GuestLimits::default();
    for (name, number) in named {
        let number = number.parse();
        let number = Some(number.with_context(|| format!("{name} has to be a whole number"))?);
        match name.as_str() {
            "memory_bytes" => limits.memory_bytes = number,
            "wall_ms" => limits.wall_ms = number,
            "output_bytes" => limits.output_bytes = number,
            "log_lines" => limits.log_lines = number,
            "fuel_per_second" => limits.fuel_per_second = number,
            _ => anyhow::bail!(
                "there is no limit {name:?}; give memory_bytes, wall_ms, output_bytes, log_lines or fuel_per_second"
            ),
        }
    }
    Ok((!named.is_empty()).then_some(limits))
}

pub(crate) async fn binding(
    plugin: Option<&str>,
    params: Option<&Path>,
    fuel: Option<u64>,
    connection: &Connection,
) -> anyhow::Result<Option<proto::Binding>> {
    if plugin.is_none() && params.is_none() && fuel.is_none() {
        return Ok(None);
    }
    let params = match params {
        Some(file) => std::fs::read(file).with_context(|| format!("reading {}", file.display()))?,
        None => Vec::new(),
    };
    Ok(Some(proto::Binding {
        plugin: match plugin {
            Some(plugin) => find(plugin, connection).await?,
            None => String::new(), // An update of the other parts names only them.
        },
        params: params.into(),
        fuel: fuel.unwrap_or(0),
    }))
}

fn print(buckets: &[proto::Bucket], json: bool) {
    for bucket in buckets {
        let properties = bucket.properties.clone().unwrap_or_default();
        let transition = bucket.transition.as_ref();
        if json {
            let mut shown = as_json(&bucket.bucket, &properties);
            shown["transition"] = transition.map_or(Value::Null, transition_as_json);
            shown["incident"] = bucket
                .incident
                .as_ref()
                .map_or(Value::Null, incident_as_json);
            print_json(&shown);
            continue;
        }
        outln!("{}", as_line(&bucket.bucket, &properties));
        if let Some(incident) = &bucket.incident {
            outln!("  warning: {}", one_line(&incident.message));
        }
        if let Some(open) = transition {
            outln!(
                "  n, r or w changed: {} of {} nodes have copied what they lack; until all have, reads wait for {} of {} replicas",
                open.nodes_complete,
                open.nodes_total,
                open.answers,
                open.replicas,
            );
        }
    }
    if buckets.is_empty() && !json {
        outln!("no buckets; create one with `rejoin bucket create NAME`");
    }
}

fn incident_as_json(incident: &proto::ResolverIncident) -> Value {
    json!({
        "is_quarantine": incident.is_quarantine,
        "grade": incident.grade,
        "node": incident.node,
        "evidence": incident.evidence,
        "message": incident.message,
    })
}

fn transition_as_json(open: &proto::QuorumTransition) -> Value {
    json!({
        "replicas": open.replicas,
        "answers": open.answers,
        "nodes_adopted": open.nodes_adopted,
        "nodes_complete": open.nodes_complete,
        "nodes_total": open.nodes_total,
    })
}

fn policy_name(properties: &proto::Properties) -> &'static str {
    match properties.policy() {
        proto::Policy::LastWriteWins => "last-write-wins",
        proto::Policy::Resolver => "resolver",
        proto::Policy::Siblings | proto::Policy::Unspecified => "siblings",
    }
}

fn ack_name(properties: &proto::Properties) -> &'static str {
    match properties.ack() {
        proto::Ack::Buffered => "buffered",
        proto::Ack::Durable | proto::Ack::Unspecified => "durable",
    }
}

fn as_json(name: &str, properties: &proto::Properties) -> Value {
    let binding = |binding: &Option<proto::Binding>| {
        binding.as_ref().map(|binding| {
            json!({
                "plugin": binding.plugin,
                "params_hex": hex::encode(&binding.params),
                "fuel": binding.fuel,
            })
        })
    };
    let limits = |limits: &Option<proto::GuestLimits>| {
        limits.as_ref().map(|limits| {
            json!({
                "memory_bytes": limits.memory_bytes(),
                "wall_ms": limits.wall_ms(),
                "output_bytes": limits.output_bytes(),
                "log_lines": limits.log_lines(),
                "fuel_per_second": limits.fuel_per_second(),
            })
        })
    };
    json!({
        "bucket": name,
        "n": properties.n(),
        "r": properties.r(),
        "w": properties.w(),
        "pr": properties.pr(),
        "pw": properties.pw(),
        "ack": ack_name(properties),
        "dw": properties.dw,
        "policy": policy_name(properties),
        "resolver": binding(&properties.resolver),
        "validator": binding(&properties.validator),
        "merge_on_put": properties.merge_on_put(),
        "value_bytes_max": properties.value_bytes_max(),
        "value_bytes_warn": properties.value_bytes_warn(),
        "ttl_ms": properties.ttl_ms(),
        "retain_merges": properties.retain_merges(),
        "retain_ms": properties.retain_ms(),
        "retain_bytes": properties.retain_bytes(),
        "ancestors": properties.ancestors(),
        "resolver_limits": limits(&properties.resolver_limits),
        "validator_limits": limits(&properties.validator_limits),
        "validator_warns": properties.validator_mode() == proto::ValidatorMode::Warn,
    })
}

fn as_line(name: &str, properties: &proto::Properties) -> String {
    let mut line = format!(
        "{name}: n={} r={} w={} {} {}",
        properties.n(),
        properties.r(),
        properties.w(),
        ack_name(properties),
        policy_name(properties),
    );
    if let Some(resolver) = &properties.resolver {
        line += &format!("={}", short(&resolver.plugin));
    }
    if let Some(validator) = &properties.validator {
        line += &format!(" validator={}", short(&validator.plugin));
    }
    for (name, primaries) in [("pr", properties.pr()), ("pw", properties.pw())] {
        if primaries > 0 {
            line += &format!(" {name}={primaries}");
        }
    }
    if let Some(dw) = properties.dw {
        line += &format!(" dw={dw}");
    }
    if properties.merge_on_put() {
        line += " merge-on-put";
    }
    if properties.ancestors() > 0 {
        line += &format!(" ancestors={}", properties.ancestors());
    }
    if properties.ttl_ms() > 0 {
        line += &format!(" ttl={}ms", properties.ttl_ms());
    }
    line
}
