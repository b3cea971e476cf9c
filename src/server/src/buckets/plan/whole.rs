//! The properties that a description of a whole bucket asks for, as a table of a deploy file gives it.
//!
//! Invariant: a property that it leaves out is wanted at the value that a new bucket would get, except where
//! `docs/reference/deploy-file.md#lines-that-are-left-out` says otherwise.

use super::{Planner, WantedProperties};
use crate::plugins::merging::MergeRequest;
use crate::plugins::shipped::{ShippedBuild, ShippedPlugin, find};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::names::Digest;
use rejoin_wire::bucket::encode;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

impl Planner<'_> {
    /// `rules` takes each of its roles that `asked` leaves open.
    pub(super) async fn described(
        &self,
        mut asked: proto::Properties,
        rules: &str,
    ) -> Result<WantedProperties, Status> {
        for binding in asked.resolver.iter_mut().chain(&mut asked.validator) {
            if !binding.plugin.is_empty() {
                binding.plugin = self.meant_by(&binding.plugin)?.to_string();
            }
        }
        if let Some(before) = &self.before {
            self.keep_what_is_left_out(&mut asked, before);
        }
        self.checks.bind_type(&mut asked).await?;
        if !rules.is_empty() {
            self.give_open_roles(&mut asked, rules).await?;
        }
        self.checks.bind_own_validator(&mut asked);
        for (role, binding, has_limits) in [
            ("resolver", &asked.resolver, asked.resolver_limits.is_some()),
            (
                "validator",
                &asked.validator,
                asked.validator_limits.is_some(),
            ),
        ] {
            if binding
                .as_ref()
                .map_or(has_limits, |it| it.plugin.is_empty())
            {
                let error = format!("it has properties of a {role}, but no {role}");
                return Err(status::invalid(Reason::BadProperties, error));
            }
        }
        let merge_on_put = asked.merge_on_put;
        let mut wanted = self.created(asked, merge_on_put.into()).await?;
        wanted.merging = Some(merge_on_put.into()); // It is no restore.
        if let Some(before) = &self.before {
            wanted.warnings.clear(); // They are about the defaults of a new bucket.
            if before.policy == wanted.properties.policy && self.keeps_merging(before, merge_on_put)
            {
                wanted.properties.merge_on_put = before.merge_on_put;
                wanted.merging = None;
            }
        }
        Ok(wanted)
    }

    /// Whether an unchanged policy needs no law check. Only a check can turn on what an operator has turned off.
    fn keeps_merging(&self, before: &Properties, asked: Option<bool>) -> bool {
        let catalog = self.checks.catalog();
        match (asked, before.policy.resolver()) {
            (Some(asked), _) => asked == before.merge_on_put,
            (None, None) => false,
            (None, Some(resolver)) => {
                self.checks.inherited_request(before) != MergeRequest::from(Some(false))
                    || before.merges_edits()
                    || catalog.upload_finding(resolver).is_some()
            }
        }
    }

    fn keep_what_is_left_out(&self, asked: &mut proto::Properties, before: &Properties) {
        let node = &self.host.node;
        let current = encode(before);
        // With the usual defaults, every request to the bucket would fail.
        if node.nodes_total() == 1 {
            asked.r = asked.r.or(current.r.filter(|r| *r == 1));
            asked.w = asked.w.or(current.w.filter(|w| *w == 1));
        }
        if !node.store.is_durable() && asked.ack() == proto::Ack::Unspecified {
            asked.ack = current.ack;
        }
        if asked.request_ids.is_empty() {
            asked.request_ids = current.request_ids;
        }
        if let Some(bound) =
            self.bound_version(&asked.r#type, ShippedPlugin::by_type(&asked.r#type))
            && before.is_typed()
        {
            asked.resolver.get_or_insert_default().plugin = bound.to_string();
            asked.r#type = current.r#type;
        }
    }

    async fn give_open_roles(
        &self,
        asked: &mut proto::Properties,
        rules: &str,
    ) -> Result<(), Status> {
        let digest = self.meant_by(rules)?;
        self.checks.provide(digest).await?;
        let is_open = |binding: &Option<proto::Binding>| {
            binding.as_ref().is_none_or(|it| it.plugin.is_empty())
        };
        let catalog = self.checks.catalog();
        let resolves = catalog.plugin(digest).is_some_and(|it| it.is_resolver);
        // A resolver that validates gets that role too, as any other does.
        let role = if resolves
            && is_open(&asked.resolver)
            && asked.policy() != proto::Policy::LastWriteWins
        {
            &mut asked.resolver
        } else if self.checks.validates(digest) && is_open(&asked.validator) {
            &mut asked.validator
        } else {
            let label = self.checks.label(digest);
            let error =
                format!("other lines leave no role to {label}; remove `rules`, or those lines");
            return Err(status::invalid(Reason::BadProperties, error));
        };
        role.get_or_insert_default().plugin = digest.to_string();
        Ok(())
    }

    fn meant_by(&self, label: &str) -> Result<Digest, Status> {
        let found = find(&self.checks.catalog(), label)?;
        let shipped =
            ShippedPlugin::by_name(label).filter(|_| ShippedBuild::by_digest(found).is_some());
        Ok(self.bound_version(label, shipped).unwrap_or(found))
    }

    /// A built-in plugin keeps the version that is bound: to change that is the job of `rejoin plugin upgrade`.
    fn bound_version(&self, label: &str, shipped: Option<&ShippedPlugin>) -> Option<Digest> {
        let name = shipped?.name;
        let pin = label.split_once('@').and_then(|it| it.1.split('+').next());
        self.before.as_ref()?.plugins().find(|bound| {
            ShippedBuild::by_digest(*bound).is_some_and(|build| {
                build.name == name && pin.is_none_or(|pin| pin == build.version)
            })
        })
    }
}
