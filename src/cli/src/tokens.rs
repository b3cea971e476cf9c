//! `rejoin token`, and the token that the other commands show.
//!
//! Asks no node: the access file is edited by whoever may edit it.
//!
//! Invariant: a token is shown once, or written once into a file that only its owner can read.

use crate::arguments::global::Credential;
use crate::arguments::token::TokenCommand;
use crate::output::Format;
use anyhow::Context as _;
use rejoin_client::token::BearerToken;
use rejoin_core::limits::access::{ACCESS_FILE_BYTES_MAX, CREDENTIAL_BYTES_MAX};
use rejoin_security::access_list::{AccessList, check_name};
use rejoin_security::access_reading::AccessSources;
use rejoin_security::rfc3339;
use rejoin_security::secret::Secret;
use rejoin_security::tokens::TokenText;
use rejoin_system::{files, text};
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use zeroize::Zeroizing;

const VARIABLE: &str = "REJOIN_TOKEN";

pub fn run(token: TokenCommand, format: Format) -> anyhow::Result<()> {
    match token {
        TokenCommand::New {
            name,
            lifetime_ms,
            out,
        } => new(&name, lifetime_ms, out.as_deref(), format),
        TokenCommand::Check { file } => check(&file, format),
    }
}

fn new(
    name: &str,
    lifetime_ms: Option<u64>,
    out: Option<&Path>,
    format: Format,
) -> anyhow::Result<()> {
    check_name(name).map_err(anyhow::Error::msg)?;
    let token = TokenText::draw().context("the operating system gave no random bytes")?;
    let expires = lifetime_ms.map(|ms| rfc3339::written_to_the_second(rfc3339::now_ms() + ms));
    if let Some(out) = out {
        write(out, &token)?;
    }
    format.print(&TokenView {
        name,
        token: out.is_none().then(|| token.text()),
        sha256: token.hash().to_string(),
        expires,
    });
    Ok(())
}

#[derive(Serialize)]
struct TokenView<'a> {
    name: &'a str,
    /// None if it was written to a file.
    token: Option<&'a str>,
    sha256: String,
    expires: Option<String>,
}

impl Display for TokenView<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { name, sha256, .. } = self;
        match self.token {
            Some(text) => writeln!(f, "the token of {name}, shown only now:\n\n  {text}\n")?,
            None => writeln!(f, "the token of {name} was written")?,
        }
        writeln!(f, "for the access file of every node:\n")?;
        writeln!(f, "  [callers.\"{name}\"]")?;
        write!(f, "  tokens = [{{ sha256 = \"{sha256}\"")?;
        if let Some(at) = &self.expires {
            write!(f, ", expires = {at}")?;
        }
        writeln!(f, " }}]")?;
        f.write_str(r#"  grants = [{ bucket = "...", may = ["read", "write"] }]"#)
    }
}

/// Writes a token to a new file that only its owner can read.
pub fn write(out: &Path, token: &TokenText) -> anyhow::Result<()> {
    let file = files::options().write(true).create_new(true).open(out);
    let mut file = file.with_context(|| format!("cannot make {}", out.display()))?;
    writeln!(file, "{}", token.text())?;
    file.sync_all()?;
    Ok(())
}

fn check(file: &Path, format: Format) -> anyhow::Result<()> {
    let bytes = read(file, ACCESS_FILE_BYTES_MAX)?;
    let mut list = AccessList::parse(&bytes).with_context(|| file.display().to_string())?;
    AccessSources::default().load_keys(&mut list, file)?;
    format.print(&CheckView::new(&list));
    Ok(())
}

views! {
    struct CheckView from (list: &AccessList) {
        callers: usize = list.callers(),
        issuers: usize = list.issuers.len(),
    } => "{callers} callers and {issuers} issuers; the file is valid"
}

/// At most one byte more than the limit.
fn read(path: &Path, limit: usize) -> anyhow::Result<Secret> {
    let file = File::open(path).with_context(|| path.display().to_string())?;
    Ok(Secret::read(file, limit)?)
}

impl Credential {
    /// The token of the file, or of the environment; none if there is neither.
    pub fn load(&self) -> anyhow::Result<Option<BearerToken>> {
        let token = self.read()?;
        Ok(match self.plain_text {
            Some(_) => token.map(BearerToken::for_private_network),
            None => token,
        })
    }

    fn read(&self) -> anyhow::Result<Option<BearerToken>> {
        if let Some(path) = &self.token_file {
            return from_file(path).map(Some);
        }
        match std::env::var(VARIABLE) {
            Ok(text) if text.trim().is_empty() => Ok(None),
            Ok(text) => BearerToken::new(&Zeroizing::new(text))
                .with_context(|| VARIABLE.to_owned())
                .map(Some),
            Err(std::env::VarError::NotPresent) => Ok(None),
            Err(std::env::VarError::NotUnicode(_)) => {
                anyhow::bail!("{VARIABLE} is not valid UTF-8")
            }
        }
    }
}

fn from_file(path: &Path) -> anyhow::Result<BearerToken> {
    let name = || format!("the token file {}", path.display());
    let facts = std::fs::metadata(path).with_context(name)?;
    anyhow::ensure!(
        facts.permissions().mode() & 0o077 == 0,
        "{}: other users can read it; use `chmod 600`",
        name()
    );
    let secret = read(path, 2 * CREDENTIAL_BYTES_MAX)?.without_byte_order_mark();
    let token = Zeroizing::new(text::decode(&secret).with_context(name)?.into_owned());
    BearerToken::new(&token).with_context(name)
}
