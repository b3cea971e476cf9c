//! Reads the configuration file, in any encoding that `rejoin_system::text` knows.
//!
//! Invariant: a file that is not valid in its encoding is refused, so no value has a replaced character.

use super::error::ConfigError;
use config::{FileFormat, Format, Map, Value, ValueKind};
use rejoin_system::text;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use toml::de::DeTable;

/// Far more than the largest list of members needs.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The key that makes the file's paths relative to its own folder. It describes the file, so it is not a setting.
const RELATIVE_TO_FILE: &str = "relative_to_file";
/// The fields outside `[tls]` and `[access]` that hold a path.
const PATHS: [&str; 5] = [
    "data",
    "join_token_file",
    "metrics_token_file",
    "native_cache",
    "otlp.ca",
];

/// The text of a configuration file.
pub struct ConfigFile {
    path: PathBuf,
    pub text: String,
}

impl ConfigFile {
    /// Reads the file. Its ending `.toml` may be left out.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let with_ending = path.with_added_extension("toml");
        let path = if !path.is_file() && with_ending.is_file() {
            with_ending
        } else {
            path.to_owned()
        };
        match read_text(&path) {
            Ok(text) => Ok(Self { path, text }),
            Err(why) => Err(ConfigError::File { file: path, why }),
        }
    }

    /// The values by their keys, with tables nested.
    pub fn values(&self) -> Result<Map<String, Value>, ConfigError> {
        let uri = Some(self.path.display().to_string());
        let mut values = Format::parse(&FileFormat::Toml, uri.as_ref(), &self.text)
            .map_err(|cause| config::ConfigError::FileParse { uri, cause })?;
        if let Some(choice) = values.remove(RELATIVE_TO_FILE)
            && choice.into_bool()?
        {
            let mut folder = std::path::absolute(&self.path).map_err(|why| ConfigError::File {
                file: self.path.clone(),
                why,
            })?;
            folder.pop();
            resolve_paths(&mut values, "", &folder);
        }
        Ok(values)
    }

    /// Refuses the first key that is not among `known`. Serde would refuse it too, but cannot name its line.
    pub fn check_keys(&self, known: &'static [&'static str]) -> Result<(), ConfigError> {
        let (table, _) = DeTable::parse_recoverable(&self.text);
        let unknown = table.get_ref().keys().filter(|key| {
            let name = key.get_ref().split('.').next().unwrap_or_default();
            name != RELATIVE_TO_FILE && !known.contains(&name)
        });
        match unknown.min_by_key(|key| key.span().start) {
            Some(key) => Err(ConfigError::UnknownKey {
                file: self.path.clone(),
                line: self.text[..key.span().start].split('\n').count(),
                why: serde::de::Error::unknown_field(key.get_ref(), known),
            }),
            None => Ok(()),
        }
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has more than {FILE_BYTES_MAX} bytes"
        )));
    }
    let text = text::decode(&bytes).map_err(io::Error::other)?;
    if text.contains('\0') {
        return Err(io::Error::other(
            "it contains NUL bytes, as UTF-16 or a binary file does; save it as UTF-8",
        ));
    }
    Ok(text.into_owned())
}

fn resolve_paths(table: &mut Map<String, Value>, prefix: &str, folder: &Path) {
    for (key, value) in table {
        let field = format!("{prefix}{key}");
        let is_path = matches!(prefix, "tls." | "access.") || PATHS.contains(&field.as_str());
        match &mut value.kind {
            ValueKind::Table(inner) => resolve_paths(inner, &format!("{field}."), folder),
            ValueKind::String(path) if is_path => *path = folder.join(&*path).display().to_string(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_of_native_code_is_relative_to_the_file_like_other_paths() {
        let file = ConfigFile {
            path: "/etc/rejoin/node.toml".into(),
            text: "relative_to_file = true\nnative_cache = 'cache'".to_owned(),
        };
        let values = file.values().expect("it is TOML");
        assert_eq!(values["native_cache"].to_string(), "/etc/rejoin/cache");
    }
}
