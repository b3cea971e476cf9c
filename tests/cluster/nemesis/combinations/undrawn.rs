//! Compares the `.proto` files with what the checker draws, and with the exceptions in `tests/checker/undrawn.txt`.
//!
//! A field counts as drawn only if it differs between the messages that the nemesis builds from random combinations.
//!
//! Invariant: each bucket property, method of `Kv` and field of its requests is either drawn or listed, and never both.

use super::message::{Message, TokenPlan, changes};
use super::{documents, guarded, lists, properties, quorums};
use crate::checker::combination::{Combination, Plugin};
use crate::checker::documents::setting::Resolver;
use crate::checker::guarded_write::{Store, Write};
use crate::checker::request::Requests;
use crate::checker::saves::setting::{ListRule, Setting};
use crate::nemesis::zones::zoned;
use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use rejoin_wire::proto::{DESCRIPTORS, v1 as proto};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const LIST: &str = "tests/checker/undrawn.txt";
const COMBINATIONS_PER_PLUGIN: usize = 20;
const REQUESTS_PER_COMBINATION: usize = 30;

/// The package `rejoin.v1`. Its parts have names such as `Kv.Put` and `PutRequest.ttl_ms`.
struct Api(Vec<FileDescriptorProto>);

/// A paragraph of the list.
#[derive(Default)]
struct Exception {
    names: Vec<String>,
    why: String,
    tests: Vec<String>,
}

impl Api {
    fn new() -> Self {
        let mut files = FileDescriptorSet::decode(DESCRIPTORS)
            .expect("descriptors")
            .file;
        files.retain(|file| file.package() == "rejoin.v1");
        Self(files)
    }

    fn methods(&self) -> &[MethodDescriptorProto] {
        let mut services = self.0.iter().flat_map(|file| &file.service);
        let kv = services.find(|service| service.name() == "Kv");
        &kv.expect("the service").method
    }

    fn message(&self, name: &str) -> &DescriptorProto {
        let mut messages = self.0.iter().flat_map(|file| &file.message_type);
        let name = name.trim_start_matches(".rejoin.v1.");
        messages.find(|message| message.name() == name).expect(name)
    }

    fn request_of(&self, method: &str) -> &DescriptorProto {
        let found = self.methods().iter().find(|it| it.name() == method);
        self.message(found.expect(method).input_type())
    }

    fn names(&self) -> BTreeSet<String> {
        let methods = self.methods().iter().map(|method| method.name());
        let requests = methods.clone().map(|method| self.request_of(method));
        let fields = requests
            .chain([self.message("Properties")])
            .flat_map(|message| fields(message, &[]))
            .map(|(name, _)| name);
        fields
            .chain(methods.map(|method| format!("Kv.{method}")))
            .collect()
    }

    /// The methods that the checker calls, and the fields to which it gives more than one value.
    fn drawn(&self) -> BTreeSet<String> {
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        let (mut methods, mut values) = (BTreeSet::new(), BTreeSet::new());
        let mut messages = Vec::new();
        let plugins = Plugin::ALL.repeat(COMBINATIONS_PER_PLUGIN);
        let runs = [proto::Properties::default(), zoned(2)];
        for (index, (plugin, like)) in plugins.into_iter().zip(runs.iter().cycle()).enumerate() {
            let combination = Combination::draw(plugin, quorums(like), &mut rng);
            let store = Store::ALL[index % Store::ALL.len()];
            let combined = properties(&combination, like);
            let list = Setting::draw(ListRule::ALL[index % ListRule::ALL.len()], &mut rng);
            for bucket in [
                combined,
                guarded::properties(store),
                lists::properties(&list),
                documents::properties(Resolver::Script, true),
            ] {
                values.extend(fields(self.message("Properties"), &bucket.encode_to_vec()));
            }
            let name = index.to_string();
            // Each page gives the consumer its next cursor.
            let page = proto::ChangesRequest {
                cursor: name.clone().into(),
                ..changes(&combination, &name, &name)
            };
            methods.insert("Kv.Changes".to_owned());
            values.extend(fields(self.request_of("Changes"), &page.encode_to_vec()));
            let mut requests = Requests::new(&combination, &mut rng);
            for _ in 0..REQUESTS_PER_COMBINATION {
                let mut request = requests.any(&mut rng);
                let (_, context) = request.choose_context(Some((0, Bytes::from("seen"))));
                let context = context.unwrap_or_default();
                messages.extend(Message::new(plugin, &name, &name, &request, context));
                let write = Write::draw(store, &mut rng);
                let mut token = (Bytes::new(), false);
                if let Some(plan) = TokenPlan::draw(&name, &name, &write, &mut rng) {
                    methods.insert("Kv.IssueWriteToken".to_owned());
                    let asked = plan.request.encode_to_vec();
                    values.extend(fields(self.request_of("IssueWriteToken"), &asked));
                    token = (Bytes::from("issued"), plan.is_sole_attempt);
                }
                messages.push(Message::guarded(&name, &name, &write, &[], 0, token));
            }
        }
        for message in messages {
            let (method, bytes) = match message {
                Message::Apply(apply) => ("Apply", apply.encode_to_vec()),
                Message::Put(put) => ("Put", put.encode_to_vec()),
                Message::Delete(delete) => ("Delete", delete.encode_to_vec()),
                Message::Get(get) => ("Get", get.encode_to_vec()),
                Message::Scan(scan) => ("Scan", scan.encode_to_vec()),
            };
            methods.insert(format!("Kv.{method}"));
            values.extend(fields(self.request_of(method), &bytes));
        }
        let names = Vec::from_iter(values.into_iter().map(|(name, _)| name));
        let varied = names.windows(2).filter(|pair| pair[0] == pair[1]);
        varied.map(|pair| pair[0].clone()).chain(methods).collect()
    }
}

/// Each field of a message, with its part of the encoding.
fn fields(message: &DescriptorProto, mut bytes: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut parts: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
    while !bytes.is_empty() {
        let before = bytes;
        let (number, kind) = decode_key(&mut bytes).expect("a key");
        skip_field(kind, number, &mut bytes, DecodeContext::default()).expect("a value");
        let part = &before[..before.len() - bytes.len()];
        parts.entry(number).or_default().extend(part);
    }
    let named = message.field.iter().map(|field| {
        let part = parts.remove(&field.number().unsigned_abs());
        let name = format!("{}.{}", message.name(), field.name());
        (name, part.unwrap_or_default())
    });
    named.collect()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

fn exceptions(list: &str) -> Vec<Exception> {
    let paragraphs = list.split("\n\n").filter(|text| !text.starts_with('#'));
    let parse = |paragraph: &str| {
        let mut exception = Exception::default();
        for line in paragraph.lines() {
            match line.split_once(": ").expect(line) {
                ("why", why) => exception.why = why.to_owned(),
                ("test", test) => exception.tests.push(test.to_owned()),
                (owners, parts) => {
                    for owner in owners.split(' ') {
                        let names = parts.split(' ').map(|part| format!("{owner}.{part}"));
                        exception.names.extend(names);
                    }
                }
            }
        }
        exception
    };
    paragraphs.map(parse).collect()
}

/// Whether the file has a function of this name with a test attribute.
fn is_test(file_and_name: &str) -> bool {
    let (file, name) = file_and_name.split_once(' ').expect(file_and_name);
    let source = read(file);
    let Some((before, _)) = source.split_once(&format!("fn {name}()")) else {
        return false;
    };
    let above = before.rsplit('\n').skip(1).map(str::trim);
    above
        .take_while(|line| line.starts_with("#["))
        .any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

fn complaints(all: &BTreeSet<String>, drawn: &BTreeSet<String>, list: &str) -> Vec<String> {
    let mut complaints = Vec::new();
    let mut open = all - drawn;
    for Exception { names, why, tests } in exceptions(list) {
        if names.is_empty() || why.is_empty() || tests.is_empty() {
            complaints.push(format!("the entry for {names:?} is incomplete"));
        }
        for test in tests.iter().filter(|test| !is_test(test)) {
            complaints.push(format!("{test} is no test"));
        }
        for name in names.iter().filter(|name| !open.remove(*name)) {
            complaints.push(format!("{name} is drawn, unknown or listed twice"));
        }
    }
    let missing = open
        .iter()
        .map(|name| format!("{name} is neither drawn nor listed"));
    complaints.extend(missing);
    complaints
}

#[test]
fn each_property_method_and_field_is_drawn_or_listed_with_its_test() {
    let api = Api::new();
    let complaints = complaints(&api.names(), &api.drawn(), &read(LIST));
    assert!(
        complaints.is_empty(),
        "extend the checker, or correct {LIST}:\n{}",
        complaints.join("\n")
    );
}

#[test]
fn missing_stale_and_incomplete_entries_are_reported() {
    let all = ["Kv.Get", "Kv.Watch"].map(str::to_owned).into();
    let drawn = ["Kv.Get".to_owned()].into();
    let file = file!();
    let test = format!("test: {file} missing_stale_and_incomplete_entries_are_reported");
    let right = format!("Kv: Watch\nwhy: it is a stream\n{test}");
    assert_eq!(complaints(&all, &drawn, &right), [""; 0]);
    for (list, complaint) in [
        ("# Empty.".to_owned(), "Kv.Watch is neither"),
        (format!("Kv: Get\n{right}"), "Kv.Get is drawn"),
        (format!("Kv: Gone\n{right}"), "Kv.Gone is drawn, unknown"),
        (format!("{right}\n\n{right}"), "listed twice"),
        (format!("Kv: Watch\n{test}"), "is incomplete"),
        (format!("{right}\ntest: {file} gone"), "gone is no test"),
        (format!("{right}\ntest: {file} new"), "new is no test"),
    ] {
        let found = complaints(&all, &drawn, &list);
        assert!(
            matches!(&found[..], [one] if one.contains(complaint)),
            "{list}: {found:?}"
        );
    }
}
