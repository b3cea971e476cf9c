//! `rejoin bucket`.

pub mod conflicts;
mod upgrade;
pub(crate) mod views;

use crate::arguments::bucket::{GuestLimit, ack_choice, quorum_choice};
use crate::arguments::{BucketCommand, BucketProperties, CreateBucket, Server, SetBucket};
use crate::connection::Connection;
use crate::output::{Format, each, warn_all, warn_unreached};
use crate::plugin::list::binding;
use crate::progress::ProgressLine;
use crate::staging::when_staged;
use rejoin_wire::proto::v1 as proto;
use views::{BucketView, ChangesView, CreationView, RemovalView};

pub async fn run(command: BucketCommand, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let format = server.format();
    match command {
        BucketCommand::Create(create) => self::create(*create, &connection, format).await?,
        BucketCommand::Set(set) => self::set(*set, &connection, format).await?,
        BucketCommand::Describe { bucket } => {
            let bucket = describe(bucket, &connection).await?;
            let names = connection.plugin_names(format).await;
            format.print(&BucketView::new(&bucket, &names));
        }
        BucketCommand::List => {
            let request = connection.request(proto::ListBucketsRequest {});
            let reply = connection.buckets().list(request).await?.into_inner();
            let if_empty = "no buckets; create one with `rejoin bucket create NAME`";
            let names = connection.plugin_names(format).await;
            let views = each(&reply.buckets, |bucket| BucketView::new(bucket, &names));
            format.print_table(&views, BucketView::table, if_empty);
        }
        BucketCommand::Remove { bucket, force } => {
            let name = bucket.clone();
            let request = connection.request(proto::RemoveBucketRequest { bucket, force });
            let reply = connection.buckets().remove(request).await?.into_inner();
            format.print(&RemovalView::new(&reply, name));
            warn_unreached(reply.nodes_reached, reply.nodes_total);
        }
        BucketCommand::Conflicts(arguments) => {
            conflicts::conflicts(arguments, &connection, format).await?
        }
        BucketCommand::Upgrade { bucket } => {
            upgrade::run(describe(bucket, &connection).await?, &connection, server).await?
        }
        BucketCommand::Validate(arguments) => {
            conflicts::validate(arguments, &connection, format).await?
        }
    }
    Ok(())
}

/// The properties of an existing bucket.
pub async fn fetch_properties(
    bucket: &str,
    connection: &Connection,
) -> anyhow::Result<proto::Properties> {
    let bucket = describe(bucket.to_owned(), connection).await?;
    Ok(bucket.properties.unwrap_or_default())
}

async fn describe(bucket: String, connection: &Connection) -> anyhow::Result<proto::Bucket> {
    let request = connection.request(proto::DescribeBucketRequest { bucket });
    let reply = connection.buckets().describe(request).await?.into_inner();
    Ok(reply.bucket.unwrap_or_default())
}

async fn create(
    create: CreateBucket,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let given = create.properties.clone();
    let data_type = create.data_type.clone();
    let has_resolver = given.resolver.is_some() || data_type.is_some();
    // Checking a plugin, or installing a shipped one, takes longer than other requests.
    let has_plugin = has_resolver || given.validator.is_some();
    let asked = create.with_fixed(new_properties(given, data_type, connection).await?);
    let request = proto::CreateBucketRequest {
        bucket: create.bucket,
        properties: Some(asked),
        allow_unlawful: create.properties.allow_unlawful,
    };
    let reply = if has_plugin {
        let attempt = || async {
            let request = connection.binding_request(request.clone());
            connection.buckets().create(request).await
        };
        let reply = when_staged(attempt, |_| ());
        let progress = ProgressLine::new(format);
        let role = if has_resolver {
            "resolver"
        } else {
            "validator"
        };
        progress
            .during(&format!("checking the {role}"), reply)
            .await
    } else {
        connection
            .buckets()
            .create(connection.request(request))
            .await
    };
    let reply = reply?.into_inner();
    let bucket = reply.bucket.unwrap_or_default();
    let names = connection.plugin_names(format).await;
    format.print(&CreationView(BucketView::new(&bucket, &names)));
    warn_all(&reply.warnings);
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    warn_too_few_nodes(
        &bucket.bucket,
        &bucket.properties.unwrap_or_default(),
        reply.nodes_total,
    );
    Ok(())
}

/// A bucket may be made before all the nodes are there that are to keep it.
pub(crate) fn warn_too_few_nodes(name: &str, properties: &proto::Properties, nodes: u32) {
    let (n, r, w) = (properties.n(), properties.r(), properties.w());
    if n <= nodes {
        return;
    }
    errln!("{name} keeps {nodes} of its {n} copies until other nodes join");
    if r.max(w) > nodes {
        errln!(
            "until then requests fail, since gets need r = {r} nodes and puts w = {w}; to use it now, `rejoin bucket set {name} --r {nodes} --w {nodes}`"
        );
    }
}

async fn set(set: SetBucket, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let paths = set.paths();
    anyhow::ensure!(
        !paths.is_empty(),
        "nothing to change; name a property, as in `rejoin bucket set {} --ttl 1h`",
        set.bucket
    );
    if let Some(path) = set.reset.iter().find(|path| set.is_set(path)) {
        anyhow::bail!("--reset names {path}, which another option sets; remove one of them");
    }
    let allow_unlawful = set.properties.allow_unlawful;
    let properties = proto::Properties {
        edits: set.edits,
        ..properties(set.properties, connection).await?
    };
    let request = proto::UpdateBucketRequest {
        bucket: set.bucket.clone(),
        properties: Some(properties),
        update_mask: Some(prost_types::FieldMask { paths }),
        allow_unlawful,
        accept: set.accept,
    };
    let attempt = || async {
        let request = connection.binding_request(request.clone());
        connection.buckets().update(request).await
    };
    let reply = when_staged(attempt, |_| ());
    let reply = ProgressLine::new(format).during("checking the change", reply);
    let reply = reply.await?.into_inner();
    let names = connection.plugin_names(format).await;
    format.print(&ChangesView::new(&reply, set.bucket, &names));
    if let Some(proto::Bucket {
        bucket,
        properties: Some(after),
        ..
    }) = &reply.after
    {
        warn_too_few_nodes(bucket, after, reply.nodes_total);
    }
    warn_all(&reply.warnings);
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    Ok(())
}

impl CreateBucket {
    /// Adds the properties that only a new bucket takes, except its type.
    pub(crate) fn with_fixed(&self, properties: proto::Properties) -> proto::Properties {
        proto::Properties {
            edits: self.edits,
            exact: self.exact.then_some(true),
            collection_separator: self.collection_separator.clone().unwrap_or_default(),
            request_ids: self.request_ids.clone().unwrap_or_default(),
            ..properties
        }
    }
}

impl SetBucket {
    /// The names of the properties that are set, unbound or reset.
    fn paths(&self) -> Vec<String> {
        [self.given_paths(), self.reset.clone()].concat()
    }

    fn is_set(&self, path: &str) -> bool {
        self.given_paths().iter().any(|given| given == path)
    }

    fn given_paths(&self) -> Vec<String> {
        let BucketProperties {
            n,
            r,
            w,
            pr,
            pw,
            ack,
            dw,
            write_tokens,
            keep_request_ids_ms,
            replicas_per_zone,
            quorum,
            write_zones,
            resolver,
            resolver_params,
            resolver_fuel,
            allow_unlawful: _,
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
            keep_expiry,
            retain_merges,
            retain_ms,
            retain_bytes,
            ancestors,
            changes_ms,
            changes_bytes,
        } = &self.properties;
        let given = [
            ("edits", self.edits.is_some()),
            ("n", n.is_some()),
            ("r", r.is_some()),
            ("w", w.is_some()),
            ("pr", pr.is_some()),
            ("pw", pw.is_some()),
            ("ack", ack.is_some()),
            ("dw", dw.is_some()),
            ("write_tokens", write_tokens.is_some()),
            ("keep_request_ids_ms", keep_request_ids_ms.is_some()),
            ("replicas_per_zone", replicas_per_zone.is_some()),
            ("quorum", quorum.is_some()),
            ("write_zones", write_zones.is_some()),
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
            ("keep_expiry", keep_expiry.is_some()),
            ("retain_merges", retain_merges.is_some()),
            ("retain_ms", retain_ms.is_some()),
            ("retain_bytes", retain_bytes.is_some()),
            ("ancestors", ancestors.is_some()),
            ("changes_ms", changes_ms.is_some()),
            ("changes_bytes", changes_bytes.is_some()),
        ];
        let given = given.into_iter().filter(|(_, is_given)| *is_given);
        let mut paths: Vec<String> = given.map(|(path, _)| path.to_owned()).collect();
        let limits = |field: &str, given: &[GuestLimit]| {
            let paths = given
                .iter()
                .map(|limit| format!("{field}.{}", limit.field()));
            paths.collect::<Vec<String>>()
        };
        paths.extend(limits("resolver_limits", resolver_limits));
        paths.extend(limits("validator_limits", validator_limits));
        paths
    }
}

impl BucketProperties {
    /// A new bucket has no plugin yet that params, fuel or limits could be for.
    fn check_bound(&self, has_type: bool) -> anyhow::Result<()> {
        let is_for_resolver = self.resolver_params.is_some()
            || self.resolver_fuel.is_some()
            || !self.resolver_limits.is_empty();
        anyhow::ensure!(
            self.resolver.is_some() || has_type || !is_for_resolver,
            "params, fuel and limits need a resolver; give --resolver"
        );
        let is_for_validator = self.validator_params.is_some()
            || self.validator_fuel.is_some()
            || !self.validator_limits.is_empty()
            || self.validator_warns;
        anyhow::ensure!(
            self.validator.is_some() || !is_for_validator,
            "params, fuel, limits and warnings need a validator; give --validator"
        );
        Ok(())
    }
}

/// The properties of a bucket that is to be created.
pub(crate) async fn new_properties(
    given: BucketProperties,
    data_type: Option<String>,
    connection: &Connection,
) -> anyhow::Result<proto::Properties> {
    given.check_bound(data_type.is_some())?;
    Ok(proto::Properties {
        // The node finds the plugin, because it skips a plain resolver that has the name of a shipped type.
        r#type: data_type.unwrap_or_default(),
        ..properties(given, connection).await?
    })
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
    Ok(proto::Properties {
        resolver,
        validator: validator.await?,
        ..settings_of(&create)
    })
}

/// The given properties, without the bindings of plugins.
pub(crate) fn settings_of(create: &BucketProperties) -> proto::Properties {
    let policy = match create.last_write_wins {
        true => proto::Policy::LastWriteWins,
        false => proto::Policy::Unspecified,
    };
    let validator_mode = match create.validator_warns {
        true => proto::ValidatorMode::Warn,
        false => proto::ValidatorMode::Unspecified,
    };
    proto::Properties {
        resolver_limits: limits(&create.resolver_limits),
        validator_limits: limits(&create.validator_limits),
        validator_mode: validator_mode.into(),
        n: create.n,
        r: create.r,
        w: create.w,
        pr: create.pr,
        pw: create.pw,
        dw: create.dw,
        write_tokens: create.write_tokens,
        keep_request_ids_ms: create.keep_request_ids_ms,
        replicas_per_zone: create.replicas_per_zone,
        quorum: quorum_choice(create.quorum).into(),
        write_zones: create.write_zones,
        ack: ack_choice(create.ack).into(),
        policy: policy.into(),
        merge_on_put: create.merge_on_put,
        value_bytes_max: create.value_bytes_max,
        value_bytes_warn: create.value_bytes_warn,
        ttl_ms: create.ttl_ms,
        keep_expiry: create.keep_expiry,
        retain_merges: create.retain_merges,
        retain_ms: create.retain_ms,
        retain_bytes: create.retain_bytes,
        ancestors: create.ancestors,
        changes_ms: create.changes_ms,
        changes_bytes: create.changes_bytes,
        ..proto::Properties::default()
    }
}

/// None if nothing is limited.
fn limits(given: &[GuestLimit]) -> Option<proto::GuestLimits> {
    let mut limits = proto::GuestLimits::default();
    for limit in given {
        match *limit {
            GuestLimit::WallMs(ms) => limits.wall_ms = Some(ms),
            GuestLimit::MemoryBytes(bytes) => limits.memory_bytes = Some(bytes),
            GuestLimit::OutputBytes(bytes) => limits.output_bytes = Some(bytes),
            GuestLimit::LogLines(lines) => limits.log_lines = Some(lines),
            GuestLimit::FuelPerSecond(fuel) => limits.fuel_per_second = Some(fuel),
        }
    }
    (!given.is_empty()).then_some(limits)
}
