//! The rules of `promtool check metrics` for a page, so that they hold where no promtool is.
//!
//! Reads the text as Prometheus does and knows no metric.

use std::collections::{BTreeMap, BTreeSet};

/// Words that name a unit which is not a base unit, or shorten one.
const WRONG_UNITS: [&str; 38] = [
    "s",
    "sec",
    "secs",
    "ms",
    "msec",
    "us",
    "usec",
    "ns",
    "nsec",
    "milliseconds",
    "microseconds",
    "nanoseconds",
    "minutes",
    "hours",
    "days",
    "weeks",
    "m",
    "h",
    "d",
    "b",
    "kb",
    "mb",
    "gb",
    "tb",
    "pb",
    "kib",
    "mib",
    "gib",
    "kilobytes",
    "megabytes",
    "gigabytes",
    "kibibytes",
    "mebibytes",
    "gibibytes",
    "bits",
    "percent",
    "percents",
    "percentage",
];
const TYPES: [&str; 4] = ["counter", "gauge", "histogram", "summary"];
/// What the samples of a histogram add to its name.
const PARTS: [&str; 3] = ["_bucket", "_sum", "_count"];

/// A metric as a page has it.
#[derive(Debug, Default)]
pub struct Family {
    pub kind: String,
    pub help: String,
    /// By their labels as they stand there, `le` left out.
    pub labels: BTreeSet<Vec<String>>,
}

/// All metrics of a page, and what is wrong with it.
pub fn read(page: &str) -> (BTreeMap<String, Family>, Vec<String>) {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    let mut wrong = Vec::new();
    let mut seen = BTreeSet::new();
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, help) = help.split_once(' ').unwrap_or((help, ""));
            let help = help.to_owned();
            let family = Family {
                help,
                ..Family::default()
            };
            if families.insert(name.to_owned(), family).is_some() {
                wrong.push(format!("{name}: stands in two places"));
            }
        } else if let Some(typed) = line.strip_prefix("# TYPE ") {
            let (name, kind) = typed.split_once(' ').unwrap_or((typed, ""));
            kind.clone_into(&mut families.entry(name.to_owned()).or_default().kind);
        } else {
            let series = line.rsplit_once(' ').map_or(line, |(series, _)| series);
            if !seen.insert(series) {
                wrong.push(format!("{series}: stands there twice"));
            }
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let of = PARTS.iter().find_map(|part| name.strip_suffix(part));
            let of = of.filter(|of| families.get(*of).is_some_and(|f| f.kind == "histogram"));
            match families.get_mut(of.unwrap_or(name)) {
                None => wrong.push(format!("{name}: has no type")),
                Some(family) => drop(family.labels.insert(names_of(labels))),
            }
        }
    }
    for (name, family) in &families {
        wrong.extend(broken(name, family).map(|why| format!("{name}: {why}")));
    }
    (families, wrong)
}

/// The names of labels; no value of ours has a quotation mark or a comma.
fn names_of(labels: &str) -> Vec<String> {
    let labels = labels.trim_end_matches('}').split(',');
    let names = labels.filter_map(|label| Some(label.split_once('=')?.0.to_owned()));
    names.filter(|name| name != "le").collect()
}

fn broken(name: &str, family: &Family) -> impl Iterator<Item = &'static str> {
    let words = || name.split('_');
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let has_label = |label: &str| family.labels.iter().flatten().any(|name| name == label);
    let rules = [
        (
            family.help.trim_end_matches('.').is_empty(),
            "says nothing of itself",
        ),
        (!TYPES.contains(&&*family.kind), "has no type"),
        (
            (family.kind == "counter") != name.ends_with("_total"),
            "counters end with _total, and nothing else does",
        ),
        (
            PARTS.iter().any(|part| name.ends_with(part)),
            "ends like a part of a histogram",
        ),
        (!name.chars().all(is_plain), "is not in snake_case"),
        (
            words().any(|word| TYPES.contains(&word)),
            "has its type in its name",
        ),
        (
            words().any(|word| WRONG_UNITS.contains(&word)),
            "is not in a base unit",
        ),
        (
            has_label("quantile"),
            "has a label that only summaries have",
        ),
    ];
    rules
        .into_iter()
        .filter_map(|(is_broken, why)| is_broken.then_some(why))
}

#[test]
fn each_rule_finds_what_breaks_it() {
    let page = "# HELP a_by_bucket x.\n# TYPE a_by_bucket gauge\na_by_bucket 1\n\
        # HELP lost x.\n# TYPE lost counter\nlost 1\nlost 1\n# HELP taken_ms .\n# TYPE taken_ms gauge\ntaken_ms 1\n\
        # HELP full_gauge x.\n# TYPE full_gauge gauge\nfull_gauge{quantile=\"0.5\"} 1\nstray 1\n\
        # HELP age_seconds x.\n# TYPE age_seconds histogram\nage_seconds_bucket{of=\"g\",le=\"1\"} 1\n";
    let (families, wrong) = read(page);
    let named = |name: &str| wrong.iter().filter(|why| why.starts_with(name)).count();
    assert_eq!(wrong.len(), 8, "{wrong:#?}");
    let counts = [
        "a_by_bucket:",
        "lost:",
        "taken_ms:",
        "full_gauge:",
        "stray:",
    ]
    .map(named);
    assert_eq!(counts, [1, 2, 2, 2, 1], "{wrong:#?}");
    assert_eq!(families["age_seconds"].labels.len(), 1);
}
