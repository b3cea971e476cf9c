//! Follows the key's collection, or its bucket if that has none. It also does the server's part of a page.
//!
//! Invariant: the cursor and the copy last for the whole run.

use crate::checker::feed_copy::{FeedCopy, KeyChange};
use crate::clients::Clients;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key};
use rejoin_core::replica::change_journal::topic::FeedTopic;
use rejoin_core::ring::partition::PartitionId;
use rejoin_core::ring::placement::Placement;
use rejoin_sim::clocks::WALL_MS;
use rejoin_sim::service::{Outcome, TIMEOUT_MS};

/// Far more than the changes of one key fill.
const PAGES_MAX: usize = 100;

pub struct Consumer {
    pub copy: FeedCopy,
    request: FeedRequest,
    reading: Option<ReadPolicy>,
    /// Since it last caught up or failed.
    pages: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    CaughtUp,
    Behind,
    Failed,
}

impl Consumer {
    pub fn new(placement: &Placement, key: &Key, is_viewed: bool) -> Self {
        let cursor = match FeedTopic::all_of(key).find_map(|topic| topic.collection) {
            Some(name) => FeedCursor::of_collection(name, placement.partition_of(key)),
            None => FeedCursor::new(0..placement.partitions().count()),
        };
        Self {
            copy: FeedCopy::default(),
            request: FeedRequest {
                bucket: key.bucket().clone(),
                cursor,
                keys_max: 10,
                listens: false,
                is_viewed,
            },
            reading: None,
            pages: 0,
        }
    }

    pub fn event(&self, client: ClientId) -> Event {
        Event::Feed {
            client,
            request: Box::new(self.request.clone()),
            timeout_ms: TIMEOUT_MS,
        }
    }

    pub fn on_page(&mut self, outcome: Outcome, clients: &Clients) -> Progress {
        let progress = self.apply(outcome, clients);
        self.pages += 1;
        if progress == Progress::Behind && self.pages < PAGES_MAX {
            return progress;
        }
        self.pages = 0;
        if progress == Progress::CaughtUp {
            progress
        } else {
            Progress::Failed
        }
    }

    fn apply(&mut self, outcome: Outcome, clients: &Clients) -> Progress {
        let Outcome::Followed(Ok(page)) = outcome else {
            return Progress::Failed;
        };
        if self
            .reading
            .replace(page.reading)
            .is_some_and(|old| old != page.reading)
        {
            self.request.cursor.reset();
            return Progress::Behind;
        }
        if page.is_empty() && page.lacks_quorum {
            return Progress::Failed;
        }
        let change = page
            .keys()
            .find(|found| found.is_event && found.key == clients.key.bytes())
            .map(|found| KeyChange {
                partition: found.partition.0.into(),
                values: clients.values(found.value.shown.versions.clone()),
                stale_at_ms: found
                    .value
                    .stale_at_ms
                    .map(|at_ms| at_ms.saturating_sub(WALL_MS as u64)),
                // A view merges what the resolver has left.
                has_error: found.value.error.is_some() && !self.request.is_viewed,
            });
        let progress = page.finish(usize::MAX);
        let numbers = |all: &[PartitionId]| Vec::from_iter(all.iter().map(|it| u32::from(it.0)));
        self.copy.apply(
            &numbers(&progress.reset),
            change,
            &numbers(&progress.reset_done),
        );
        self.request.cursor = progress.cursor;
        if progress.is_caught_up {
            Progress::CaughtUp
        } else {
            Progress::Behind
        }
    }
}
