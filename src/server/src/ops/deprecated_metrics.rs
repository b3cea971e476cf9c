//! Adds the metrics of earlier releases to a page, so that dashboards and alerts that name them keep working.
//!
//! Invariant: nothing is counted for them; each is derived from what the current metrics count.

use crate::plugins::guests::meter::{Measured, TenantMeter};
use crate::telemetry::metrics::definitions::{self as current, Metric};
use crate::telemetry::metrics::deprecated as old;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use rejoin_core::names::Digest;
use std::collections::BTreeMap;

pub fn append(page: &mut Page, guests: &[Measured]) {
    page.alias(&current::REQUEST_DURATION, &old::REQUEST_SECONDS);
    page.alias(&current::BUCKET_CONFLICTS_OPEN, &old::CONFLICTS_BY_BUCKET);
    page.alias(&current::DISK_SIZE, &old::DISK_BYTES);
    page.alias(&current::FALLBACKS, &old::STAND_INS);
    page.alias(&current::GUEST_MEMORY_MAX, &old::GUEST_MEMORY);
    append_by_tenant(page, guests);
    append_by_plugin(page, guests);
}

fn append_by_tenant(page: &mut Page, guests: &[Measured]) {
    let mut write = |metric: &'static Metric, value: fn(&TenantMeter) -> u64| {
        let samples = guests.iter().map(|one| (one.labels(), value(&one.meter)));
        page.samples(metric, samples);
    };
    write(&old::GUEST_RUNS, TenantMeter::calls);
    write(&old::GUEST_FUEL, |meter| meter.fuel.sum());
    write(&old::GUEST_FUEL_P50, |meter| meter.fuel_percentile(50));
    write(&old::GUEST_FUEL_P99, |meter| meter.fuel_percentile(99));
}

/// Sums over all buckets of a plugin.
fn append_by_plugin(page: &mut Page, guests: &[Measured]) {
    let mut sums: BTreeMap<(Option<Digest>, &'static str), TenantMeter> = BTreeMap::new();
    for one in guests {
        let plugin = one.tenant.as_ref().map(|tenant| tenant.digest);
        let sum = sums.entry((plugin, one.role)).or_default();
        sum.wall_us.merge(&one.meter.wall_us);
        sum.fuel.merge(&one.meter.fuel);
        for (outcome, count) in &one.meter.outcomes {
            *sum.outcomes.entry(*outcome).or_default() += count;
        }
    }
    let all = || {
        sums.iter()
            .map(|(&(plugin, role), sum)| ([Label::plugin(plugin), Label::role(role)], sum))
    };
    let seconds = all().map(|(labels, sum)| (labels, sum.wall_us.clone()));
    page.histograms(&old::PLUGIN_SECONDS, seconds);
    let fuel = all().map(|(labels, sum)| (labels, sum.fuel.clone()));
    page.histograms(&old::PLUGIN_FUEL, fuel);
    let failures = all().map(|(labels, sum)| (labels, sum.failures()));
    page.samples(&old::PLUGIN_FAILURES, failures);
}
