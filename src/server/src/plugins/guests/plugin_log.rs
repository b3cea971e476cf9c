//! What plugins logged on this node, and why they failed, for their authors.
//!
//! Kept in memory and lost on restart. Contains no keys or values, unless a plugin logs them itself.
//!
//! Invariant: neither one plugin's lines nor the number of plugins grows beyond its bound.

use rejoin_core::limits::{PLUGIN_LOG_LINES_MAX, PLUGIN_LOGS_MAX};
use rejoin_core::names::{BucketName, Digest};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::update::UpdateOutcome;
use rejoin_sandbox::guest::{CallReport, Level, ReportSource};
use rejoin_sandbox::workers::Tenant;
use std::collections::{BTreeMap, VecDeque};

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginLogLine {
    /// Wall clock of this node, milliseconds since 1970.
    pub at_ms: u64,
    pub bucket: BucketName,
    /// `None`: a line from the node itself about a failed call.
    pub level: Option<Level>,
    pub text: String,
}

/// The lines of all plugins.
#[derive(Debug, Default)]
pub struct PluginLog {
    logs: BTreeMap<Digest, VecDeque<PluginLogLine>>,
}

impl PluginLog {
    /// Takes the lines of one call, and its failure.
    pub fn on_report(&mut self, now_ms: u64, tenant: &Tenant, report: &CallReport) {
        if report.source != ReportSource::Call {
            return;
        }
        let logged = report.log.lines.iter();
        let logged = logged.map(|line| (Some(line.level), line.text.clone()));
        let dropped = (report.log.dropped > 0).then(|| {
            (
                None,
                format!("{} more lines were dropped", report.log.dropped),
            )
        });
        let failed = match &report.answer {
            Answer::Failed(failure) => Some((None, failure.to_string())),
            Answer::Applied { outcomes, .. } => outcomes.iter().find_map(|outcome| match outcome {
                UpdateOutcome::Failed(failure) => Some((None, failure.to_string())),
                _ => None,
            }),
            Answer::Resolved { .. } | Answer::Judged { .. } | Answer::Viewed { .. } => None,
        };
        for (level, text) in logged.chain(dropped).chain(failed) {
            let bucket = tenant.bucket.name();
            let line = PluginLogLine {
                at_ms: now_ms,
                bucket,
                level,
                text,
            };
            self.push(tenant.digest, line);
        }
    }

    fn push(&mut self, plugin: Digest, line: PluginLogLine) {
        if !self.logs.contains_key(&plugin) && self.logs.len() >= PLUGIN_LOGS_MAX {
            let last_ms =
                |lines: &VecDeque<PluginLogLine>| lines.back().map_or(0, |line| line.at_ms);
            let quietest = self.logs.iter().min_by_key(|(_, lines)| last_ms(lines));
            if let Some(digest) = quietest.map(|(digest, _)| *digest) {
                self.logs.remove(&digest);
            }
        }
        let lines = self.logs.entry(plugin).or_default();
        if lines.len() >= PLUGIN_LOG_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
    }

    /// The latest lines of a plugin, in the order in which they came.
    pub fn of(&self, plugin: Digest, lines_max: usize) -> Vec<PluginLogLine> {
        let Some(lines) = self.logs.get(&plugin) else {
            return Vec::new();
        };
        let passed = lines.len().saturating_sub(lines_max);
        lines.iter().skip(passed).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::names::BucketId;
    use rejoin_core::reconcile::answer::GuestFailure;

    fn tenant(number: u8) -> Tenant {
        Tenant {
            bucket: BucketId::new(&BucketName::new("b").unwrap(), 0),
            digest: Digest([number; 32]),
        }
    }

    fn trapped(tenant: &Tenant, message: &str) -> CallReport {
        CallReport {
            source: ReportSource::Call,
            ..CallReport::failed(GuestFailure::Trap {
                digest: tenant.digest,
                message: message.to_owned(),
            })
        }
    }

    #[test]
    fn a_trap_reaches_its_author_and_old_lines_make_room() {
        let mut journal = PluginLog::default();
        let tenant = tenant(1);
        for number in 0..PLUGIN_LOG_LINES_MAX + 3 {
            let report = trapped(&tenant, &format!("panic {number}"));
            journal.on_report(number as u64, &tenant, &report);
        }
        let lines = journal.of(tenant.digest, usize::MAX);
        assert_eq!(lines.len(), PLUGIN_LOG_LINES_MAX);
        assert!(lines[0].text.contains("panic 3"), "{:?}", lines[0]);
        let last = journal.of(tenant.digest, 1);
        assert_eq!(last[0].at_ms, PLUGIN_LOG_LINES_MAX as u64 + 2);
    }

    #[test]
    fn the_plugin_that_was_silent_for_longest_makes_room() {
        let mut journal = PluginLog::default();
        for number in 0..=PLUGIN_LOGS_MAX as u8 {
            let tenant = tenant(number);
            journal.on_report(u64::from(number), &tenant, &trapped(&tenant, "no"));
        }
        assert!(journal.of(Digest([0; 32]), 9).is_empty());
        assert_eq!(journal.of(Digest([1; 32]), 9).len(), 1);
    }
}
