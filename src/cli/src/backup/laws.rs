//! Finds the buckets of a backup that a restore will create without merge on put.
//!
//! The law check gets stronger with each release, so it may fault a resolver that passed when the backup was made.
//!
//! Invariant: a finding never makes a backup fail (invariant 10).

use super::merges::MergeCheck;
use rejoin_core::bucket::Properties;
use rejoin_core::escape::one_line;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::grade::Action;
use rejoin_sandbox::laws::admission::{Terms, examine_binding};
use rejoin_system::supervisor::blocking;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

/// A bucket that merged on put when the backup was made, and whose resolver may not do so now.
#[derive(Debug, Clone, serde::Serialize)]
pub struct MergeOnPutOff {
    pub bucket: String,
    pub finding: String,
}

impl Display for MergeOnPutOff {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let finding = one_line(&self.finding);
        write!(
            f,
            "the bucket {} is restored with merge on put off: {finding}",
            self.bucket
        )
    }
}

/// Checks the resolver of each bucket that merges on put, as a node of this release would.
pub async fn check(catalog: &Catalog, plugins: &mut MergeCheck) -> Vec<MergeOnPutOff> {
    // A check takes seconds, and many buckets may have the same terms.
    let mut checked: Vec<(Terms, Option<String>)> = Vec::new();
    let mut faulted = Vec::new();
    for (name, properties) in catalog.buckets() {
        let Some(terms) = terms(properties) else {
            continue;
        };
        let finding = if let Some((_, incident)) = catalog.incident_of(&terms.resolver) {
            Some(incident.finding.to_string())
        } else if let Some((_, finding)) = checked.iter().find(|(known, _)| *known == terms) {
            finding.clone()
        } else {
            let finding = examine(terms.clone(), plugins)
                .await
                .unwrap_or_else(|error| Some(format!("{error:#}")));
            checked.push((terms, finding.clone()));
            finding
        };
        faulted.extend(finding.map(|finding| MergeOnPutOff {
            bucket: name.to_string(),
            finding,
        }));
    }
    faulted
}

/// `None` unless a resolver merges on put.
fn terms(properties: &Properties) -> Option<Terms> {
    let resolver = properties.policy.resolver()?;
    properties.merge_on_put.then(|| Terms {
        resolver: resolver.clone(),
        value_bytes_max: properties.value_bytes_max,
        // The grade in the backup is that of an earlier check.
        grade_at_upload: None,
        is_typed: properties.is_typed(),
    })
}

/// Why the resolver may not merge on put; `None` if it may.
async fn examine(terms: Terms, plugins: &mut MergeCheck) -> anyhow::Result<Option<String>> {
    let library = Arc::clone(plugins.library_with(Some(terms.resolver.digest)).await?);
    let check = move || examine_binding(&library, &terms, Vec::new());
    let report = blocking("a law check", check).await??;
    let grade = report.grade();
    let is_lawful = grade.is_some_and(|grade| grade.allows(Action::MergeOnPut));
    Ok((!is_lawful).then(|| report.finding().unwrap_or_default()))
}
