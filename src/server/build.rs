//! Generates the authorization of the client listener from the option `access` of each method in `proto/rejoin/v1`.
//!
//! Writes three files that the server includes: `rules.rs` (the table of rules), `guards.rs` (the wrapper of each service) and
//! `scopes.rs` (the bucket and the plugin that each request names). A fourth, `console.rs`, embeds the files of the console.
//!
//! Invariant: the build fails if a method has no rule, or a rule that cannot be checked on its request.

use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, ExtensionDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    ServiceDescriptor, Value,
};
use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};

/// A link to the repository's `proto`, so that `cargo package` puts the files into the crate.
const FOLDER: &str = "proto";
const CONSOLE: &str = "console";

/// The methods of gRPC's own services, whose files are not ours. A load balancer has no token.
const STANDARD_METHODS: [(&str, &str); 4] = [
    ("/grpc.health.v1.Health/Check", "Nothing"),
    ("/grpc.health.v1.Health/Watch", "Nothing"),
    (
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "Known",
    ),
    (
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        "Known",
    ),
];

/// Requests whose scope is more than their fields `bucket` and `plugin`; `request_scope.rs` implements it for them.
const SCOPES_BY_HAND: [&str; 14] = [
    "AcceptLossRequest",
    "ApplyPlanRequest",
    "ApplyRequest",
    "ChangeRequest",
    "ChangesRequest",
    "CreateBucketRequest",
    "DeleteRequest",
    "GetRequest",
    "InboxResolveRequest",
    "PutRequest",
    "ReadPluginRequest",
    "RemoveBucketRequest",
    "SetPolicyRequest",
    "UpdateBucketRequest",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let pool = compile()?;
    let access = pool.get_extension_by_name("rejoin.v1.access");
    let access = access.ok_or("access.proto does not define the option `access`")?;
    let standard = STANDARD_METHODS.map(|(path, need)| (path.to_owned(), Rule::needing(need)));
    let mut rules = BTreeMap::from(standard);
    let mut scopes = BTreeMap::new();
    let mut guards = String::new();
    for service in pool.services() {
        let mut methods = String::new();
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let rule = Rule::of(&method, &access);
            let rule = rule.map_err(|why| format!("{path} {why}; see access.proto"))?;
            methods += &guard_method(&method, &rule);
            scopes.insert(method.input().name().to_owned(), scope(&method.input()));
            rules.insert(path, rule);
        }
        guards += &guard_service(&service, &methods);
    }
    scopes.retain(|name, _| !SCOPES_BY_HAND.contains(&name.as_str()));
    let rules: String = rules.iter().map(|(path, rule)| rule.code(path)).collect();
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("rules.rs"), format!("&[\n{rules}]\n"))?;
    std::fs::write(out.join("guards.rs"), guards)?;
    std::fs::write(
        out.join("scopes.rs"),
        String::from_iter(scopes.into_values()),
    )?;
    println!("cargo::rerun-if-changed={CONSOLE}");
    let files = embedded(Path::new(CONSOLE))?;
    std::fs::write(out.join("console.rs"), format!("&[\n{files}]\n"))?;
    Ok(())
}

/// For each file below a folder of the console, a pair of its path in the console and its bytes.
fn embedded(folder: &Path) -> Result<String, Box<dyn Error>> {
    let entries = std::fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = entries.collect::<Result<Vec<_>, _>>()?;
    paths.sort();
    let mut code = String::new();
    for path in paths {
        if path.is_dir() {
            code += &embedded(&path)?;
        } else {
            let (name, file) = (path.strip_prefix(CONSOLE)?, Path::new("/").join(&path));
            code += &format!(
                "({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))),\n"
            );
        }
    }
    Ok(code)
}

/// All files of the package, so that a new service cannot be overlooked.
fn compile() -> Result<DescriptorPool, Box<dyn Error>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(Path::new(FOLDER).join("rejoin/v1"))? {
        files.push(entry?.path());
    }
    files.retain(|file| file.extension().is_some_and(|ending| ending == "proto"));
    files.sort();
    let mut compiler = protox::Compiler::new([FOLDER])?;
    Ok(compiler.open_files(files)?.descriptor_pool())
}

/// The rule of one method; its parts are Rust expressions.
struct Rule {
    /// A variant of `Requirement`.
    need: String,
    also: Vec<&'static str>,
    is_audited: bool,
    is_for_users: bool,
}

impl Rule {
    fn needing(need: &str) -> Self {
        Self {
            need: need.to_owned(),
            also: Vec::new(),
            is_audited: false,
            is_for_users: false,
        }
    }

    fn of(method: &MethodDescriptor, access: &ExtensionDescriptor) -> Result<Self, &'static str> {
        let options = method.options();
        let option = options.get_extension(access);
        let option = option.as_message().ok_or("has a malformed option")?;
        let mut rule = Self::needing(&requirement(method, option)?);
        for (field, value) in option.fields() {
            match (field.name(), value) {
                ("audited", Value::Bool(is_audited)) => rule.is_audited = *is_audited,
                ("users", Value::Bool(is_for_users)) => rule.is_for_users = *is_for_users,
                ("also", Value::List(roles)) => {
                    rule.also = roles.iter().map(role).collect::<Result<_, _>>()?;
                }
                _ => {}
            }
        }
        if !rule.also.is_empty() && !rule.need.starts_with("In(") {
            return Err("has `also`, which needs `role` and a single request");
        }
        Ok(rule)
    }

    fn code(&self, path: &str) -> String {
        let (need, also) = (&self.need, self.also.join(", "));
        let noted = if self.is_audited { "Yes" } else { "No" };
        format!(
            "Rule {{ path: {path:?}, need: Requirement::{need}, also: &[{also}], noted: AuditLevel::{noted}, is_for_users: {} }},\n",
            self.is_for_users
        )
    }
}

fn requirement(method: &MethodDescriptor, option: &DynamicMessage) -> Result<String, &'static str> {
    let chosen = option
        .fields()
        .find(|(field, _)| field.containing_oneof().is_some());
    let (field, value) = chosen.ok_or("has no rule: add `option (access) = {...};`")?;
    let has_bucket = has_text_field(&method.input(), "bucket");
    match (field.name(), value) {
        ("any_role" | "role", _) if !has_bucket => {
            Err("needs a role, but its request has no `bucket`")
        }
        ("authenticated", Value::Bool(true)) => Ok("Known".to_owned()),
        ("any_role", Value::Bool(true)) => Ok("AnyRole".to_owned()),
        ("admin", Value::Bool(true)) => Ok("Admin".to_owned()),
        ("role", _) if method.is_client_streaming() => Ok(format!("InEach({})", role(value)?)),
        ("role", _) => Ok(format!("In({})", role(value)?)),
        ("role_in_any_bucket", _) => Ok(format!("Somewhere({})", role(value)?)),
        _ => Err("has a requirement that is false or unknown"),
    }
}

fn role(value: &Value) -> Result<&'static str, &'static str> {
    match value.as_enum_number() {
        Some(1) => Ok("Role::Read"),
        Some(2) => Ok("Role::Write"),
        Some(3) => Ok("Role::Plugin"),
        _ => Err("names an unspecified role"),
    }
}

fn guard_service(service: &ServiceDescriptor, methods: &str) -> String {
    let name = format!(
        "proto::{}_server::{}",
        snake_case(service.name()),
        service.name()
    );
    format!("#[tonic::async_trait]\nimpl<S: {name}> {name} for Guarded<S> {{\n{methods}}}\n")
}

/// A method that admits its request and then calls the service.
fn guard_method(method: &MethodDescriptor, rule: &Rule) -> String {
    let (name, stream) = (
        snake_case(method.name()),
        format!("{}Stream", method.name()),
    );
    let mut request = format!("proto::{}", method.input().name());
    if method.is_client_streaming() {
        request = format!("Streaming<{request}>");
    }
    let message = format!("proto::{}", method.output().name());
    let (pass, response) = if !method.is_server_streaming() {
        ("pass", message)
    } else if rule.need.starts_with("InEach(")
        || method.is_client_streaming() && rule.need == "Known"
    {
        // The service authorizes each element when it processes it.
        ("pass", format!("S::{stream}"))
    } else if method.is_client_streaming() {
        ("pass_upload", format!("ResponseStream<{message}>"))
    } else {
        ("pass_to_stream", format!("ResponseStream<{message}>"))
    };
    let stream_type = match method.is_server_streaming() {
        true => format!("    type {stream} = {response};\n"),
        false => String::new(),
    };
    format!(
        "{stream_type}    async fn {name}(&self, request: Request<{request}>) -> Result<Response<{response}>, Status> {{
        {pass}(request, |request| self.0.{name}(request)).await
    }}\n"
    )
}

fn scope(request: &MessageDescriptor) -> String {
    let fields = ["bucket", "plugin"].into_iter();
    let getters: String = fields
        .filter(|field| has_text_field(request, field))
        .map(|field| format!("    fn {field}(&self) -> Option<&str> {{ Some(&self.{field}) }}\n"))
        .collect();
    format!(
        "impl RequestScope for proto::{} {{\n{getters}}}\n",
        request.name()
    )
}

fn has_text_field(message: &MessageDescriptor, name: &str) -> bool {
    let field = message.get_field_by_name(name);
    field.is_some_and(|field| field.kind() == Kind::String)
}

/// The name that tonic gives to a method or a service's module.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
