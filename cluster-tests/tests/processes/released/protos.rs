//! The protos beside those of the latest release.
//!
//! The calls that its manual shows stay. Other calls, messages and fields may go. What stays must mean the same on the
//! wire, and the number of a field or an enum value that goes must be `reserved`.

use super::set::{LATEST, Release};
use anyhow::{Result, ensure};
use protox::prost_reflect::{DescriptorPool, EnumDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The calls that the manual tells programs to make. The table of rights in `access.md` does not count.
const SHOWN: [(&str, &str); 12] = [
    ("FileService", "Put Get List Delete SetMeta BeginUpload CommitUpload AbortUpload ListUploads"),
    ("KvService", "Get Write Scan GetOutcome Pipe"),
    ("LogService", "Read Consume"),
    ("QueryService", "Query"),
    ("ReaderService", "Pin"),
    ("RoomService", "Publish Subscribe"),
    ("RouteService", "GetRoutes"),
    ("SearchService", "Search"),
    ("SeriesService", "GetSpreads Query"),
    ("TransactionService", "Commit CommitStream Lock"),
    ("TypedQueryService", "QueryTyped"),
    ("WatchService", "Watch WatchCommits"),
];

/// Those of them that may go, if the changelog names them in an upgrade step.
const REPLACED: [&str; 2] = ["QueryTyped", "WatchCommits"];

/// All files in the folders of `ebla/`.
fn compile(root: &Path) -> Result<DescriptorPool> {
    let mut compiler = protox::Compiler::new([root])?;
    for folder in fs::read_dir(root.join("ebla"))? {
        for file in fs::read_dir(folder?.path())? {
            compiler.open_file(file?.path().strip_prefix(root)?)?;
        }
    }
    Ok(compiler.descriptor_pool())
}

/// The protos of the release, and those of this version.
fn protos() -> Result<(DescriptorPool, DescriptorPool)> {
    let place = tempfile::tempdir()?;
    Release::named(LATEST)?.unpack("proto", place.path())?;
    Ok((compile(&place.path().join("proto"))?, compile(&ebla_tiers::crate_dir().join("../proto/proto"))?))
}

fn call(protos: &DescriptorPool, service: &str, name: &str) -> Option<MethodDescriptor> {
    protos.get_service_by_name(service)?.methods().find(|it| it.name() == name)
}

/// Compares types by their structure, because their names are not on the wire.
#[derive(Default)]
struct Comparison {
    compared: BTreeSet<[String; 2]>,
    breaks: BTreeSet<String>,
}

impl Comparison {
    fn of(old: &DescriptorPool, new: &DescriptorPool) -> Self {
        let mut comparison = Self::default();
        for message in old.all_messages() {
            if let Some(now) = new.get_message_by_name(message.full_name()) {
                comparison.messages(&message, &now);
            }
        }
        for service in old.services() {
            for was in service.methods() {
                let Some(now) = call(new, service.full_name(), was.name()) else { continue };
                let streams = |it: &MethodDescriptor| (it.is_client_streaming(), it.is_server_streaming());
                comparison.require(streams(&was) == streams(&now), was.full_name(), "has other streams");
                comparison.messages(&was.input(), &now.input());
                comparison.messages(&was.output(), &now.output());
            }
        }
        comparison
    }

    fn require(&mut self, holds: bool, name: &str, otherwise: &str) {
        self.breaks.extend((!holds).then(|| format!("{name} {otherwise}")));
    }

    fn messages(&mut self, old: &MessageDescriptor, new: &MessageDescriptor) {
        if !self.compared.insert([old, new].map(|it| it.full_name().to_owned())) {
            return;
        }
        for was in old.fields() {
            let (name, number) = (was.full_name(), was.number());
            let has_moved = new.get_field_by_name(was.name()).is_some_and(|it| it.number() != number);
            self.require(!has_moved, name, "has another number");
            let Some(now) = new.get_field(number) else {
                self.require(new.reserved_ranges().any(|it| it.contains(&number)), name, "is not reserved");
                continue;
            };
            // One string is a list of one on the wire.
            let became_list = was.kind() == Kind::String && now.is_list();
            self.require(was.cardinality() == now.cardinality() || became_list, name, "has another label");
            match (was.kind(), now.kind()) {
                (Kind::Message(was), Kind::Message(now)) => self.messages(&was, &now),
                // A message travels as its bytes.
                (Kind::Message(_), Kind::Bytes) => {}
                (Kind::Enum(was), Kind::Enum(now)) => self.enums(&was, &now),
                (was, now) => self.require(was == now, name, "has another type"),
            }
        }
    }

    fn enums(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) {
        for was in old.values() {
            let (name, number) = (was.full_name(), was.number());
            let has_moved = new.get_value_by_name(was.name()).is_some_and(|it| it.number() != number);
            self.require(!has_moved, name, "has another number");
            let is_reserved = new.reserved_ranges().any(|it| it.contains(&number));
            self.require(new.get_value(number).is_some() || is_reserved, name, "is not reserved");
        }
    }
}

#[test]
fn the_calls_of_the_manual_stay() -> Result<()> {
    let (old, new) = protos()?;
    let changelog = fs::read_to_string(ebla_tiers::crate_dir().join("../CHANGELOG.md"))?;
    let news = changelog.split(&format!("\n## {LATEST}")).next().unwrap_or_default();
    for (service, calls) in SHOWN {
        let service = format!("ebla.v1.{service}");
        for name in calls.split(' ') {
            ensure!(call(&old, &service, name).is_some(), "the release has no {service}.{name}");
            let has_step = REPLACED.contains(&name) && news.contains(name);
            ensure!(call(&new, &service, name).is_some() || has_step, "{service}.{name} is gone");
        }
    }
    Ok(())
}

#[test]
fn what_stays_of_the_protos_means_the_same_on_the_wire() -> Result<()> {
    let (old, new) = protos()?;
    let Comparison { compared, breaks } = Comparison::of(&old, &new);
    ensure!(compared.len() > 100, "the protos are read wrongly: {compared:?}");
    ensure!(breaks.is_empty(), "since {LATEST}: {breaks:#?}");
    Ok(())
}

#[test]
fn the_comparison_finds_each_kind_of_break() -> Result<()> {
    let protos = |text: &str| {
        let place = tempfile::tempdir()?;
        fs::create_dir_all(place.path().join("ebla/v1"))?;
        fs::write(place.path().join("ebla/v1/a.proto"), format!("syntax = 'proto3'; {text}"))?;
        compile(place.path())
    };
    let old = protos(
        "service S { rpc Call(A) returns (A); rpc Gone(A) returns (A); } enum E { X = 0; Y = 1; Z = 2; }
         message A { bool typed = 1; bool moved = 2; bool one = 3; bool lost = 4; bool retired = 5; E e = 6; }",
    )?;
    let new = protos(
        "service S { rpc Call(B) returns (stream B); } enum E { reserved 1; X = 0; Y = 3; }
         message B { reserved 2, 5; bytes typed = 1; bool moved = 7; repeated bool one = 3; E e = 6; }",
    )?;
    let expected = [
        "A.lost is not reserved",
        "A.moved has another number",
        "A.one has another label",
        "A.typed has another type",
        "S.Call has other streams",
        "Y has another number",
        "Z is not reserved",
    ];
    assert_eq!(Vec::from_iter(Comparison::of(&old, &new).breaks), expected);
    Ok(())
}
