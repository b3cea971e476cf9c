//! A plugin that is loaded: linked once, with the places of its functions found and their shapes checked.
//!
//! Compiles nothing and keeps no instance: each call makes its own.
//!
//! Invariant: a loaded plugin has described itself sanely, and its functions are those of the contract.

use super::declared_limits::DeclaredLimits;
use super::host::{self, Host};
use super::report::Description;
use super::wit_types::{
    ApplyGiven, ApplyTaken, DescriptionTaken, EditGiven, QueryGiven, RefusalTaken, ResolutionTaken,
    ResolveGiven, ValidateGiven, ValueGiven, ViewGiven, ViewTaken,
};
use crate::engine::GuestEngine;
use crate::fit::FitTest;
use crate::guest::wit_types::{FinishGiven, FinishTaken, UpgradeGiven};
use crate::script_code::SHARED;
use crate::upload_error::UploadError;
use rejoin_core::bucket::{DocumentHooks, ValidatorLevel};
use rejoin_core::limits::PLUGIN_NAME_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_edits::Layout;
use rejoin_system::opaque::Opaque;
use wasmtime::Store;
use wasmtime::component::{
    Component, ComponentExportIndex, ComponentNamedList, Instance, InstancePre, Lift, Linker, Lower,
};

/// The functions of a plugin that defines a data type.
pub(crate) struct UpdaterExports {
    pub(super) apply: ComponentExportIndex,
    pub(super) view: ComponentExportIndex,
    pub(super) operations: ComponentExportIndex,
}

/// The functions of a data type that answers queries.
pub(crate) struct QuerierExports {
    pub(super) query: ComponentExportIndex,
    pub(super) queries: ComponentExportIndex,
}

/// The functions of a plugin that can play a client.
pub(crate) struct EditorExports {
    pub(super) parse: ComponentExportIndex,
    pub(super) edit: ComponentExportIndex,
}

/// What a node says of a plugin that it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admitted {
    pub digest: Digest,
    pub description: Description,
    pub roles: Roles,
    /// Bytes as uploaded.
    pub size_bytes: usize,
    /// Bytes of native code on this node.
    pub native_bytes: usize,
    /// It upgrades siblings before it resolves them.
    pub is_upcaster: bool,
    /// It has `finish`, for the documents of a bucket that merges edits.
    pub is_finisher: bool,
    /// It defines a data type: operations and a view.
    pub is_updater: bool,
    /// As a data type it answers queries.
    pub has_queries: bool,
    /// Its laws are checked on fingerprints.
    pub has_equality: bool,
    /// It parses each put, and makes the values that its laws are checked on.
    pub is_editor: bool,
}

impl Admitted {
    /// Whether it is known to convert old formats.
    pub fn upgrades(&self) -> bool {
        self.is_upcaster || self.description.script_upgrades == Some(true)
    }

    pub fn hooks(&self) -> DocumentHooks {
        DocumentHooks {
            upgrades: self.upgrades(),
            finishes: self.is_finisher,
        }
    }
}

/// What a plugin can be asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub resolver: bool,
    pub validator: bool,
}

/// Compiled code, ready to be called.
pub(crate) struct Plugin {
    pub(super) digest: Digest,
    pub(super) pre: Opaque<InstancePre<Host>>,
    pub(super) describe: ComponentExportIndex,
    pub(super) check_params: ComponentExportIndex,
    pub(super) resolve: Option<ComponentExportIndex>,
    pub(super) validate: Option<ComponentExportIndex>,
    pub(crate) upgrade: Option<ComponentExportIndex>,
    pub(crate) finish: Option<ComponentExportIndex>,
    pub(crate) updater: Option<UpdaterExports>,
    pub(crate) querier: Option<QuerierExports>,
    pub(crate) fingerprint: Option<ComponentExportIndex>,
    pub(crate) editor: Option<EditorExports>,
    /// From its description.
    pub(crate) limits: DeclaredLimits,
    /// From its description. Other plugins get no ancestor, because their laws were not checked with one.
    pub(crate) is_three_way: bool,
    /// From its description.
    pub(crate) is_delta_whole: bool,
    /// From its description.
    pub(crate) sight: ValidatorLevel,
    /// From its description.
    pub(super) is_upgrading_script: bool,
    /// From the description of a script whose `merge` is built from rules.
    pub(super) rule_fit: Option<FitTest>,
    /// Likewise, unless 0.5.0 has packed it: a node of that release must get the same answers, for the same fuel.
    pub(super) rule_layout: Option<Layout>,
}

impl Plugin {
    pub(crate) fn link(
        engine: &GuestEngine,
        digest: Digest,
        component: &Component,
    ) -> Result<Self, UploadError> {
        let mut linker = Linker::new(engine.wasmtime());
        let mut linked = host::link(&mut linker);
        // An upload cannot import it: `inspection` allows only the log.
        if let Some(module) = engine.script_engine.get() {
            linked = linked.and_then(|()| linker.root().module(&SHARED.import_name, module));
        }
        let pre = linked.and_then(|()| linker.instantiate_pre(component));
        let pre = pre.map_err(|error| UploadError::WrongShape {
            function: "log.emit",
            message: format!("{error:#}"),
        })?;
        let find = |interface: &str, function: &str| {
            let interface = format!("rejoin:{interface}@1.0.0");
            let interface = component.get_export_index(None, &interface)?;
            component.get_export_index(Some(&interface), function)
        };
        let updater = ["apply", "view", "operations"].map(|name| find("updater/updater", name));
        let resolve = find("plugin/resolver", "resolve");
        let updater = match updater {
            [None, None, None] => None,
            [Some(apply), Some(view), Some(operations)] if resolve.is_some() => {
                Some(UpdaterExports {
                    apply,
                    view,
                    operations,
                })
            }
            _ => {
                return Err(UploadError::WrongShape {
                    function: "updater",
                    message:
                        "a data type must export `apply`, `view` and `operations`, and a resolver"
                            .to_owned(),
                });
            }
        };
        let querier = match ["query", "queries"].map(|name| find("query/querier", name)) {
            [None, None] => None,
            [Some(query), Some(queries)] if updater.is_some() => {
                Some(QuerierExports { query, queries })
            }
            _ => {
                return Err(UploadError::WrongShape {
                    function: "querier",
                    message: "a querier must export `query` and `queries`, and an updater"
                        .to_owned(),
                });
            }
        };
        let editor = match ["parse", "edit"].map(|name| find("library/editor", name)) {
            [None, None] => None,
            [Some(parse), Some(edit)] if resolve.is_some() => Some(EditorExports { parse, edit }),
            _ => {
                return Err(UploadError::WrongShape {
                    function: "editor",
                    message: "an editor must export `parse` and `edit`, and a resolver".to_owned(),
                });
            }
        };
        Ok(Self {
            digest,
            pre: Opaque::new(pre),
            describe: find("plugin/about", "describe").ok_or(UploadError::NoAbout)?,
            check_params: find("plugin/about", "check-params").ok_or(UploadError::NoAbout)?,
            resolve,
            validate: find("plugin/validator", "validate"),
            upgrade: find("upcaster/upcaster", "upgrade"),
            finish: find("finisher/finisher", "finish"),
            updater,
            querier,
            fingerprint: find("library/equality", "fingerprint"),
            editor,
            limits: DeclaredLimits::default(),
            is_three_way: false,
            is_delta_whole: false,
            sight: ValidatorLevel::Bytes,
            is_upgrading_script: false,
            rule_fit: None,
            rule_layout: None,
        })
    }

    pub(crate) fn roles(&self) -> Roles {
        Roles {
            resolver: self.resolve.is_some(),
            validator: self.validate.is_some(),
        }
    }

    /// Whether each function has the parameters and results of the contract.
    pub(super) fn check_shapes(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
    ) -> Result<(), UploadError> {
        type Checked = (Result<(), String>,);
        type Judged = (Result<(), RefusalTaken>,);
        let at = (store, instance);
        let at = shape::<(), (DescriptionTaken,)>(at, &self.describe, "about.describe")?;
        let mut at = shape::<(&[u8],), Checked>(at, &self.check_params, "about.check-params")?;
        if let Some(resolve) = &self.resolve {
            at = shape::<ResolveGiven, (ResolutionTaken,)>(at, resolve, "resolver.resolve")?;
        }
        if let Some(upgrade) = &self.upgrade {
            at = shape::<UpgradeGiven, (Vec<u8>,)>(at, upgrade, "upcaster.upgrade")?;
        }
        if let Some(finish) = &self.finish {
            at = shape::<FinishGiven, FinishTaken>(at, finish, "finisher.finish")?;
        }
        if let Some(updater) = &self.updater {
            at = shape::<ApplyGiven, ApplyTaken>(at, &updater.apply, "updater.apply")?;
            at = shape::<ViewGiven, ViewTaken>(at, &updater.view, "updater.view")?;
            at = shape::<(&[u8],), (Vec<Vec<u8>>,)>(at, &updater.operations, "updater.operations")?;
        }
        if let Some(querier) = &self.querier {
            at = shape::<QueryGiven, ViewTaken>(at, &querier.query, "querier.query")?;
            at = shape::<(&[u8],), (Vec<Vec<u8>>,)>(at, &querier.queries, "querier.queries")?;
        }
        if let Some(fingerprint) = &self.fingerprint {
            at = shape::<ValueGiven, (Vec<u8>,)>(at, fingerprint, "equality.fingerprint")?;
        }
        if let Some(editor) = &self.editor {
            at = shape::<ValueGiven, Checked>(at, &editor.parse, "editor.parse")?;
            at = shape::<EditGiven, (Option<Vec<u8>>,)>(at, &editor.edit, "editor.edit")?;
        }
        if let Some(validate) = &self.validate {
            shape::<ValidateGiven, Judged>(at, validate, "validator.validate")?;
        }
        Ok(())
    }
}

type At<'a> = (&'a mut Store<Host>, &'a Instance);

fn shape<'a, P, R>(
    (store, instance): At<'a>,
    index: &ComponentExportIndex,
    function: &'static str,
) -> Result<At<'a>, UploadError>
where
    P: ComponentNamedList + Lower,
    R: ComponentNamedList + Lift,
{
    match instance.get_typed_func::<P, R>(&mut *store, index) {
        Ok(_) => Ok((store, instance)),
        Err(error) => Err(UploadError::WrongShape {
            function,
            message: error.root_cause().to_string(),
        }),
    }
}

/// Names stand in listings, metric labels and command lines.
pub(crate) fn check_name(name: &str) -> Result<(), UploadError> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let sane = (1..=PLUGIN_NAME_BYTES_MAX).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(allowed);
    let wanted = "lower-case letters, digits and `-`, starting with a letter";
    check(sane, "name", name, wanted)
}

/// As in semantic versioning: three numbers, and what may follow them.
pub(super) fn check_version(version: &str) -> Result<(), UploadError> {
    let (numbers, rest) = match version.find(['-', '+']) {
        Some(at) => version.split_at(at),
        None => (version, ""),
    };
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-+.".contains(c);
    let sane = version.len() <= PLUGIN_NAME_BYTES_MAX
        && numbers.split('.').count() == 3
        && numbers.split('.').all(is_number)
        && rest.chars().all(allowed);
    check(sane, "version", version, "three numbers, like 1.2.0")
}

fn check(sane: bool, what: &str, found: &str, wanted: &str) -> Result<(), UploadError> {
    if sane {
        return Ok(());
    }
    let found: String = found.chars().take(PLUGIN_NAME_BYTES_MAX).collect();
    let message =
        format!("its {what} is {found:?}; use {wanted}, at most {PLUGIN_NAME_BYTES_MAX} bytes");
    Err(UploadError::Description { message })
}
