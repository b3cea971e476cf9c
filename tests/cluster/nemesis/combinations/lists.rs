//! Clients that edit lists as `tests/checker/saves` draws them, and an operator who unmerges between equal rules meanwhile.

use super::SKEW_MS;
use super::guarded::is_not_stored;
use crate::checker::saves::editor::{EDITORS, Editor, Intent};
use crate::checker::saves::history::{Entry, Fate, Lifetime, List, ListHistory, Read, Save};
use crate::checker::saves::setting::{ListRule, Setting};
use crate::harness::{Harness, Node, bound, getting, most_time, putting, until};
use crate::nemesis::history::Record;
use crate::nemesis::workloads::Crowd;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::{IndexedMutRandom as _, IndexedRandom as _};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::Status;

const MOVES_PER_KEY: usize = 20;
const PAUSE: Duration = Duration::from_millis(100);
const UNMERGE_PAUSE: Duration = Duration::from_secs(2);

pub struct ListKey {
    crowd: Arc<Crowd>,
    setting: Setting,
    key: String,
    history: ListHistory,
}

/// Creates a bucket for each rule. It has had two versions of its script, which differ in a comment.
pub async fn create_buckets(harness: &Harness, rng: &mut StdRng) -> Vec<Setting> {
    let settings = Vec::from_iter(ListRule::ALL.map(|rule| Setting::draw(rule, rng)));
    for setting in &settings {
        let (file, source) = setting.rule.script();
        let name = bucket(setting.rule);
        crate::plugins::scripts::push(harness, file, source).await;
        let node = harness.node(0).await;
        // The law check may refuse a small value limit, which its cases exceed. So that is set last.
        let unlimited = proto::Properties {
            value_bytes_max: None,
            ..properties(setting)
        };
        node.create(name, unlimited).await;
        crate::plugins::scripts::push(harness, file, &format!("{source}// Again.")).await;
        harness
            .edit(&format!("plugin activate {name} {name}"))
            .await;
        let limit = setting.value_bytes_max;
        harness
            .edit(&format!("bucket set {name} --value-bytes-max {limit}"))
            .await;
    }
    settings
}

pub fn properties(setting: &Setting) -> proto::Properties {
    proto::Properties {
        resolver: Some(bound(bucket(setting.rule))),
        resolver_limits: most_time().map(|limits| proto::GuestLimits {
            output_bytes: Some(setting.output_bytes),
            ..limits
        }),
        merge_on_put: Some(setting.merges_on_put),
        ancestors: Some(setting.ancestors.into()),
        retain_merges: Some(setting.retained_merges),
        retain_ms: Some(setting.retained_ms),
        retain_bytes: Some(setting.retained_bytes),
        value_bytes_max: Some(setting.value_bytes_max),
        ..proto::Properties::default()
    }
}

pub async fn work(crowd: Arc<Crowd>, settings: Vec<Setting>, mut rng: StdRng) -> Vec<ListKey> {
    let mut keys = Vec::new();
    let edit = async {
        while is_running(&crowd) {
            let mut key = ListKey {
                crowd: Arc::clone(&crowd),
                setting: *settings.choose(&mut rng).expect("a bucket"),
                key: keys.len().to_string(),
                history: ListHistory {
                    entries: Vec::new(),
                    skew_ms: SKEW_MS,
                },
            };
            key.edit(keys.len() % 3 == 2, &mut rng).await;
            keys.push(key);
        }
    };
    let unmerge = async {
        for setting in settings.iter().cycle().take_while(|_| is_running(&crowd)) {
            tokio::time::sleep(UNMERGE_PAUSE).await;
            // A fault may stop it at any point.
            let _stopped = unmerge(&crowd, bucket(setting.rule)).await;
        }
    };
    tokio::join!(edit, unmerge);
    keys
}

/// Binds the other version of the script, and undoes the merges of the one before.
async fn unmerge(crowd: &Crowd, bucket: &str) -> Option<()> {
    let connection = any_node(crowd)?.connection;
    let rollback = connection.request(proto::RollbackRequest {
        bucket: bucket.to_owned(),
        ..proto::RollbackRequest::default()
    });
    connection.plugins().rollback(rollback).await.ok()?;
    let request = connection.request(proto::UnmergeRequest {
        bucket: bucket.to_owned(),
        ..proto::UnmergeRequest::default()
    });
    let mut steps = connection.plugins().unmerge(request).await.ok()?;
    while is_running(crowd) {
        let step = tokio::time::timeout(UNMERGE_PAUSE, steps.get_mut().message()).await;
        assert_eq!(step.ok()?.ok()??.rewritten, 0, "the rules are equal");
    }
    None
}

impl ListKey {
    /// Reads the key in the settled cluster, and records its history.
    pub async fn look_back(mut self) {
        until("the list is read", async || self.get(true).await.is_some()).await;
        self.crowd.history.write(Record::List {
            key: format!("{}/{}", bucket(self.setting.rule), self.key),
            history: self.history,
        });
    }

    async fn edit(&mut self, has_expiries: bool, rng: &mut StdRng) {
        let mut editors: [Editor<Bytes>; EDITORS] = Default::default();
        for _ in 0..MOVES_PER_KEY {
            if !is_running(&self.crowd) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
            let index = self.history.entries.len();
            let editor = editors.choose_mut(rng).expect("a choice");
            match editor.prepare(Intent::draw(has_expiries, rng), index) {
                Some((save, context)) => {
                    if let Some((save, context)) = self.save(save, context).await {
                        editor.on_saved(index, &save, context);
                        self.history.entries.push(Entry::Save(save));
                    }
                }
                None => {
                    if let Some((list, context)) = self.get(false).await {
                        editor.on_read(index, list, context);
                    }
                }
            }
        }
    }

    async fn get(&mut self, is_settled: bool) -> Option<(List, Bytes)> {
        let began_ms = self.crowd.history.now_ms();
        let get = getting(bucket(self.setting.rule), &self.key);
        let got = any_node(&self.crowd)?.try_get(get).await.ok()?;
        let list = List::decode(got.values.iter().map(|value| &value.value[..]));
        self.history.entries.push(Entry::Read(Read {
            time: began_ms..self.crowd.history.now_ms(),
            list: list.clone(),
            is_settled,
        }));
        Some((list, got.context))
    }

    /// None if it was not sent.
    async fn save(&self, mut save: Save, context: Bytes) -> Option<(Save, Option<Bytes>)> {
        let node = any_node(&self.crowd)?;
        let began_ms = self.crowd.history.now_ms();
        let outcome = match &save.list {
            Some(list) => self.put(&node, &save, list, context).await,
            None => self.delete(&node, context).await,
        };
        save.time = began_ms..self.crowd.history.now_ms();
        let (fate, context) = match outcome {
            Ok((fate, context)) => (fate, Some(context)),
            Err(status) if is_not_stored(&status) => (Fate::NotStored, None),
            Err(_) => (Fate::Unknown, None),
        };
        save.fate = fate;
        Some((save, context))
    }

    async fn put(
        &self,
        node: &Node,
        save: &Save,
        list: &List,
        context: Bytes,
    ) -> Result<(Fate, Bytes), Status> {
        let mut put = proto::PutRequest {
            value: list.encode().into(),
            context,
            ..putting(bucket(self.setting.rule), &self.key, "")
        };
        match save.lifetime {
            Lifetime::Endless => {}
            Lifetime::Ms(ms) => put.ttl_ms = Some(ms),
            Lifetime::Over => put.expires_at_ms = Some(1),
        }
        if save.if_unchanged_since.is_some() {
            put.set_condition(proto::Condition::IfContext);
        }
        let reply = node.try_put(put).await?;
        let merged = reply.merged.map(|it| List::decode([&it.value[..]]));
        Ok((save.fate_of(merged, reply.siblings as usize), reply.context))
    }

    async fn delete(&self, node: &Node, context: Bytes) -> Result<(Fate, Bytes), Status> {
        let delete = node.connection.request(proto::DeleteRequest {
            bucket: bucket(self.setting.rule).to_owned(),
            key: self.key.clone().into(),
            context,
            ..proto::DeleteRequest::default()
        });
        let reply = node.connection.kv().delete(delete).await?.into_inner();
        let fate = if reply.survivors > 0 {
            Fate::Beside
        } else {
            Fate::Alone
        };
        Ok((fate, reply.context))
    }
}

/// It has the name of its script.
fn bucket(rule: ListRule) -> &'static str {
    rule.script().0.trim_end_matches(".js")
}

pub fn is_running(crowd: &Crowd) -> bool {
    !crowd.stopping.load(Ordering::Relaxed)
}

pub fn any_node(crowd: &Crowd) -> Option<Node> {
    Some(crowd.doors.all().choose(&mut rand::rng())?.1.clone())
}
