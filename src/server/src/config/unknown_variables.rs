//! Finds the environment variables that look like Rejoin's, and that nothing reads.
//!
//! One that nearly matches a setting is refused, because the setting may be what protects the data. Any other gets a
//! warning, because other programs share the environment.
//!
//! Invariant: no message shows a variable's value, which may be a secret.

use super::error::ConfigError;
use super::sources::variable;
use rejoin_system::supervisor::BREAK_VARIABLE;
use std::fmt::{self, Display, Formatter};

const PREFIX: &str = "REJOIN_";
/// They say which node a client command contacts, and as whom. A shell that starts a node often has them too.
const OF_COMMANDS: [&str; 6] = [
    "REJOIN_CA",
    "REJOIN_CERT",
    "REJOIN_KEY",
    "REJOIN_SERVER",
    "REJOIN_TOKEN",
    "REJOIN_TOKEN_FILE",
];
/// The clients' examples and the project's tests read these, and each resembles a setting.
const OF_OTHER_PROGRAMS: [&str; 4] = [
    "REJOIN_NATIVE",
    "REJOIN_NODES",
    "REJOIN_PROXIES",
    "REJOIN_SEED_BASE",
];
/// What other servers call the access file. Without it everybody is an admin, and `AUTH` is nearer to `AUDIT` than to `ACCESS`.
const ACCESS_FILE_SYNONYMS: [&str; 3] =
    ["REJOIN_ACL_FILE", "REJOIN_AUTH_FILE", "REJOIN_USERS_FILE"];
/// The variables of the previous release that resemble no setting, with the fix.
const REMOVED: [(&str, &str); 3] = [
    ("REJOIN_CONVERGE_QUIET", "unset it"),
    ("REJOIN_CONVERGE_QUIET_MS", "unset it"),
    (
        "REJOIN_STAND_IN_AFTER_MS",
        "set REJOIN_FALLBACK_AFTER instead, with a unit",
    ),
];
/// The Jaro-Winkler similarity from which a name nearly matches: enough for a word too many or too few.
const SIMILARITY_MIN: f64 = 0.85;
/// In a shorter name, one other letter makes another word, as in `CA` and `CI`.
const TYPO_LETTERS_MIN: usize = 4;

/// A variable of this process that looks like one of Rejoin's, and that nothing reads.
#[derive(Debug)]
pub struct UnknownVariable {
    name: String,
    fault: Fault,
}

#[derive(Debug)]
enum Fault {
    /// At most one character differs from this variable, apart from case and punctuation.
    Mistypes(String),
    Resembles(String),
    Removed {
        fix: &'static str,
    },
    Unrelated,
}

/// A variable that is read, and the names that its field suggests.
struct KnownVariable {
    name: String,
    spellings: Vec<String>,
}

impl UnknownVariable {
    /// Those of this process, by name. `fields` are all those of a configuration.
    pub fn all(fields: &[String]) -> Vec<Self> {
        let known = KnownVariable::all(fields);
        let mut all: Vec<Self> = std::env::vars_os()
            .filter_map(|(name, value)| {
                Self::new(&name.to_string_lossy(), &value.to_string_lossy(), &known)
            })
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Refuses those that were meant for a node, and returns a warning for each of the others.
    pub fn check_for_node(fields: &[String]) -> Result<Vec<String>, ConfigError> {
        let (unrelated, refused): (Vec<Self>, Vec<Self>) = Self::all(fields)
            .into_iter()
            .partition(|unknown| matches!(unknown.fault, Fault::Unrelated));
        if !refused.is_empty() {
            let messages: Vec<String> = refused.iter().map(Self::to_string).collect();
            return Err(ConfigError::UnknownVariables(messages.join(" ")));
        }
        Ok(unrelated.iter().map(Self::to_string).collect())
    }

    /// Whether it is a typing error in a variable of the client commands.
    pub fn mistypes_command_variable(&self) -> bool {
        matches!(&self.fault, Fault::Mistypes(meant) if OF_COMMANDS.contains(&meant.as_str()))
    }

    /// Whether this variable is the nearest, although they differ by more than a typing error.
    pub fn resembles(&self, variable: &str) -> bool {
        matches!(&self.fault, Fault::Resembles(meant) if meant == variable)
    }

    fn new(name: &str, value: &str, known: &[KnownVariable]) -> Option<Self> {
        let is_read = name == BREAK_VARIABLE
            || OF_OTHER_PROGRAMS.contains(&name)
            // A number is the seed of a random test. An address was meant for REJOIN_SEEDS.
            || (name == "REJOIN_SEED" && !value.contains(':'))
            || known.iter().any(|variable| variable.name == name);
        if is_read || is_service_link(name, value) {
            return None;
        }
        let canonical = canonical(name);
        let fault = if let Some((_, fix)) = REMOVED.iter().find(|(it, _)| *it == name) {
            Fault::Removed { fix }
        } else if let Some(meant) = mistyped(&canonical, known) {
            Fault::Mistypes(meant)
        } else {
            // With a wrong prefix, only a name that is otherwise right can be meant for Rejoin.
            most_similar(canonical.strip_prefix(PREFIX)?, known)
                .map_or(Fault::Unrelated, Fault::Resembles)
        };
        Some(Self {
            name: name.to_owned(),
            fault,
        })
    }
}

impl Display for UnknownVariable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = self.name.escape_default();
        match &self.fault {
            Fault::Mistypes(meant) | Fault::Resembles(meant) => write!(
                f,
                "{name} is not a setting; did you mean {meant}? Correct the name, or unset the variable."
            ),
            Fault::Removed { fix } => write!(f, "{name} is no longer a setting; {fix}."),
            Fault::Unrelated => write!(
                f,
                "{name} is not a setting, and is ignored; `rejoin serve --check` lists the settings"
            ),
        }
    }
}

impl KnownVariable {
    fn all(fields: &[String]) -> Vec<Self> {
        let of_field = |field: &String| {
            let name = variable(field);
            let mut spellings = vec![name.clone()];
            if let Some((_, without_table)) = field.split_once('.') {
                spellings.push(canonical(&format!("{PREFIX}{field}")));
                spellings.push(canonical(&format!("{PREFIX}{without_table}")));
            }
            if name == "REJOIN_ACCESS_FILE" {
                spellings.extend(ACCESS_FILE_SYNONYMS.map(str::to_owned));
            }
            Self { name, spellings }
        };
        let of_flag = |name: &&str| Self {
            name: (*name).to_owned(),
            spellings: vec![(*name).to_owned()],
        };
        let flags = OF_COMMANDS.iter().chain(&["REJOIN_CONFIG"]).map(of_flag);
        flags.chain(fields.iter().map(of_field)).collect()
    }
}

/// The name in capitals with underscores, and without the byte order mark or spaces that a file of variables may add.
fn canonical(name: &str) -> String {
    name.trim_matches(|c: char| !c.is_ascii_alphanumeric())
        .to_ascii_uppercase()
        .replace(['-', '.'], "_")
}

fn mistyped(name: &str, known: &[KnownVariable]) -> Option<String> {
    let distance = |spelling: &String| {
        let is_short = name.starts_with(PREFIX) && spelling.len() < PREFIX.len() + TYPO_LETTERS_MIN;
        let distance_max = usize::from(!is_short);
        // Every variable of the environment comes here, and most names fail the cheap test.
        (spelling.len().abs_diff(name.chars().count()) <= distance_max)
            .then(|| strsim::osa_distance(spelling, name))
            .filter(|distance| *distance <= distance_max)
    };
    known
        .iter()
        .filter_map(|it| Some((it, it.spellings.iter().filter_map(distance).min()?)))
        .min_by_key(|(_, distance)| *distance)
        .map(|(variable, _)| variable.name.clone())
}

/// `name` is without its prefix.
fn most_similar(name: &str, known: &[KnownVariable]) -> Option<String> {
    let similarity = |other: &str| {
        if sorted_words(name) == sorted_words(other) {
            1.0
        } else {
            strsim::jaro_winkler(name, other)
        }
    };
    known
        .iter()
        .map(|variable| (variable, similarity(&variable.name[PREFIX.len()..])))
        .filter(|(_, similarity)| *similarity >= SIMILARITY_MIN)
        .max_by(|a, b| a.1.total_cmp(&b.1))
        .map(|(variable, _)| variable.name.clone())
}

fn sorted_words(name: &str) -> Vec<&str> {
    let mut words: Vec<&str> = name.split('_').collect();
    words.sort_unstable();
    words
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
