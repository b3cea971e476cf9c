//! `rejoin explain`: why a key reads as it does.

use crate::arguments::{KeyArgs, Server};
use crate::connection::Connection;
use crate::output::{MergeView, ResolvedView, SiblingView, ValueView, each, hex64, lines};
use crate::plugin_names::PluginNames;
use crate::readable::count;
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

pub async fn run(KeyArgs { bucket, key }: KeyArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let request = connection.request(proto::ExplainRequest { bucket, key });
    let reply = connection.cluster().explain(request).await?.into_inner();
    let format = server.format();
    let names = connection.plugin_names(format).await;
    format.print(&Explanation::new(&reply, reply.answer.as_ref(), &names));
    Ok(())
}

views! {
    struct Explanation from (reply: &proto::ExplainResponse, answer: Option<&proto::GetResponse>, names: &PluginNames) {
        partition: u32,
        n: u32,
        is_equal: bool,
        replicas: Vec<ReplicaView> = each(&reply.replicas, |replica| ReplicaView::new(replica, names)),
        resolved: Option<ResolvedView> = answer.map(|answer| ResolvedView::of(&answer.resolved, names)),
        values: Option<Vec<ValueView>> = answer.map(|answer| each(&answer.values, ValueView::new)),
        unanswered: String,
        conflicts: Vec<FieldView> = each(&reply.conflicts, FieldView::new),
        removed: Vec<FieldView> = each(&reply.removed, FieldView::new),
        steps: Vec<StepView> = each(&reply.steps, StepView::new),
        warnings: Vec<String>,
    }

    struct StepView from (step: &proto::SaveStep) {
        dot: String,
        saved_at_ms: u64,
        path: String,
        by: String,
        values: BTreeMap<String, String> = step.values.clone().into_iter().collect(),
    }

    struct FieldView from (field: &proto::FieldValues) {
        path: String,
        values: Vec<String>,
        chosen: Option<String>,
    }

    struct ReplicaView from (replica: &proto::ReplicaView, names: &PluginNames) {
        node: String,
        zone: String,
        role: &'static str = role(replica),
        unreached: String,
        object_hash: String = hex64(replica.object_hash),
        actors: u32,
        actor: String,
        siblings: Vec<SiblingView> = SiblingView::all(&replica.siblings, names),
        retained: Vec<MergeView> = each(&replica.retained, |merge| MergeView::new(merge, names)),
        hints: Vec<HintView> = each(&replica.hints, |hint| HintView::new(hint, names)),
    }

    struct HintView from (hint: &proto::HintView, names: &PluginNames) {
        home: String,
        siblings: Vec<SiblingView> = SiblingView::all(&hint.siblings, names),
    }
}

impl Display for Explanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let equal = match self.is_equal {
            true => "all primaries agree",
            false => "the primaries differ, or some did not answer",
        };
        writeln!(
            f,
            "partition {}, {}; {equal}",
            self.partition,
            count(self.n, "replica")
        )?;
        for replica in &self.replicas {
            replica.fmt(f)?;
        }
        if !self.removed.is_empty() {
            writeln!(f, "removed, along with any concurrent changes:")?;
            lines(f, "  ", &self.removed)?;
        }
        if !self.conflicts.is_empty() {
            writeln!(f, "fields with concurrent values:")?;
        }
        for field in &self.conflicts {
            match &field.chosen {
                Some(chosen) => writeln!(f, "  {field}; the rule chose {}", one_line(chosen))?,
                None => writeln!(f, "  {field}; undecided")?,
            }
        }
        for steps in self.steps.chunk_by(|one, next| one.dot == next.dot) {
            writeln!(f, "in the save {}:", steps[0].dot)?;
            lines(f, "  ", steps)?;
        }
        for warning in &self.warnings {
            writeln!(f, "warning: {}", one_line(warning))?;
        }
        let (Some(resolved), Some(values)) = (&self.resolved, &self.values) else {
            return writeln!(f, "no answer: {}", one_line(&self.unanswered));
        };
        let how = match resolved.line.as_deref() {
            Some(line) => line,
            None if values.is_empty() => "not found; whatever is stored was deleted or has expired",
            None => "what is stored",
        };
        writeln!(f, "answer: {how}")?;
        lines(f, "  ", values)
    }
}

impl Display for FieldView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {}",
            one_line(&self.path),
            one_line(&self.values.join(" or "))
        )
    }
}

impl Display for StepView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let inputs = ["stored", "from", "to", "merged"].into_iter();
        let inputs = inputs.filter_map(|role| Some(format!("; {role} {}", self.values.get(role)?)));
        let result = self.values.get("result").map_or("nothing", String::as_str);
        let line = format!(
            "{}: {} gave {result}{}",
            self.path,
            self.by,
            String::from_iter(inputs)
        );
        f.write_str(&one_line(&line))
    }
}

impl Display for ReplicaView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}  {}", self.node, self.role)?;
        if !self.zone.is_empty() {
            write!(f, " in {}", one_line(&self.zone))?;
        }
        writeln!(f, "  {}", self.state())?;
        lines(f, "  ", &self.siblings)?;
        for hint in &self.hints {
            writeln!(f, "  hint for {}:", hint.home)?;
            lines(f, "    ", &hint.siblings)?;
        }
        for merge in &self.retained {
            merge.write(f, "  ")?;
        }
        Ok(())
    }
}

impl ReplicaView {
    fn state(&self) -> String {
        let (hash, actors) = (&self.object_hash, count(self.actors, "actor"));
        match (self.unreached.as_str(), self.actor.as_str()) {
            ("", _) if self.siblings.is_empty() => "has nothing".to_owned(),
            ("", "") => format!("object {hash}  {actors}  writes as a new actor"),
            ("", actor) => format!("object {hash}  {actors}  writes as {actor}"),
            (why, _) => format!("NOT REACHED: {}", one_line(why)),
        }
    }
}

fn role(replica: &proto::ReplicaView) -> &'static str {
    match replica.role() {
        proto::ReplicaRole::Primary => "primary",
        proto::ReplicaRole::Fallback => "fallback",
        proto::ReplicaRole::Pending => "pending",
        proto::ReplicaRole::Unspecified => "unknown",
    }
}
