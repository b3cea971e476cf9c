//! The membership handle: gives the rest of the node the cluster state, and sends requests to the membership node.
//!
//! The membership node runs in its own task (`membership_task`); orders reach it through a channel, and it publishes through
//! watch channels.
//!
//! Invariant: state is published only after it is on this node's disk.

use crate::peers::links::Peers;
use crate::reason::{Outcome, Reason};
use crate::status;
use arc_swap::{ArcSwap, Guard};
use rejoin_core::bucket::Properties;
use rejoin_core::limits::PLUGINS_MAX;
use rejoin_core::membership::blockers::SickNodes;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::opinions::Suspicion;
use rejoin_core::membership::plan::{ChangePlan, PlanError, Requester, Wish};
use rejoin_core::membership::policy::PolicyHold;
use rejoin_core::membership::snapshot::{CommitError, Snapshot};
use rejoin_core::metadata::catalog::{Catalog, EditError};
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{MembershipPolicy, PolicyChange, PolicyError};
use rejoin_core::metadata::incident::{Incident, IncidentScope};
use rejoin_core::metadata::row::{Fact, PluginFacts, RemovedPlugin, Subject};
use rejoin_core::names::{BucketName, Digest, NodeId};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::refill::RefillCause;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::{Code, Status};
use xxhash_rust::xxh3::xxh3_64;

/// How long an edit waits for the other nodes to have it.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The most orders queued for the membership node; further gossip is dropped, and sent again later.
const ORDERS_MAX: usize = 4 * 1024;

/// Why an edit was refused.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    #[error(transparent)]
    Edit(#[from] EditError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// Nothing was written.
    #[error(
        "{0} was changed by another request meanwhile, and this one changed nothing; look at it with `rejoin bucket describe {0}`, and try again"
    )]
    Overtaken(BucketName),
    /// The edit was written and then replaced, by a later edit of this node or a concurrent edit of another node.
    #[error(
        "{0} was changed by this request and by another one at the same time, and the other one \
         won or came later; check the current state, and try again"
    )]
    Superseded(String),
    /// Nothing was written.
    #[error("the bucket {0} exists already; change its properties with `rejoin bucket set {0}`")]
    Exists(BucketName),
    #[error("there is no bucket {0}; create it with `rejoin bucket create {0}`")]
    NoSuchBucket(BucketName),
    /// Nothing was written.
    #[error("there is no plugin {0} any more; upload it with `rejoin plugin push`")]
    NoSuchPlugin(Digest),
    /// Nothing was written.
    #[error("the plugin {name}@{version} is used: {uses}; {PLUGIN_IN_USE_FIX}")]
    PluginInUse {
        name: String,
        version: String,
        uses: String,
    },
    /// The node stops itself after this.
    #[error("the metadata could not be stored: {0}")]
    Storage(#[from] StorageError),
    /// Nothing was written.
    #[error("the node is going down, and this request changed nothing")]
    Stopped,
    /// The edit was being written, or is already on the disk.
    #[error(
        "the node is going down, and this request may have taken effect; check at another node"
    )]
    Unanswered,
}

const PLUGIN_IN_USE_FIX: &str = "bind another one in its place, end the shadow, or remove the bucket; what was bound before is forgotten after some more changes of the bucket's plugins";

/// The interface of the membership node for other components.
pub struct MembershipHandle {
    peers: Arc<Peers>,
    orders: mpsc::Sender<Order>,
    current: watch::Receiver<Arc<Snapshot>>,
    /// The same snapshot, for readers that take no lock. It is replaced first.
    latest: Arc<ArcSwap<Snapshot>>,
    agreeing: watch::Receiver<Agreement>,
    suspected: watch::Receiver<Suspected>,
    overruled: watch::Receiver<u64>,
    hold: watch::Receiver<Option<PolicyHold>>,
    left: watch::Receiver<bool>,
}

/// Nodes whose catalog equals this one's, this one among them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Agreement {
    now: usize,
    /// The maximum since the node started.
    most: usize,
}

impl Agreement {
    pub(crate) fn note(&mut self, now: usize) {
        self.now = now;
        self.most = self.most.max(now);
    }
}

/// Unreachable nodes by name, with the nodes that report each one and for how many milliseconds.
pub type Suspected = BTreeMap<NodeId, Vec<Suspicion>>;

pub(crate) type OrderReply<T> = oneshot::Sender<Result<T, MembershipError>>;

/// The precondition for editing a row. The task that writes the row checks it, so no other edit of this node comes between the
/// check and the edit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Expected {
    Anything,
    /// There is no bucket of this name.
    NoBucket,
    /// The bucket has these properties.
    Bucket(Box<Properties>),
    /// The bucket is of this generation.
    Generation(u64),
    /// No bucket needs the plugin.
    NoUse,
}

/// A notification or request for the membership node.
pub(crate) enum Order {
    Gossip(NodeId, Gossip),
    Seed(NodeId),
    /// A node is connected.
    Met(NodeId),
    Suspects(Vec<Suspicion>, SickNodes),
    /// A message came from a disk that has left the cluster.
    Departed(NodeId, DiskId),
    /// This node holds neither replicas nor hints.
    Empty,
    /// This node's disk went backwards.
    Refill(RefillCause, OrderReply<()>),
    AcceptLoss(OrderReply<()>),
    Edit {
        subject: Subject,
        fact: Box<Fact>,
        expected: Expected,
        /// The fact as it was written.
        answer: OrderReply<Box<Fact>>,
    },
    ChangePolicy {
        change: PolicyChange,
        answer: OrderReply<Box<MembershipPolicy>>,
    },
    Plan {
        wish: Wish,
        asked: Requester,
        answer: OrderReply<Box<ChangePlan>>,
    },
    Commit {
        wish: Wish,
        expected: Option<u64>,
        force: bool,
        answer: OrderReply<Box<ChangePlan>>,
    },
}

/// Which messages are accepted from a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hearing {
    /// It takes part, or hands over what it holds.
    Known,
    /// Only its messages about joining are accepted.
    Stranger,
    /// It has left the cluster for good, and is told so.
    Departed,
}

/// The membership task's ends of the channels of a membership handle.
pub(crate) struct TaskChannels {
    pub(crate) orders: mpsc::Receiver<Order>,
    published: watch::Sender<Arc<Snapshot>>,
    latest: Arc<ArcSwap<Snapshot>>,
    pub(crate) agreeing: watch::Sender<Agreement>,
    pub(crate) suspected: watch::Sender<Suspected>,
    pub(crate) overruled: watch::Sender<u64>,
    pub(crate) hold: watch::Sender<Option<PolicyHold>>,
    /// Whether this node has left the cluster and has nothing left to do.
    pub(crate) left: watch::Sender<bool>,
}

impl TaskChannels {
    pub(crate) fn publish(&self, snapshot: Arc<Snapshot>) {
        self.latest.store(Arc::clone(&snapshot));
        self.published.send_replace(snapshot);
    }
}

/// A membership handle, and what the membership node's task needs to serve it.
pub(crate) fn connected(
    first: Arc<Snapshot>,
    peers: Arc<Peers>,
) -> (MembershipHandle, TaskChannels) {
    let (send_orders, orders) = mpsc::channel(ORDERS_MAX);
    let latest = Arc::new(ArcSwap::new(Arc::clone(&first)));
    let (published, current) = watch::channel(first);
    let (agreeing, agreed) = watch::channel(Agreement { now: 1, most: 1 });
    let (suspecting, suspected) = watch::channel(Suspected::new());
    let (overruling, overruled) = watch::channel(0);
    let (holding, hold) = watch::channel(None);
    let (leaving, left) = watch::channel(false);
    let membership = MembershipHandle {
        peers,
        orders: send_orders,
        current,
        latest: Arc::clone(&latest),
        agreeing: agreed,
        suspected,
        overruled,
        hold,
        left,
    };
    let channels = TaskChannels {
        orders,
        published,
        latest,
        agreeing,
        suspected: suspecting,
        overruled: overruling,
        hold: holding,
        left: leaving,
    };
    (membership, channels)
}

impl MembershipHandle {
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.latest.load_full()
    }

    /// The same for a moment, without a write that other threads would wait for. Not to be held over an await.
    pub fn peek(&self) -> Guard<Arc<Snapshot>> {
        self.latest.load()
    }

    /// Whether another node has had the same catalog since this one started, or there is no other node. Until then, this node may
    /// lack what was created while it was down or had another disk.
    pub fn has_heard(&self) -> bool {
        self.agreeing.borrow().most > 1 || self.snapshot().placement.nodes().len() <= 1
    }

    /// Whether this node has had the catalog of another one since it started: then it lacks nothing that is older.
    pub fn has_agreed(&self) -> bool {
        self.agreeing.borrow().most > 1
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.peek().catalog)
    }

    /// The nodes that are reported unreachable, as far as this node knows.
    pub fn suspected(&self) -> Suspected {
        self.suspected.borrow().clone()
    }

    /// A receiver that is notified whenever the catalog changes.
    pub fn watch(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.current.clone()
    }

    /// Whether a node may talk to the shards and use the services for nodes.
    pub fn knows(&self, node: &NodeId) -> bool {
        self.peek().is_heard(node)
    }

    /// Which messages are accepted from a node with this disk.
    pub fn hearing(&self, node: &NodeId, disk: DiskId) -> Hearing {
        match (self.has_departed(node, disk), self.knows(node)) {
            (true, _) => Hearing::Departed,
            (false, true) => Hearing::Known,
            (false, false) => Hearing::Stranger,
        }
    }

    pub fn has_departed(&self, node: &NodeId, disk: DiskId) -> bool {
        self.peek().catalog.departed(node, disk).is_some()
    }

    /// A message came from a disk that has left the cluster.
    pub fn on_departed(&self, node: NodeId, disk: DiskId) {
        self.order(Order::Departed(node, disk));
    }

    /// This node holds neither replicas nor hints.
    pub fn on_empty(&self) {
        self.order(Order::Empty);
    }

    /// Resolves when this node has left the cluster, and a member knows that it has handed over all that it held.
    pub async fn has_left(&self) {
        let mut left = self.left.clone();
        if left.wait_for(|left| *left).await.is_err() {
            std::future::pending::<()>().await; // The node is going down.
        }
    }

    /// Edits that were made here and overruled by others made at the same time, since the process started.
    pub fn edits_overruled(&self) -> u64 {
        *self.overruled.borrow()
    }

    /// Queues received gossip. If the queue is full it is dropped, and sent again later.
    pub fn hear(&self, from: NodeId, gossip: Gossip) {
        self.order(Order::Gossip(from, gossip));
    }

    /// A seed is connected.
    pub fn seed(&self, node: NodeId) {
        self.order(Order::Seed(node));
    }

    /// A node is connected.
    pub fn met(&self, node: NodeId) {
        self.order(Order::Met(node));
    }

    /// Reports the peers that the shards cannot reach, and the nodes that are sick.
    pub fn suspect(&self, suspects: Vec<Suspicion>, sick: SickNodes) {
        self.order(Order::Suspects(suspects, sick));
    }

    fn order(&self, order: Order) {
        if self.orders.try_send(order).is_err() {
            tracing::debug!("dropped a notification because the membership task is busy");
        }
    }

    /// Creates a bucket and tells all nodes. Returns its properties, and how many nodes have them now.
    pub async fn create_bucket(
        &self,
        name: &BucketName,
        properties: Properties,
    ) -> Result<(Properties, usize), MembershipError> {
        let edited = self.edit_as_expected(name, properties, Expected::NoBucket);
        edited.await
    }

    /// Gives a bucket other properties if it still has those that the caller looked at, and tells all nodes. Returns
    /// the properties, and how many nodes have them now.
    pub async fn edit_bucket(
        &self,
        name: &BucketName,
        before: &Properties,
        after: Properties,
    ) -> Result<(Properties, usize), MembershipError> {
        let expected = Expected::Bucket(Box::new(before.clone()));
        self.edit_as_expected(name, after, expected).await
    }

    async fn edit_as_expected(
        &self,
        name: &BucketName,
        mut properties: Properties,
        expected: Expected,
    ) -> Result<(Properties, usize), MembershipError> {
        if self.snapshot().previous_release().reads_no_tagged_rows() {
            // Beside such a node, tokens are off unless the row asks for them.
            properties.write_tokens.take_if(|is_on| !*is_on);
            for past in &mut properties.activation.past {
                past.is_rolled_back = false;
            }
        }
        let subject = Subject::Bucket(name.clone());
        let written = self.edit(subject, Fact::Bucket(properties), expected);
        let Fact::Bucket(written) = *written.await? else {
            return Err(MembershipError::Overtaken(name.clone())); // A bucket's row holds no other kind of fact.
        };
        let nodes = self.spread().await;
        // Edits of different nodes are compared when the rows merge: another node's edit may have won.
        match self.catalog().bucket(name) {
            Some(now) if now.is_set_like(&written) => Ok((now.clone(), nodes)),
            _ => Err(MembershipError::Superseded(format!("bucket {name}"))),
        }
    }

    /// Removes a bucket of one generation and tells all nodes. Returns how many know it now.
    pub async fn remove(
        &self,
        bucket: BucketName,
        generation: u64,
    ) -> Result<usize, MembershipError> {
        let removed = Fact::Removed { generation };
        let expected = Expected::Generation(generation);
        self.edit(Subject::Bucket(bucket), removed, expected)
            .await?;
        Ok(self.spread().await)
    }

    /// Makes an uploaded plugin known to all nodes. Two nodes that accept the same bytes record the same facts, except for the
    /// grade; either grade is valid.
    pub async fn add_plugin(
        &self,
        digest: Digest,
        facts: PluginFacts,
        author: &str,
    ) -> Result<usize, MembershipError> {
        // First, so that the plugin is never taken for another author's. Not for one that the catalog will refuse.
        if self.catalog().plugins().count() < PLUGINS_MAX {
            self.edit(
                Subject::Author(digest),
                Fact::Author(xxh3_64(author.as_bytes())),
                Expected::Anything,
            )
            .await?;
        }
        self.set_plugin(digest, facts).await
    }

    /// The same for a version that the cluster has made of an earlier one, whose author it gets.
    pub async fn add_successor(
        &self,
        digest: Digest,
        facts: PluginFacts,
        earlier: Digest,
    ) -> Result<usize, MembershipError> {
        let catalog = self.catalog();
        if let Some(author) = catalog.fact(&Subject::Author(earlier))
            && catalog.plugins().count() < PLUGINS_MAX
        {
            self.edit(Subject::Author(digest), author.clone(), Expected::Anything)
                .await?;
        }
        self.set_plugin(digest, facts).await
    }

    /// Replaces what is known of a plugin, and tells all nodes. Returns how many know it now.
    pub async fn set_plugin(
        &self,
        digest: Digest,
        facts: PluginFacts,
    ) -> Result<usize, MembershipError> {
        let fact = Fact::Plugin(facts);
        self.edit(Subject::Plugin(digest), fact, Expected::Anything)
            .await?;
        Ok(self.spread().await)
    }

    /// Opens or closes an incident of a plugin, and tells all nodes. Returns how many know it now.
    pub async fn set_incident(
        &self,
        plugin: Digest,
        scope: IncidentScope,
        incident: Incident,
    ) -> Result<usize, MembershipError> {
        self.edit(
            Subject::Incident(plugin, scope),
            Fact::Incident(incident),
            Expected::Anything,
        )
        .await?;
        Ok(self.spread().await)
    }

    /// Removes a plugin that no bucket needs, and tells all nodes, which delete it. Returns how many know it now.
    pub async fn remove_plugin(&self, digest: Digest) -> Result<usize, MembershipError> {
        let catalog = self.catalog();
        let facts = catalog.plugin(digest);
        let facts = facts.ok_or(MembershipError::NoSuchPlugin(digest))?;
        let fact = Fact::RemovedPlugin(RemovedPlugin {
            number: 0, // The catalog assigns the number.
            facts: facts.clone(),
        });
        self.edit(Subject::Plugin(digest), fact, Expected::NoUse)
            .await?;
        Ok(self.spread().await)
    }

    /// Changes what the change names, and tells all nodes. Returns the policy that is in force then.
    pub async fn change_policy(
        &self,
        change: PolicyChange,
    ) -> Result<MembershipPolicy, MembershipError> {
        let asked = change.clone();
        self.ask(|answer| Order::ChangePolicy { change, answer })
            .await?;
        self.spread().await;
        let policy = self.catalog().policy();
        match asked.is_in(&policy) {
            true => Ok(policy),
            false => Err(MembershipError::Superseded("the policy".to_owned())),
        }
    }

    async fn edit(
        &self,
        subject: Subject,
        fact: Fact,
        expected: Expected,
    ) -> Result<Box<Fact>, MembershipError> {
        let fact = Box::new(fact);
        self.ask(|answer| Order::Edit {
            subject,
            fact,
            expected,
            answer,
        })
        .await
    }

    /// Why the policy does not replace a member that is overdue.
    pub fn policy_hold(&self) -> Option<PolicyHold> {
        self.hold.borrow().clone()
    }

    /// Begins a refill of this node. Returns once that is on the disk.
    pub async fn refill(&self, cause: RefillCause) -> Result<(), MembershipError> {
        self.ask(|answer| Order::Refill(cause, answer)).await
    }

    /// Lets the owners of lost partitions go on, and tells all nodes.
    pub async fn accept_loss(&self) -> Result<(), MembershipError> {
        self.ask(Order::AcceptLoss).await?;
        self.spread().await;
        let snapshot = self.snapshot();
        if snapshot
            .catalog
            .lost_partitions(&snapshot.placement)
            .is_empty()
        {
            Ok(())
        } else {
            Err(MembershipError::Superseded(
                "the state of a refill".to_owned(),
            ))
        }
    }

    /// Plans a membership change and its cost.
    pub async fn plan(
        &self,
        wish: Wish,
        asked: Requester,
    ) -> Result<Box<ChangePlan>, MembershipError> {
        self.ask(|answer| Order::Plan {
            wish,
            asked,
            answer,
        })
        .await
    }

    /// Commits a change of the members and tells all nodes.
    pub async fn commit(
        &self,
        wish: Wish,
        expected: Option<u64>,
        force: bool,
    ) -> Result<Box<ChangePlan>, MembershipError> {
        self.ask(|answer| Order::Commit {
            wish,
            expected,
            force,
            answer,
        })
        .await
    }

    async fn ask<T>(
        &self,
        order: impl FnOnce(OrderReply<T>) -> Order,
    ) -> Result<T, MembershipError> {
        let (answer, answered) = oneshot::channel();
        let sent = self.orders.send(order(answer)).await;
        sent.map_err(|_| MembershipError::Stopped)?;
        answered.await.map_err(|_| MembershipError::Unanswered)?
    }

    /// Waits briefly for the other nodes to have this node's catalog.
    async fn spread(&self) -> usize {
        let nodes = self.snapshot().placement.nodes().len();
        let total = nodes.min(1 + self.peers.connected().len());
        let mut agreeing = self.agreeing.clone();
        let all = agreeing.wait_for(|agreeing| agreeing.now >= total);
        // Nodes that are not reached in time learn it later.
        drop(tokio::time::timeout(SPREAD_TIMEOUT, all).await);
        let agreeing = self.agreeing.borrow().now;
        agreeing.min(nodes)
    }
}

impl From<MembershipError> for Status {
    fn from(error: MembershipError) -> Self {
        let (code, reason, outcome) = match &error {
            MembershipError::Exists(_) => (
                Code::AlreadyExists,
                Reason::BucketExists,
                Outcome::NotStored,
            ),
            MembershipError::NoSuchBucket(_) => {
                (Code::NotFound, Reason::NoSuchBucket, Outcome::NotStored)
            }
            MembershipError::NoSuchPlugin(_) => {
                (Code::NotFound, Reason::NoSuchPlugin, Outcome::NotStored)
            }
            MembershipError::PluginInUse { .. } => (
                Code::FailedPrecondition,
                Reason::PluginInUse,
                Outcome::NotStored,
            ),
            MembershipError::Edit(_) | MembershipError::Commit(CommitError::Edit(_)) => (
                Code::ResourceExhausted,
                Reason::MetadataFull,
                Outcome::NotStored,
            ),
            MembershipError::Storage(_) => (Code::Internal, Reason::Storage, Outcome::Unknown),
            MembershipError::Plan(_) | MembershipError::Commit(CommitError::Plan(_)) => (
                Code::FailedPrecondition,
                Reason::NoSuchChange,
                Outcome::NotStored,
            ),
            MembershipError::Commit(CommitError::Outsider(_)) => (
                Code::FailedPrecondition,
                Reason::NotAMember,
                Outcome::NotStored,
            ),
            MembershipError::Commit(
                CommitError::Minority { .. }
                | CommitError::SeveralAway(_)
                | CommitError::Returned(_),
            ) => (
                Code::FailedPrecondition,
                Reason::Minority,
                Outcome::NotStored,
            ),
            MembershipError::Commit(CommitError::Busy(_)) => {
                (Code::ResourceExhausted, Reason::Changes, Outcome::NotStored)
            }
            MembershipError::Commit(CommitError::Overtaken { .. })
            | MembershipError::Overtaken(_) => {
                (Code::Aborted, Reason::Overtaken, Outcome::NotStored)
            }
            MembershipError::Policy(_) => {
                (Code::InvalidArgument, Reason::BadPolicy, Outcome::NotStored)
            }
            MembershipError::Superseded(_) => (Code::Aborted, Reason::Overtaken, Outcome::Unknown),
            MembershipError::Stopped => (Code::Unavailable, Reason::Stopping, Outcome::NotStored),
            MembershipError::Unanswered => (Code::Unavailable, Reason::Stopping, Outcome::Unknown),
        };
        status::new(code, reason, Some(outcome), error)
    }
}
