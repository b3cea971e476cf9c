//! Finds the environment variables that look like settings and that a node does not read.
//!
//! They are reported and not refused: other programs share the environment.
//!
//! Invariant: a warning never shows a variable's value, which may be a secret.

use super::sources::variable;
use rejoin_system::supervisor::BREAK_VARIABLE;

const PREFIX: &str = "REJOIN_";
/// Read by the command line. A shell that starts a node often has those of the client commands too.
const OF_COMMANDS: [&str; 7] = [
    "REJOIN_CA",
    "REJOIN_CERT",
    "REJOIN_CONFIG",
    "REJOIN_KEY",
    "REJOIN_SERVER",
    "REJOIN_TOKEN",
    "REJOIN_TOKEN_FILE",
];
/// The Jaro-Winkler similarity from which a name is suggested: enough for a typing error, or a word too many or too few.
const SIMILARITY_MIN: f64 = 0.85;

/// One warning for each such variable of this process.
pub fn warnings(fields: &[String]) -> Vec<String> {
    // Each variable with the spelling that its field suggests; for a few they differ.
    let mut known: Vec<(String, String)> = fields
        .iter()
        .map(|field| (variable(field), canonical(&format!("{PREFIX}{field}"))))
        .collect();
    known.extend(OF_COMMANDS.map(|name| (name.to_owned(), name.to_owned())));
    let mut warnings: Vec<String> = std::env::vars_os()
        .filter_map(|(name, value)| {
            warning(&name.to_string_lossy(), &value.to_string_lossy(), &known)
        })
        .collect();
    warnings.sort();
    warnings
}

fn warning(name: &str, value: &str, known: &[(String, String)]) -> Option<String> {
    let is_read = name == BREAK_VARIABLE || known.iter().any(|(variable, _)| variable == name);
    if is_read || is_service_link(name, value) {
        return None;
    }
    let canonical = canonical(name);
    let likely = match canonical.strip_prefix(PREFIX) {
        Some(rest) => most_similar(rest, known),
        // With a wrong prefix, only a name that is otherwise right can be meant for a node.
        None => {
            // Every variable of the environment comes here, and most names fail the cheap test.
            let is_near = |variable: &&String| {
                variable.len().abs_diff(canonical.chars().count()) <= 1
                    && strsim::osa_distance(variable, &canonical) <= 1
            };
            Some(known.iter().map(|(variable, _)| variable).find(is_near)?)
        }
    };
    let name = name.escape_default();
    Some(match likely {
        Some(likely) => format!("{name} is not a setting, and is ignored; did you mean {likely}?"),
        None => format!(
            "{name} is not a setting, and is ignored; `rejoin serve --check` lists the settings"
        ),
    })
}

/// The name in capitals with underscores, and without the byte order mark or spaces that a file of variables may add.
fn canonical(name: &str) -> String {
    name.trim_matches(|c: char| !c.is_ascii_alphanumeric())
        .to_ascii_uppercase()
        .replace(['-', '.'], "_")
}

fn most_similar<'a>(name: &str, known: &'a [(String, String)]) -> Option<&'a String> {
    let similarity = |other: &str| strsim::jaro_winkler(name, &other[PREFIX.len()..]);
    known
        .iter()
        .map(|(variable, spelling)| (variable, similarity(variable).max(similarity(spelling))))
        .filter(|(_, similarity)| *similarity >= SIMILARITY_MIN)
        .max_by(|a, b| a.1.total_cmp(&b.1))
        .map(|(variable, _)| variable)
}

/// Whether Kubernetes or Docker sets this for a service whose name begins with `rejoin`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_url = ["tcp://", "udp://", "sctp://"]
        .iter()
        .any(|scheme| value.starts_with(scheme));
    (name.ends_with("_PORT") && is_url)
        || words
            .windows(2)
            .any(|words| matches!(words, ["SERVICE", "HOST" | "PORT"]))
        || words
            .windows(3)
            .any(|words| matches!(words, ["PORT", _, "TCP" | "UDP" | "SCTP"]))
}
