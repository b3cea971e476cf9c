//! The costs and outcomes of guest calls, by bucket, plugin and role.
//!
//! Percentiles are exact, over the latest calls; sums are since the start. Serves no requests.
//!
//! Invariant: the number of labels is bounded: buckets and plugins beyond the bound share one label.

use crate::telemetry::metrics::definitions::{
    BUCKET_CONFLICTS_OPEN, GUEST_BREAKER_OPEN, GUEST_MEMO_ENTRIES, GUEST_MEMO_SIZE,
    GUEST_MEMORY_MAX, GUEST_QUESTIONS, GUEST_REMEMBERED, GUEST_RUN_DURATION, GUEST_RUN_FUEL,
    GUEST_WAITING,
};
use crate::telemetry::metrics::histogram::{FUEL, Histogram, LATENCY};
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use rejoin_core::limits::{METER_WINDOW, METRIC_TENANTS_MAX};
use rejoin_core::names::{BucketId, BucketName, Digest};
use rejoin_core::reconcile::answer::{Answer, Judgement, Resolution};
use rejoin_core::reconcile::update::UpdateOutcome;
use rejoin_sandbox::guest::{CallReport, ReportSource};
use rejoin_sandbox::workers::{Breaker, Tenant, WorkersStatus};
use std::collections::{BTreeMap, VecDeque};

/// What one plugin did in one bucket, in one role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TenantMeter {
    /// Calls answered from the memo.
    pub remembered: u64,
    /// How calls ended: `merged`, `deleted`, `picked`, `kept`, `accepted`, `applied`, `viewed`, `refused`, or the code of a failure.
    pub outcomes: BTreeMap<&'static str, u64>,
    /// The fuel used by each guest that ran.
    pub fuel: Histogram,
    pub wall_us: Histogram,
    /// The most linear memory that a call had.
    pub memory_bytes_max: u64,
    /// Fuel and microseconds of the latest calls.
    latest: VecDeque<(u64, u64)>,
}

impl Default for TenantMeter {
    fn default() -> Self {
        Self {
            remembered: 0,
            outcomes: BTreeMap::new(),
            fuel: Histogram::new(&FUEL),
            wall_us: Histogram::new(&LATENCY),
            memory_bytes_max: 0,
            latest: VecDeque::new(),
        }
    }
}

impl TenantMeter {
    fn on_report(&mut self, report: &CallReport) {
        *self.outcomes.entry(outcome(&report.answer)).or_insert(0) += 1;
        match report.source {
            ReportSource::Nowhere => {}
            ReportSource::Memory => self.remembered += 1,
            ReportSource::Call => {
                self.fuel.observe(report.fuel);
                self.wall_us.observe(report.wall_us);
                self.memory_bytes_max = self.memory_bytes_max.max(report.memory_bytes as u64);
                if self.latest.len() >= METER_WINDOW {
                    self.latest.pop_front();
                }
                self.latest.push_back((report.fuel, report.wall_us));
            }
        }
    }

    /// Guests that ran.
    pub fn calls(&self) -> u64 {
        self.fuel.count()
    }

    /// A percentile of the fuel used by the latest calls.
    pub fn fuel_percentile(&self, percent: usize) -> u64 {
        percentile(self.latest.iter().map(|(fuel, _)| *fuel), percent)
    }

    /// A percentile of the duration of the latest calls, in microseconds.
    pub fn wall_us_percentile(&self, percent: usize) -> u64 {
        percentile(self.latest.iter().map(|(_, wall_us)| *wall_us), percent)
    }
}

/// The nearest-rank percentile; 0 without values.
pub(crate) fn percentile(values: impl Iterator<Item = u64>, percent: usize) -> u64 {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    let place = (values.len() * percent).div_ceil(100).max(1) - 1;
    values.get(place).copied().unwrap_or(0)
}

fn outcome(answer: &Answer) -> &'static str {
    match answer {
        Answer::Resolved { resolution, .. } => match resolution {
            Resolution::Merged(_) => "merged",
            Resolution::Deleted => "deleted",
            Resolution::Pick(_) => "picked",
            Resolution::KeepSiblings(_) => "kept",
        },
        Answer::Judged { judgement, .. } => match judgement {
            Judgement::Accepted => "accepted",
            Judgement::Refused { .. } => "refused",
        },
        Answer::Applied { outcomes, .. } => applied(outcomes),
        Answer::Viewed { view: Ok(_), .. } => "viewed",
        Answer::Viewed { view: Err(_), .. } => "refused",
        Answer::Failed(failure) => failure.code(),
    }
}

/// A batch counts as its first failure, so that a plugin that traps on some operations shows among the failures.
fn applied(outcomes: &[UpdateOutcome]) -> &'static str {
    let mut name = if outcomes.is_empty() {
        "viewed"
    } else {
        "refused"
    };
    for outcome in outcomes {
        match outcome {
            UpdateOutcome::Failed(failure) => return failure.code(),
            UpdateOutcome::Accepted { .. } => name = "applied",
            UpdateOutcome::Refused(_) | UpdateOutcome::Full { .. } => {}
        }
    }
    name
}

/// The measurements of a plugin in one role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measured {
    /// The plugin and its bucket; `None` for all those beyond the label limit.
    pub tenant: Option<Tenant>,
    /// `resolver`, `validator` or `updater`.
    pub role: &'static str,
    pub meter: TenantMeter,
}

impl Measured {
    /// Its bucket, plugin and role.
    pub fn labels(&self) -> [Label; 3] {
        let tenant = self.tenant.as_ref();
        [
            Label::bucket(tenant.map(|tenant| tenant.bucket.stored())),
            Label::plugin(tenant.map(|tenant| tenant.digest)),
            Label::role(self.role),
        ]
    }
}

/// All guest measurements.
#[derive(Debug, Default)]
pub struct Meter {
    tenants: BTreeMap<(Tenant, &'static str), TenantMeter>,
    /// The measurements of plugins and buckets beyond the label limit.
    others: BTreeMap<&'static str, TenantMeter>,
}

impl Meter {
    /// Records the result of a call in this role, `resolver`, `validator` or `updater`.
    pub fn on_report(&mut self, tenant: &Tenant, role: &'static str, report: &CallReport) {
        let tenant = (tenant.clone(), role);
        let has_room =
            self.tenants.len() < METRIC_TENANTS_MAX || self.tenants.contains_key(&tenant);
        let meter = match has_room {
            true => self.tenants.entry(tenant).or_default(),
            false => self.others.entry(role).or_default(),
        };
        meter.on_report(report);
    }

    /// Drops the entries of plugins and buckets that no longer exist, which frees their labels, and returns the rest.
    pub fn read(&mut self, is_there: impl Fn(&Tenant) -> bool) -> Vec<Measured> {
        self.tenants.retain(|(tenant, _), _| is_there(tenant));
        let tenants = self.tenants.iter();
        let tenants = tenants.map(|((tenant, role), meter)| (Some(tenant.clone()), *role, meter));
        let others = self.others.iter().map(|(role, meter)| (None, *role, meter));
        let all = tenants.chain(others).map(|(tenant, role, meter)| Measured {
            tenant,
            role,
            meter: meter.clone(),
        });
        all.collect()
    }
}

/// Appends the guest measurements and the workers' status. Entries without labels of their own come last.
pub fn write(page: &mut Page, measured: &[Measured], status: &WorkersStatus) {
    let questions = measured.iter().flat_map(|one| {
        let outcomes = one.meter.outcomes.iter();
        outcomes.map(move |(outcome, count)| {
            let [bucket, plugin, role] = one.labels();
            ([bucket, plugin, role, Label::answer(outcome)], *count)
        })
    });
    page.samples(&GUEST_QUESTIONS, questions);
    let all = || measured.iter().map(|one| (one.labels(), &one.meter));
    page.samples(
        &GUEST_REMEMBERED,
        all().map(|(of, meter)| (of, meter.remembered)),
    );
    let spreads = all().map(|(of, meter)| (of, meter.wall_us.clone()));
    page.histograms(&GUEST_RUN_DURATION, spreads);
    let spreads = all().map(|(of, meter)| (of, meter.fuel.clone()));
    page.histograms(&GUEST_RUN_FUEL, spreads);
    let most = all().map(|(of, meter)| (of, meter.memory_bytes_max));
    page.samples(&GUEST_MEMORY_MAX, most);
    write_breakers(page, status);
    page.single(&GUEST_WAITING, status.waiting as u64);
    page.single(&GUEST_MEMO_ENTRIES, status.remembered.0 as u64);
    page.single(&GUEST_MEMO_SIZE, status.remembered.1 as u64);
}

fn write_breakers(page: &mut Page, status: &WorkersStatus) {
    let is_open = |breaker: &Breaker| u64::from(breaker.label() != "closed");
    let (own, others) = status
        .breakers
        .split_at(status.breakers.len().min(METRIC_TENANTS_MAX));
    let own = own.iter().map(|(tenant, breaker)| {
        let (bucket, plugin) = (tenant.bucket.stored(), tenant.digest);
        let labels = [Label::bucket(Some(bucket)), Label::plugin(Some(plugin))];
        (labels, is_open(breaker))
    });
    let open: u64 = others.iter().map(|(_, breaker)| is_open(breaker)).sum();
    let others = (!others.is_empty()).then(|| ([Label::bucket(None), Label::plugin(None)], open));
    page.samples(&GUEST_BREAKER_OPEN, own.chain(others));
}

/// Appends the number of keys in conflict in this node's own replicas, for each existing bucket.
pub fn write_conflicts(page: &mut Page, open: &BTreeMap<BucketName, u64>) {
    let own = open.iter().take(METRIC_TENANTS_MAX);
    let own = own.map(|(bucket, count)| ([Label::bucket(Some(bucket))], *count));
    let others: u64 = open.values().skip(METRIC_TENANTS_MAX).sum();
    let others = (others > 0).then(|| ([Label::bucket(None)], others));
    page.samples(&BUCKET_CONFLICTS_OPEN, own.chain(others));
}

/// Whether an entry matches the bucket and plugin filters.
pub fn is_of(tenant: &Tenant, bucket: Option<&BucketId>, plugin: Option<Digest>) -> bool {
    bucket.is_none_or(|bucket| tenant.bucket == *bucket)
        && plugin.is_none_or(|plugin| tenant.digest == plugin)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::reconcile::answer::GuestFailure;

    fn tenant(bucket: &str) -> Tenant {
        Tenant {
            bucket: BucketId::new(&BucketName::new(bucket).unwrap(), 0),
            digest: Digest([1; 32]),
        }
    }

    fn ran(fuel: u64) -> CallReport {
        let resolution = Resolution::Deleted;
        CallReport {
            answer: Answer::Resolved { resolution, fuel },
            fuel,
            wall_us: 2 * fuel,
            source: ReportSource::Call,
            ..CallReport::failed(GuestFailure::Busy)
        }
    }

    #[test]
    fn percentiles_are_those_of_the_latest_calls() {
        let mut meter = TenantMeter::default();
        assert_eq!(meter.fuel_percentile(99), 0);
        for fuel in 0..METER_WINDOW as u64 {
            meter.on_report(&ran(1_000_000 + fuel));
        }
        for fuel in 1..=METER_WINDOW as u64 {
            meter.on_report(&ran(fuel));
        }
        assert_eq!(meter.fuel_percentile(50), METER_WINDOW as u64 / 2);
        assert_eq!(meter.wall_us_percentile(100), 2 * METER_WINDOW as u64);
        assert_eq!(meter.calls(), 2 * METER_WINDOW as u64);
    }

    #[test]
    fn what_did_not_run_costs_nothing_and_is_counted() {
        let mut meter = TenantMeter::default();
        meter.on_report(&ran(7));
        meter.on_report(&CallReport::remembered(ran(7).answer));
        meter.on_report(&CallReport::failed(GuestFailure::Busy));
        assert_eq!(
            (meter.calls(), meter.remembered, meter.fuel.sum()),
            (1, 1, 7)
        );
        assert_eq!(meter.outcomes["deleted"], 2);
        assert_eq!(meter.outcomes["R006"], 1);
    }

    #[test]
    fn tenants_beyond_the_bound_share_one_until_others_are_removed() {
        let mut meter = Meter::default();
        for number in 0..METRIC_TENANTS_MAX + 9 {
            meter.on_report(&tenant(&format!("b{number}")), "resolver", &ran(1));
        }
        let all = meter.read(|_| true);
        assert_eq!(all.len(), METRIC_TENANTS_MAX + 1);
        let others = all.last().expect("one at least");
        assert_eq!((&others.tenant, others.meter.calls()), (&None, 9));
        assert_eq!(
            meter.read(|one| *one != tenant("b0")).len(),
            METRIC_TENANTS_MAX
        );
        meter.on_report(&tenant("late"), "resolver", &ran(1));
        let mut all = meter.read(|_| true).into_iter();
        assert!(all.any(|one| one.tenant == Some(tenant("late"))));
    }
}
