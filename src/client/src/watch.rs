//! The changes of a bucket at all nodes, as one stream.
//!
//! Follows every member of the ring, and resumes a broken stream from its last position. Reports keys, not values.
//!
//! Invariant: each change of a replica on a followed node is reported at least once, or replaced by `Resync`. A change
//! is not repeated if all its dots were reported and are still remembered.

use crate::coverage::Coverage;
use crate::error::Error;
use crate::membership::{Membership, within};
use crate::nodes::WatchSlot;
use crate::placement::RoutingTable;
use crate::refresh::Fresh;
use crate::retry::{NO_SUCH_BUCKET, backoff, judge_get};
use bytes::Bytes;
use proto::watch_response::Event as Told;
use rejoin_core::limits::{CLIENT_DOTS_MAX, CLIENT_EVENTS_MAX, CLIENT_RING_TIMEOUT_MS};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tonic::{Status, Streaming};

/// Long enough for two attempts at an unresponsive node.
const START_TIMEOUT: Duration = Duration::from_millis(2 * CLIENT_RING_TIMEOUT_MS);

/// An event of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// A replica of this key changed. A get shows the change after the last event for the key.
    Changed {
        key: Bytes,
        /// The versions in that replica now, including tombstones; at most 64. Empty if a get may not show them yet.
        dots: Vec<String>,
        /// The total number of versions.
        standing: u32,
        /// Whether one of them holds a value.
        is_live: bool,
        /// The wall-clock time at which the key's last value expires. No event is sent at that time.
        live_until_ms: Option<u64>,
        /// The address of the node that reported the change.
        told_by: String,
    },
    /// Changes at this node were missed, or the bucket's resolver changed: list the keys of the bucket. Later changes
    /// are reported.
    Resync { told_by: String },
}

/// A stream of changes; dropping it ends it.
#[derive(Debug)]
pub struct Watch {
    /// Events received before all nodes were followed.
    early: VecDeque<Heard>,
    heard: mpsc::Receiver<Heard>,
    told: Remembered,
    known: Known,
    _following: JoinSet<()>,
    fresh: Arc<Fresh>,
}

/// The nodes that serve the bucket, according to their replies.
#[derive(Debug, Default)]
struct Known {
    serving: BTreeSet<Arc<str>>,
    /// The nodes whose latest reply was that the bucket does not exist.
    lacking: BTreeSet<Arc<str>>,
}

#[derive(Debug)]
enum Heard {
    /// A node is followed now.
    Following(Arc<str>),
    /// A node could not be followed, and will be tried again unless the request is at fault.
    Failed(Arc<str>, Error),
    Told(Arc<str>, Told),
}

/// One node that is followed.
struct Follower {
    membership: Arc<Membership>,
    request: proto::WatchRequest,
    url: Arc<str>,
    heard: mpsc::Sender<Heard>,
    /// The position of the last event; none before the first.
    position: Bytes,
    /// Something may have been missed before the node was followed at all.
    is_late: bool,
    /// Whether the start of the watch has been reported to the caller.
    has_begun: Arc<AtomicBool>,
    coverage: Arc<Coverage>,
}

/// The most recently reported dots.
#[derive(Debug, Default)]
struct Remembered {
    dots: HashSet<String>,
    order: VecDeque<String>,
}

impl Watch {
    /// Resolves when each node is followed, has failed once or has left the ring, and after `START_TIMEOUT` at the latest;
    /// if no node is followed, returns the last error.
    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    pub(super) async fn start(
        fresh: Arc<Fresh>,
        request: proto::WatchRequest,
    ) -> Result<Self, Error> {
        let (sender, mut heard) = mpsc::channel(CLIENT_EVENTS_MAX);
        let membership = Arc::clone(&fresh.membership);
        let mut pending = urls(&membership.placement());
        // A doubted node is followed too, but only waited for if all are doubted.
        if !pending.iter().all(|url| membership.nodes.is_doubted(url)) {
            pending.retain(|url| !membership.nodes.is_doubted(url));
        }
        let mut rings = membership.watch();
        let mut following = JoinSet::new();
        let has_begun = Arc::new(AtomicBool::new(false));
        following.spawn(follow_all(
            membership,
            request,
            sender,
            Arc::clone(&has_begun),
        ));
        let (mut failed, mut known) = (None, Known::default());
        let mut early = VecDeque::new();
        let end = Instant::now() + START_TIMEOUT;
        loop {
            // Nobody follows a node that has left.
            let members = urls(&rings.borrow_and_update());
            pending.retain(|url| members.contains(url));
            if pending.is_empty() || early.len() >= CLIENT_EVENTS_MAX {
                break;
            }
            let next = tokio::select! {
                next = heard.recv() => next,
                Ok(()) = rings.changed() => continue,
                () = tokio::time::sleep_until(end) => {
                    let message = format!("no node could be followed within {START_TIMEOUT:?}");
                    failed = failed.or(Some(Error::Unanswered { message }));
                    break;
                }
            };
            match next {
                Some(Heard::Following(url)) => {
                    pending.remove(&url);
                    known.serves(url);
                }
                Some(Heard::Failed(_, error)) if is_final(&error) => return Err(error),
                Some(Heard::Failed(url, error)) => {
                    pending.remove(&url);
                    known.fails(url, &error);
                    // The word of a node that answered says more than the silence of another.
                    if !matches!(failed, Some(Error::Refused { .. })) {
                        failed = Some(error);
                    }
                }
                Some(told) => early.push_back(told),
                None => break,
            }
        }
        has_begun.store(true, Ordering::SeqCst);
        match failed {
            Some(error) if known.serving.is_empty() => Err(error),
            _ => Ok(Self {
                early,
                heard,
                told: Remembered::default(),
                known,
                _following: following,
                fresh,
            }),
        }
    }

    /// The next change. An error ends the watch: the bucket was removed (`BUCKET_REMOVED`) or no node serves it any more,
    /// the members' addresses lead to too few of them (`WRONG_NODE`), the request is at fault, or the client is gone.
    pub async fn next(&mut self) -> Result<WatchEvent, Error> {
        loop {
            let heard = match self.early.pop_front() {
                Some(heard) => Some(heard),
                None => self.heard.recv().await,
            };
            match heard {
                Some(Heard::Told(url, told)) => {
                    if let Some(event) = self.event(&url, told) {
                        return Ok(event);
                    }
                }
                Some(Heard::Following(url)) => self.known.serves(url),
                Some(Heard::Failed(_, error)) if is_final(&error) => return Err(error),
                Some(Heard::Failed(url, error)) => {
                    self.known.fails(url, &error);
                    let ring = urls(&self.fresh.membership.placement());
                    if self.known.is_gone(&ring) && is_of_no_bucket(&error) {
                        return Err(error);
                    }
                }
                None => {
                    let message = "the watch has ended".to_owned();
                    return Err(Error::Unanswered { message });
                }
            }
        }
    }

    fn event(&mut self, url: &str, told: Told) -> Option<WatchEvent> {
        let told_by = url.to_owned();
        match told {
            Told::Reached(_) => None,
            Told::Resync(_) => Some(WatchEvent::Resync { told_by }),
            Told::Changed(changed) => self.told.is_news(&changed).then_some(WatchEvent::Changed {
                key: changed.key,
                dots: changed.dots,
                standing: changed.standing,
                is_live: changed.is_live,
                live_until_ms: changed.live_until_ms,
                told_by,
            }),
        }
    }
}

impl Known {
    fn serves(&mut self, url: Arc<str>) {
        self.lacking.remove(&url);
        self.serving.insert(url);
    }

    /// The stream of a node has ended, or did not begin.
    fn fails(&mut self, url: Arc<str>, error: &Error) {
        self.serving.remove(&url);
        match is_of_no_bucket(error) {
            true => self.lacking.insert(url),
            false => self.lacking.remove(&url),
        };
    }

    /// Whether no member of the ring serves the bucket, and most of them say that there is none. One node may just not
    /// have heard of it.
    fn is_gone(&self, ring: &BTreeSet<Arc<str>>) -> bool {
        let lacking = self.lacking.intersection(ring).count();
        self.serving.is_disjoint(ring) && 2 * lacking > ring.len()
    }
}

fn is_of_no_bucket(error: &Error) -> bool {
    matches!(error, Error::Refused { reason, .. } if reason == NO_SUCH_BUCKET)
}

/// Whether every other node would return the same error.
fn is_final(error: &Error) -> bool {
    matches!(error, Error::Refused { .. }) && !is_of_no_bucket(error)
}

impl Remembered {
    /// Whether the change names a dot that was not reported, or more dots than it can name. Remembers them.
    fn is_news(&mut self, changed: &proto::Changed) -> bool {
        let mut is_news =
            changed.dots.len() != changed.standing as usize || changed.dots.is_empty();
        for dot in &changed.dots {
            if self.dots.insert(dot.clone()) {
                is_news = true;
                self.order.push_back(dot.clone());
            }
        }
        while self.order.len() > CLIENT_DOTS_MAX {
            if let Some(oldest) = self.order.pop_front() {
                self.dots.remove(&oldest);
            }
        }
        is_news
    }
}

fn urls(placement: &RoutingTable) -> BTreeSet<Arc<str>> {
    let urls = placement.targets().map(|(_, target)| &target.url);
    urls.cloned().collect()
}

/// Follows the members of the ring as it changes.
#[expect(
    clippy::disallowed_methods,
    reason = "runs in the user's program, which has no supervisor"
)]
async fn follow_all(
    membership: Arc<Membership>,
    request: proto::WatchRequest,
    heard: mpsc::Sender<Heard>,
    has_begun: Arc<AtomicBool>,
) {
    let mut rings = membership.watch();
    let mut tasks = JoinSet::new();
    let mut followed: BTreeMap<Arc<str>, AbortHandle> = BTreeMap::new();
    let mut is_late = false;
    let coverage = Arc::new(Coverage::default());
    loop {
        let members = urls(&rings.borrow_and_update());
        followed.retain(|url, task| {
            let stays = members.contains(url);
            if !stays {
                task.abort();
            }
            stays
        });
        for url in members {
            followed.entry(Arc::clone(&url)).or_insert_with(|| {
                let follower = Follower {
                    membership: Arc::clone(&membership),
                    request: request.clone(),
                    url,
                    heard: heard.clone(),
                    position: Bytes::new(),
                    is_late,
                    has_begun: Arc::clone(&has_begun),
                    coverage: Arc::clone(&coverage),
                };
                tasks.spawn(follower.run())
            });
        }
        is_late = true;
        if rings.changed().await.is_err() {
            return;
        }
        while tasks.try_join_next().is_some() {}
    }
}

impl Follower {
    /// Runs until the watcher is dropped or the request is refused.
    async fn run(mut self) {
        let mut failures = 0;
        loop {
            let failed = match self.open().await {
                Ok((stream, slot)) => {
                    failures = 0;
                    // The watcher did not wait for this node: it has been told of nothing until now.
                    if self.position.is_empty() && self.has_begun.load(Ordering::SeqCst) {
                        self.is_late = true;
                    }
                    if self
                        .heard
                        .send(Heard::Following(Arc::clone(&self.url)))
                        .await
                        .is_err()
                    {
                        return;
                    }
                    self.listen(stream, &slot).await
                }
                Err(error) => Some(error),
            };
            self.coverage.forget(&self.url);
            // A stream that ends without a word belongs to a node that stops: it may be back soon.
            if let Some(error) = failed {
                let is_final = is_final(&error);
                let failed = Heard::Failed(Arc::clone(&self.url), error);
                if self.heard.send(failed).await.is_err() || is_final {
                    return;
                }
            }
            if self.position.is_empty() {
                self.is_late = true;
            }
            failures += 1;
            tokio::time::sleep(backoff(failures, rand::random())).await;
        }
    }

    async fn open(&mut self) -> Result<(Streaming<proto::WatchResponse>, WatchSlot), Error> {
        let slot = self.membership.nodes.watch_slot(&self.url);
        let slot = slot.map_err(|error| Error::Unanswered {
            message: error.to_string(),
        })?;
        self.coverage
            .check(
                &self.membership,
                &slot.line,
                &self.url,
                &self.request.bucket,
            )
            .await?;
        let asked = proto::WatchRequest {
            position: self.position.clone(),
            ..self.request.clone()
        };
        let timeout = Duration::from_millis(CLIENT_RING_TIMEOUT_MS);
        let mut kv = slot.line.kv();
        let opened = within(timeout, kv.watch(asked)).await;
        Ok((opened.map_err(|status| failure(&status))?, slot))
    }

    /// Forwards the node's events. None: the watcher is gone, the node ended the stream, or its connection seems dead.
    async fn listen(
        &mut self,
        mut stream: Streaming<proto::WatchResponse>,
        slot: &WatchSlot,
    ) -> Option<Error> {
        let line = self.membership.nodes.line(&self.url).ok()?;
        loop {
            let message = tokio::select! {
                message = stream.message() => message,
                () = line.replaced_since(slot.line.opened_at()) => return None,
            };
            match message {
                Ok(Some(response)) => {
                    self.position = response.position;
                    let Some(mut told) = response.event else {
                        continue;
                    };
                    if std::mem::take(&mut self.is_late) {
                        told = Told::Resync(proto::Resync {});
                    }
                    let told = Heard::Told(Arc::clone(&self.url), told);
                    self.heard.send(told).await.ok()?;
                }
                Ok(None) => return None,
                Err(status) => return Some(failure(&status)),
            }
        }
    }
}

fn failure(status: &Status) -> Error {
    judge_get(status).error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_bucket() -> Error {
        Error::Refused {
            reason: NO_SUCH_BUCKET.to_owned(),
            message: "there is no bucket".to_owned(),
        }
    }

    #[test]
    fn a_bucket_is_gone_when_no_node_serves_it_and_most_say_so() {
        let [a, b, c]: [Arc<str>; 3] = ["a", "b", "c"].map(Into::into);
        let ring = BTreeSet::from([a.clone(), b.clone(), c.clone()]);
        let mut known = Known::default();
        known.serves(a.clone());
        known.serves(b.clone());
        known.fails(c.clone(), &no_bucket());
        assert!(!known.is_gone(&ring), "two serve it");
        known.fails(b.clone(), &no_bucket());
        assert!(!known.is_gone(&ring), "one serves it");
        let silent = Error::Unanswered {
            message: "it is down".to_owned(),
        };
        known.fails(a.clone(), &silent);
        assert!(
            known.is_gone(&ring),
            "nobody serves it, and two of three say so"
        );
        known.fails(b, &silent);
        assert!(!known.is_gone(&ring), "one of three cannot know");
    }

    fn changed(dots: &[&str], standing: u32) -> proto::Changed {
        proto::Changed {
            dots: dots.iter().map(ToString::to_string).collect(),
            standing,
            ..proto::Changed::default()
        }
    }

    /// A ring of one node.
    fn ring_of(address: &str) -> RoutingTable {
        let ring = proto::RingResponse {
            members: vec![proto::Member {
                node: "n1".to_owned(),
                address: address.to_owned(),
                ..proto::Member::default()
            }],
            partitions: vec![
                proto::Owners {
                    nodes: vec!["n1".to_owned()],
                    future: Vec::new(),
                    zone_nodes: Vec::new(),
                };
                64
            ],
            partition_count: 64,
            ..proto::RingResponse::default()
        };
        let answered = "http://seed:1".into();
        RoutingTable::of(ring, &answered, &BTreeMap::new()).expect("a ring")
    }

    #[tokio::test]
    async fn a_watch_begins_though_the_node_that_it_waits_for_has_left_the_ring() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port");
        let silent = listener.local_addr().expect("an address").to_string();
        let fresh = Arc::new(Fresh::knowing(ring_of(&silent)));
        let membership = Arc::clone(&fresh.membership);
        let request = proto::WatchRequest {
            bucket: "notes".to_owned(),
            ..proto::WatchRequest::default()
        };
        let watching = tokio::spawn(Watch::start(fresh, request));
        let (_connection, _) = listener.accept().await.expect("it is asked");
        membership.knows(ring_of("127.0.0.1:1"));
        let watching = tokio::time::timeout(10 * START_TIMEOUT, watching).await;
        let begun = watching.expect("it does not hang").expect("no panic");
        begun.expect("nobody else is waited for");
    }

    #[test]
    fn what_another_replica_told_is_not_news() {
        let mut told = Remembered::default();
        assert!(told.is_news(&changed(&["a:1"], 1)));
        assert!(!told.is_news(&changed(&["a:1"], 1)));
        assert!(told.is_news(&changed(&["a:1", "b:1"], 2)), "a sibling");
        assert!(!told.is_news(&changed(&["b:1"], 1)));
        assert!(told.is_news(&changed(&["a:1"], 65)), "it cannot name all");
    }

    #[test]
    fn dots_are_forgotten_in_the_order_in_which_they_came() {
        let mut told = Remembered::default();
        for number in 0..=CLIENT_DOTS_MAX {
            told.is_news(&changed(&[&format!("a:{number}")], 1));
        }
        assert_eq!(told.dots.len(), CLIENT_DOTS_MAX);
        assert!(told.is_news(&changed(&["a:0"], 1)));
        assert!(!told.is_news(&changed(&["a:100"], 1)));
    }
}
