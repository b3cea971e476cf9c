//! Compares the version of a build tool with the one that a project pins.
//!
//! Invariant: a difference is a warning, never an error. A project may be older than its tools, or newer.

/// The numbers of a version, such as 1.42.0.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ToolVersion(Vec<u64>);

impl ToolVersion {
    /// The first version in what a tool prints about itself: `Version 7.0.2`, or `go version go1.27.3 linux/amd64`.
    pub fn find(text: &str) -> Option<Self> {
        let word = text
            .split(|each: char| !each.is_ascii_digit() && each != '.')
            .find(|word| word.starts_with(|each: char| each.is_ascii_digit()))?;
        let numbers = word.split('.').map_while(|number| number.parse().ok());
        Some(Self(numbers.collect()))
    }

    pub fn is_before(&self, numbers: &[u64]) -> bool {
        self.0.as_slice() < numbers
    }

    /// The warning for a tool of this version, unless the pin allows it. The pin `1.42` allows every 1.42.x.
    pub fn warning(&self, tool: &str, pin: &str, install: &str) -> Option<String> {
        let is_allowed = Self::find(pin).is_some_and(|pin| self.0.starts_with(&pin.0));
        let numbers: Vec<String> = self.0.iter().map(u64::to_string).collect();
        let found = numbers.join(".");
        (!is_allowed).then(|| {
            format!(
                "{tool} is version {found}, but this project expects {pin}. Get that with {install}, \
                 or write {tool} = \"{found}\" under [tools] in rejoin-plugin.toml"
            )
        })
    }
}
