//! What a request asks for: its bucket, its plugin, and what else the audit log says of it.
//!
//! For most requests these are the fields `bucket` and `plugin`, and `build.rs` generates the code. The others are written here.
//!
//! Invariant: a request whose bucket is not found here passes no rule that needs a bucket.

use super::user_request::UserRequest;
use proto::change_request::Wish;
use rejoin_security::roles::Role;
use rejoin_wire::proto::v1 as proto;
use tonic::Streaming;

/// The parts of a request that authorization needs.
pub trait RequestScope {
    fn bucket(&self) -> Option<&str> {
        None
    }

    /// The plugin that it names, by digest or otherwise.
    fn plugin(&self) -> Option<&str> {
        None
    }

    /// A role in its bucket that it needs besides that of its rule.
    fn also(&self) -> Option<Role> {
        None
    }

    /// Whether an option makes it an administrator's request, which is audited whatever its rule says.
    fn is_privileged(&self) -> bool {
        false
    }

    /// None if no end user may send it.
    fn as_user(&self) -> Option<UserRequest<'_>> {
        None
    }

    /// Other details of the change; no keys and no values.
    fn detail(&self) -> Option<String> {
        None
    }
}

include!(concat!(env!("OUT_DIR"), "/scopes.rs"));

/// A stream's elements are authorized one by one.
impl<T> RequestScope for Streaming<T> {}

impl RequestScope for proto::GetRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn as_user(&self) -> Option<UserRequest<'_>> {
        Some(UserRequest::get(self))
    }
}

impl RequestScope for proto::ChangesRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn as_user(&self) -> Option<UserRequest<'_>> {
        Some(UserRequest::changes(self))
    }
}

impl RequestScope for proto::PutRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn also(&self) -> Option<Role> {
        role_for_condition(self.condition)
    }

    fn is_privileged(&self) -> bool {
        self.force
    }
}

impl RequestScope for proto::ApplyRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn as_user(&self) -> Option<UserRequest<'_>> {
        Some(UserRequest::apply(self))
    }

    fn also(&self) -> Option<Role> {
        role_for_condition(self.condition)
    }
}

impl RequestScope for proto::DeleteRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn as_user(&self) -> Option<UserRequest<'_>> {
        Some(UserRequest::delete(self))
    }

    fn also(&self) -> Option<Role> {
        role_for_condition(self.condition)
    }

    fn is_privileged(&self) -> bool {
        self.force
    }

    fn detail(&self) -> Option<String> {
        Some(format!("force={}", self.force))
    }
}

/// The outcome of a condition reveals what is stored.
fn role_for_condition(condition: i32) -> Option<Role> {
    (condition != i32::from(proto::Condition::Unspecified)).then_some(Role::Read)
}

impl RequestScope for proto::CreateBucketRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn detail(&self) -> Option<String> {
        let detail = self.properties.as_ref().map(bound)?;
        (!detail.is_empty()).then_some(detail)
    }
}

/// The plugins that properties name.
fn bound(properties: &proto::Properties) -> String {
    let resolver = properties.resolver.as_ref().map(|bound| &bound.plugin);
    let validator = properties.validator.as_ref().map(|bound| &bound.plugin);
    let bound = [("resolver", resolver), ("validator", validator)];
    let bound = bound.into_iter();
    let bound = bound.filter_map(|(role, plugin)| Some(format!("{role}={}", plugin?)));
    bound.collect::<Vec<String>>().join(" ")
}

impl RequestScope for proto::UpdateBucketRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn detail(&self) -> Option<String> {
        let mask = self.update_mask.as_ref();
        let names = mask.map(|mask| mask.paths.join(",")).unwrap_or_default();
        let bound = self.properties.as_ref().map(bound).unwrap_or_default();
        let detail = format!("set={names} {bound}");
        Some(detail.trim_end().to_owned())
    }
}

impl RequestScope for proto::ApplyPlanRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn detail(&self) -> Option<String> {
        let wanted = self.wanted.as_ref()?;
        let bound = wanted.properties.as_ref().map(bound).unwrap_or_default();
        let detail = format!("dry_run={} rules={} {bound}", self.dry_run, wanted.rules);
        Some(detail.trim_end().to_owned())
    }
}

impl RequestScope for proto::RemoveBucketRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn detail(&self) -> Option<String> {
        Some(format!("force={}", self.force))
    }
}

impl RequestScope for proto::InboxResolveRequest {
    fn bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn plugin(&self) -> Option<&str> {
        Some(&self.resolver.as_ref()?.plugin)
    }
}

impl RequestScope for proto::ReadPluginRequest {
    fn plugin(&self) -> Option<&str> {
        Some(&self.digest)
    }
}

impl RequestScope for proto::ChangeRequest {
    fn detail(&self) -> Option<String> {
        let named = |group: &proto::NodeGroup| {
            let zone = (!group.zone.is_empty()).then(|| format!("zone {:?}", group.zone));
            group
                .nodes
                .iter()
                .cloned()
                .chain(zone)
                .collect::<Vec<_>>()
                .join(" ")
        };
        let wish = match self.wish.as_ref()? {
            Wish::Join(nodes) => format!("join {}", nodes.nodes.join(" ")),
            Wish::Leave(node) => format!("leave {node}"),
            Wish::Remove(node) => format!("remove {node}"),
            Wish::JoinGroup(group) => format!("join {}", named(group)),
            Wish::LeaveGroup(group) => format!("leave {}", named(group)),
            Wish::RemoveGroup(group) => format!("remove {}", named(group)),
            Wish::Replace(names) => format!("replace {} by {}", names.gone, names.new),
            Wish::Resize(to) => {
                let weight = to.weight.map(|weight| format!(" to weight {weight}"));
                let zone = to.zone.as_ref().map(|zone| format!(" in zone {zone:?}"));
                let (weight, zone) = (weight.unwrap_or_default(), zone.unwrap_or_default());
                format!("resize {}{weight}{zone}", to.node)
            }
            Wish::Cancel(_) => "cancel".to_owned(),
        };
        let stage = match self.commit {
            true => "commit",
            false => "plan",
        };
        Some(format!("{stage}: {wish}, force={}", self.force))
    }
}

impl RequestScope for proto::SetPolicyRequest {
    fn detail(&self) -> Option<String> {
        let said = |name: &str, value: Option<String>| Some(format!("{name}={} ", value?));
        let said = [
            said("auto_join", self.auto_join.map(|yes| yes.to_string())),
            said(
                "replace_after_ms",
                self.replace_after_ms.map(|ms| ms.to_string()),
            ),
            said("paused", self.paused.map(|yes| yes.to_string())),
        ];
        let said: String = said.into_iter().flatten().collect();
        Some(said.trim_end().to_owned())
    }
}

impl RequestScope for proto::AcceptLossRequest {
    fn detail(&self) -> Option<String> {
        Some(format!("force={}", self.force))
    }
}
