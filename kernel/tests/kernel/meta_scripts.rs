//! Golden traces of the metadata core: `tests/scripts/meta/*`.
//!
//! A script is a list of `> command` lines, each followed by what it must print. What the
//! control core proposes waits until `> commit` applies it, so that a script can put
//! something else first. `UPDATE=1` writes what is printed now into the scripts.

mod access;
mod backups;
mod dead;
mod masters;
mod reconfigure;
mod show;

use ebla_kernel::allocator::{Condition, Disk};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{
    Attempt, ConfigVersion, DiskGeneration, Epoch, Generation, Incarnation, JobId, Pos, ReplicaId, Seq,
    ServerId, TableId, TabletId, Tick,
};
use ebla_kernel::meta::{
    Appointment, AutoMerge, Changes, ClusterId, Command, Comparison, Control, Duty, Effect, FenceAnswer,
    GaveUp, HeldReplica, InSyncChange, Input, JobEnd, MergeStep, MetaVersion, NewBeginning, NewTablet,
    Origin, Policy, RegisterServer, Reign, ReplicaChange, Reply, Runs, Seen, Settings, State,
    SuccessionCommit, TableChange, TableKind, TableSpec, TransferJob, Wish, WrappedKey, apply, cut_ranges,
    decode_snapshot, encode_snapshot, state_hash,
};
use ebla_kernel::op::AckLevel;
use ebla_kernel::plan::{Picture, Planner, TabletView};
use ebla_kernel::shape::Shape;
use show::{command_text, job_text, succession_text, tablet_text};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

#[test]
fn scripts_print_what_they_say() {
    let dir = ebla_tiers::crate_dir().join("tests/scripts/meta");
    let update = std::env::var_os("UPDATE").is_some();
    let mut scripts = 0;
    for entry in std::fs::read_dir(&dir).unwrap() {
        let path = entry.unwrap().path();
        let expected = std::fs::read_to_string(&path).unwrap();
        let printed = World::default().run(&expected);
        if update {
            std::fs::write(&path, printed).unwrap();
        } else {
            assert_eq!(printed, expected, "{} differs: run with UPDATE=1 and look", path.display());
        }
        scripts += 1;
    }
    assert!(scripts > 0, "no scripts found in {}", dir.display());
}

#[cfg(feature = "mutations")]
#[test]
fn what_comes_of_lost_tables_in_memory_is_seen() {
    use ebla_kernel::mutation::{Mutation, seed_bug};
    let path = ebla_tiers::crate_dir().join("tests/scripts/meta/memory");
    let expected = std::fs::read_to_string(path).unwrap();
    for mutation in Mutation::OF_LOSS {
        seed_bug(Some(mutation));
        let printed = World::default().run(&expected);
        seed_bug(None);
        assert_ne!(printed, expected, "{mutation:?} changes nothing");
    }
}

#[test]
fn a_state_that_differs_at_the_same_index_is_told() {
    let init = |id| Command::InitCluster { cluster_id: ClusterId(id), masters: BTreeMap::new() };
    let formed = |id, version| {
        let mut state = State::default();
        let _ = apply(&mut state, 1, Command::Finalize { version });
        let _ = apply(&mut state, 2, init(id));
        state
    };
    let [mut ours, theirs] = [1, 2].map(|id| formed(id, ebla_kernel::meta::ClusterVersion::OLDEST));
    let compare = |state: &State| Command::CompareState { applied: 2, hash: state_hash(state) };
    let same = compare(&ours);
    let different = compare(&theirs);
    assert_eq!(apply(&mut ours.clone(), 3, same.clone()).0, Reply::Compared(Comparison::Same));
    assert_eq!(apply(&mut ours.clone(), 3, different.clone()).0, Reply::Compared(Comparison::Diverged));
    let _ = apply(&mut ours, 3, init(1));
    assert_eq!(apply(&mut ours, 4, same).0, Reply::Compared(Comparison::Overtaken));
    // The log of an old release has hashes of another layout.
    let mut old = formed(1, ebla_kernel::meta::ClusterVersion::FOURTH);
    assert_eq!(apply(&mut old, 3, different).0, Reply::Compared(Comparison::Overtaken));
}

#[test]
fn a_copy_in_memory_is_lost_with_its_process_and_one_on_disk_is_not() {
    let register = |boot_id| {
        let first = RegisterServer::first(9, "h:1");
        Command::RegisterServer(RegisterServer { boot_id, starts: boot_id, ..first })
    };
    let create = |name: &str, kind| {
        let tablet = NewTablet { range: cut_ranges(&[]).unwrap().remove(0), servers: vec![ServerId(1)] };
        let spec = TableSpec { kind, ..TableSpec::default() };
        Command::CreateTable { name: name.to_owned(), spec, tablets: vec![tablet], time_ms: 0 }
    };
    let mut state = State::default();
    let init = Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() };
    let commands = [
        init,
        register(1),
        create("disk", TableKind::Durable),
        create("memory", TableKind::Memory),
        register(2),
    ];
    for (index, command) in (1..).zip(commands) {
        let (reply, _) = apply(&mut state, index, command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }
    let lost: Vec<bool> = state.tablets().map(|tablet| tablet.replicas[0].lost).collect();
    assert_eq!(lost, [false, true]);
    assert!(state.tablets().all(|tablet| state.holds_data(&tablet.replicas[0]) != tablet.replicas[0].lost));
}

#[derive(Default)]
struct World {
    state: State,
    /// Another copy of the masters' directory.
    kept: Option<State>,
    control: Control,
    now: Tick,
    proposed: Vec<Command>,
    /// Takes in only what changes.
    planner: Planner,
    out: String,
}

/// Lets a planner look at what changed, as the leading master does.
fn look(planner: &mut Planner, state: &State, changes: &Changes) {
    for id in planner.take_stale(state, changes) {
        planner.picture().look_at(state, id, id.0);
    }
}

fn tablets(picture: &Picture) -> BTreeMap<TabletId, TabletView> {
    picture.ids().filter_map(|id| Some((id, picture.tablet(id)?.clone()))).collect()
}

/// The disks of the servers in `full` have no space. Each server has `received` so many bytes of new copies.
fn conditions(args: &Args<'_>, state: &State) -> BTreeMap<ServerId, Condition> {
    let condition = |id: ServerId| {
        let disk =
            Disk { bytes: 1 << 40, bytes_free: if args.servers("full").contains(&id) { 0 } else { 1 << 40 } };
        (id, Condition { disk, is_damaged: false, bytes_received: args.number("received") })
    };
    state.servers().map(|server| condition(server.id)).collect()
}

/// `name=value` arguments of a command.
struct Args<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Args<'a> {
    fn parse(words: &[&'a str]) -> Self {
        Self(words.iter().map(|word| word.split_once('=').unwrap_or((word, ""))).collect())
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied()
    }

    fn number(&self, name: &str) -> u64 {
        self.text(name).map_or(0, |text| text.parse().unwrap_or_else(|_| panic!("{name}={text}")))
    }

    fn list(&self, name: &str) -> Vec<&'a str> {
        self.text(name).map(|text| text.split(',').collect()).unwrap_or_default()
    }

    fn servers(&self, name: &str) -> BTreeSet<ServerId> {
        self.list(name).into_iter().map(|server| ServerId(server.parse().unwrap())).collect()
    }
}

impl World {
    fn run(mut self, script: &str) -> String {
        for line in script.lines() {
            if let Some(command) = line.strip_prefix("> ") {
                writeln!(self.out, "{line}").unwrap();
                self.command(command);
            } else if line.is_empty() || line.starts_with('#') {
                writeln!(self.out, "{line}").unwrap();
            }
        }
        self.out
    }

    fn command(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let args = Args::parse(&words[1..]);
        match words[0] {
            "init" => self.apply(init(&args)),
            "register" => self.apply(register(&args)),
            "create" => self.apply(create(&args)),
            "drop" => {
                let table = self.state.table_named(args.text("table").unwrap()).unwrap().id;
                self.apply(Command::DropTable { table, time_ms: args.number("time") });
            }
            "set" => self.apply(set_table(&args, &self.state)),
            "balancer" => writeln!(self.out, "  paused: {}", self.state.balancer_paused()).unwrap(),
            "pause" => self.apply(Command::PauseBalancer { paused: true }),
            "resume" => self.apply(Command::PauseBalancer { paused: false }),
            "empty" => {
                let servers = args.text("servers").unwrap().split(',');
                let servers = servers.map(|id| ServerId(id.parse().unwrap())).collect();
                let (tablet, epoch) = (TabletId(args.number("t")), Epoch(args.number("epoch")));
                let tablets = vec![NewBeginning { tablet, epoch, servers }];
                self.apply(Command::Empty { tablets, time_ms: self.now.0 });
            }
            "recover" => {
                let tablets = vec![(TabletId(args.number("t")), Epoch(args.number("epoch")))];
                self.apply(Command::Recover { tablets });
            }
            "appoint" => self.apply(appoint(&args)),
            "lead" => {
                let masters = BTreeMap::from([(1, 11)]);
                self.step(Input::BecameLeader { cluster_id: ClusterId(7), masters });
            }
            "repairs" => {
                let after = args.text("after").map(|_| args.number("after"));
                self.control = Control::new(Settings { replaces_replicas: true, replace_after_ms: after });
            }
            "behind" => {
                let copy =
                    (TabletId(args.number("t")), Epoch(args.number("epoch")), ReplicaId(args.number("r")));
                self.step(Input::Behind { server: ServerId(args.number("s")), replicas: vec![copy] });
            }
            "diverged" => {
                let copy = (TabletId(args.number("t")), ReplicaId(args.number("r")));
                self.step(Input::Diverged { server: ServerId(args.number("s")), replicas: vec![copy] });
            }
            "add" => {
                let tablet = TabletId(args.number("t"));
                let instead_of = args.text("for").map(|_| ReplicaId(args.number("for")));
                let change = ReplicaChange::Add { tablet, server: ServerId(args.number("s")), instead_of };
                self.apply(Command::ChangeReplicas { changes: vec![change], time_ms: self.now.0 });
            }
            "move" => {
                let wish = Wish::Move {
                    tablet: TabletId(args.number("t")),
                    from: ServerId(args.number("from")),
                    to: ServerId(args.number("to")),
                };
                self.apply(Command::StartJob { wish, origin: Origin::Operator, time_ms: self.now.0 });
            }
            "duty" => {
                let duty = match args.text("is") {
                    Some("serves") => Duty::Serves,
                    Some("drained") => Duty::Drained,
                    Some("leaves") => Duty::Leaves,
                    other => panic!("is={other:?}"),
                };
                self.apply(Command::SetDuty { server: ServerId(args.number("s")), duty });
            }
            "holding" => {
                let holding = self.state.tables_holding(ServerId(args.number("s")), |_| true);
                writeln!(self.out, "  {holding:?}").unwrap();
            }
            "forget" => self.apply(Command::ForgetServer { server: ServerId(args.number("s")) }),
            "remove" => {
                let (tablet, replica) = (TabletId(args.number("t")), ReplicaId(args.number("r")));
                let changes = vec![ReplicaChange::Remove { tablet, replica }];
                self.apply(Command::ChangeReplicas { changes, time_ms: self.now.0 });
            }
            "unlead" => self.step(Input::LostLeadership),
            "open" => self.step(Input::SessionOpened {
                server: ServerId(args.number("s")),
                incarnation: Incarnation(args.number("i")),
                held: held(&args),
            }),
            "reign" => self.apply(Command::BeginReign { reign: Reign(args.number("id")) }),
            "newest" => writeln!(self.out, "  {}", version_text(self.state.newest())).unwrap(),
            "seen" => {
                let newest = args.text("newest").map(version);
                let server = args.text("s").map(|_| ServerId(args.number("s")));
                let is_older = self.state.lacks(&Seen { newest, server, replicas: held(&args) });
                let text = if is_older { "this metadata is older: it has no say" } else { "it is as new" };
                writeln!(self.out, "  {text}").unwrap();
            }
            "keep" => self.kept = Some(self.state.clone()),
            "exchange" => {
                let kept = self.kept.replace(std::mem::take(&mut self.state));
                self.state = kept.expect("something was kept");
                self.control = Control::default();
                self.proposed.clear();
                self.check_picture(&Changes::everything());
            }
            "close" => self.step(Input::SessionClosed { server: ServerId(args.number("s")) }),
            "answer" => self.step(answer(&args)),
            "alter" => self.apply(alter(&args)),
            "split" => self.apply(split(&args, self.now)),
            "merge" => self.apply(merge(&args, self.now)),
            "seal-merge" | "unseal-merge" => {
                let step = if words[0] == "seal-merge" { MergeStep::Seal } else { MergeStep::Unseal };
                let (job, attempt) = (JobId(args.number("j")), Attempt(args.number("a")));
                self.apply(Command::ChangeMerge { job, attempt, step });
            }
            "commit-split" => self.commit_succession(&args),
            "cancel" => {
                let (job, end, time_ms) = (JobId(args.number("j")), JobEnd::Cancelled, self.now.0);
                self.apply(Command::EndJob { job, attempt: None, end, time_ms });
            }
            "jobs" => self.show_jobs(),
            "retired" => {
                let successors = self.state.successors(TabletId(args.number("t"))).unwrap_or_default();
                let successors: Vec<TabletId> = successors.into_iter().collect();
                writeln!(self.out, "  {successors:?}").unwrap();
            }
            "silent" => self.step(Input::Silent {
                server: ServerId(args.number("s")),
                leaders: args.list("of").into_iter().map(run).collect(),
            }),
            "slow" => self.step(Input::SlowServers { servers: args.servers("of") }),
            "disks" => self.step(Input::Conditions { servers: conditions(&args, &self.state) }),
            "keyless" => self.step(Input::KeysMissing { servers: args.servers("of") }),
            "gaveup" => {
                let gave_up = GaveUp {
                    tablet: TabletId(args.number("t")),
                    epoch: Epoch(args.number("epoch")),
                    successor: args.text("to").map(|_| ReplicaId(args.number("to"))),
                };
                self.step(Input::GaveUp { server: ServerId(args.number("s")), epochs: vec![gave_up] });
            }
            "unclean" => self.recover_unclean(TabletId(args.number("t"))),
            "marks" => self.show_marks(),
            "transfer" => self.transfer(TabletId(args.number("t")), ServerId(args.number("s"))),
            "transferred" => {
                let (tablet, from, to) = (args.number("t"), args.number("from"), args.number("to"));
                let (tablet, to_server) = (TabletId(tablet), ServerId(to));
                let transfer = TransferJob { tablet, from_server: Some(ServerId(from)), to_server };
                let (started_ms, ended_ms) = (self.now.0, self.now.0 + 5);
                self.apply(Command::RecordTransfer { transfer, started_ms, ended_ms });
            }
            "tick" => {
                self.now = self.now.plus_ms(args.number("ms"));
                self.step(Input::Tick { wall: Hlc::new(self.now.0, 0) });
            }
            "commit" => {
                for command in std::mem::take(&mut self.proposed) {
                    self.apply(command);
                }
            }
            "lose" => self.proposed.clear(),
            "owed" => {
                for (server, tablet, owed) in self.state.owed() {
                    let (copy, epoch, shared) = (owed.replica, owed.epoch, owed.shared());
                    writeln!(self.out, "  {server} owes {tablet} {copy} {epoch}: what follows {shared}")
                        .unwrap();
                }
            }
            "word" => {
                let tablets = vec![(TabletId(args.number("t")), Epoch(args.number("epoch")))];
                self.apply(Command::TakeWord { server: ServerId(args.number("s")), tablets });
            }
            "show" => self.show(),
            name if backups::NAMES.contains(&name) => {
                let table = args.text("servers").map(|_| create(&args));
                self.apply(backups::command(name, &args, &self.state, self.now.0, table));
            }
            name if reconfigure::NAMES.contains(&name) => {
                self.apply(reconfigure::command(name, &args, &self.state, self.now.0));
            }
            "quorums" => {
                reconfigure::quorums(&self.state).for_each(|text| writeln!(self.out, "  {text}").unwrap())
            }
            name if access::NAMES.contains(&name) => self.apply(access::command(name, &args, self.now.0)),
            name if dead::NAMES.contains(&name) => self.apply(dead::command(name, &args, self.now.0)),
            "costs" => self.out += &dead::costs_text(&self.state, &args),
            "servers" => self.out += &dead::servers_text(&self.state),
            name if masters::NAMES.contains(&name) => self.apply(masters::command(name, &args)),
            "master-work" => {
                writeln!(self.out, "  {}", masters::work_text(self.state.master_group(), &args)).unwrap();
            }
            "tokens" => {
                let tokens: Vec<String> = self.state.access_tokens().iter().map(access::token_text).collect();
                tokens.iter().for_each(|text| writeln!(self.out, "  {text}").unwrap());
            }
            "safe" => writeln!(self.out, "  {:?}", self.state.safe_ts(self.now.0)).unwrap(),
            "tables" => self.show_tables(),
            "fail" => {
                let (job, end) = (JobId(args.number("j")), JobEnd::Failed { error: "it burns".to_owned() });
                self.apply(Command::EndJob { job, attempt: None, end, time_ms: self.now.0 });
            }
            "attempts" => {
                let attempts: Vec<String> = self.state.backup_attempts().map(job_text).collect();
                attempts.iter().for_each(|text| writeln!(self.out, "  {text}").unwrap());
            }
            "schedules" => {
                let schedules: Vec<String> =
                    self.state.schedules().map(|it| format!("{} {:?}", it.url, it.past)).collect();
                schedules.iter().for_each(|text| writeln!(self.out, "  {text}").unwrap());
            }
            other => panic!("unknown command {other}"),
        }
    }

    /// A leader asks that its tablet be retired.
    fn commit_succession(&mut self, args: &Args) {
        let proposer = run(args.text("by").unwrap());
        let commits = self.control.take_commit(&self.state, proposer, commit(args));
        if commits.is_empty() {
            writeln!(self.out, "  waits for the other half").unwrap();
            return;
        }
        self.apply(Command::CommitSuccession { proposer, commits, time_ms: self.now.0 });
    }

    /// An operator lets a tablet continue with what is left.
    fn recover_unclean(&mut self, tablet: TabletId) {
        match self.control.plan_unclean(self.now, &self.state, tablet) {
            Ok(plan) => self.apply(Command::RecoverUnclean { tablets: vec![plan], time_ms: self.now.0 }),
            Err(refusal) => writeln!(self.out, "  refused: {refusal}").unwrap(),
        }
    }

    fn show_marks(&mut self) {
        for tablet in self.state.tablets() {
            if let Some(mark) = self.state.unclean(tablet.id) {
                let (times, time_ms, epoch) = (mark.times, mark.time_ms, mark.epoch);
                let left_out = &mark.left_out;
                writeln!(
                    self.out,
                    "  {} {times} times, at {time_ms}, {epoch} without {left_out:?}",
                    tablet.id
                )
                .unwrap();
            }
        }
    }

    fn transfer(&mut self, tablet: TabletId, server: ServerId) {
        match self.control.transfer_target(&self.state, tablet, server) {
            Ok(replica) => self.step(Input::Transfer { tablet, replica }),
            Err(refusal) => writeln!(self.out, "  refused: {refusal}").unwrap(),
        }
    }

    fn step(&mut self, input: Input) {
        let mut effects = Vec::new();
        self.control.step(self.now, &self.state, input, &mut effects);
        for effect in effects {
            self.print_effect(&effect);
            if let Effect::Propose(command) = effect {
                self.proposed.push(command);
            }
        }
    }

    fn print_effect(&mut self, effect: &Effect) {
        let text = match effect {
            Effect::Propose(command) => format!("propose {}", command_text(command)),
            Effect::SendFences { server, fences } => {
                let fences = fences.iter().map(|f| {
                    let gone = if f.gone > Epoch(0) { format!(" gone {}", f.gone) } else { String::new() };
                    format!("{}/{}@{}{gone}", f.tablet, f.replica, f.epoch)
                });
                format!("fence {server}: {}", fences.collect::<Vec<_>>().join(" "))
            }
            Effect::SendAssignments { server, full, tablets, removed } => {
                let kind = if *full { "all" } else { "change" };
                format!("assign {server} {kind}: {tablets:?} removed {removed:?}")
            }
            Effect::SendTransfer { server, tablet, epoch, replica } => {
                format!("transfer {server}: {tablet}@{epoch} to {replica}")
            }
            Effect::SendSeal { server, order } => {
                let (tablet, epoch, attempt) = (order.tablet, order.epoch, order.attempt);
                format!(
                    "seal {server}: {tablet}@{epoch} {attempt} into {}",
                    succession_text(&order.succession)
                )
            }
            Effect::EndSession { server } => format!("end session of {server}"),
        };
        writeln!(self.out, "  {text}").unwrap();
    }

    fn apply(&mut self, command: Command) {
        let command = Command::decode(&command.encode()).unwrap();
        let index = self.state.applied() + 1;
        let (reply, changes) = apply(&mut self.state, index, command);
        self.print_reply(&reply);
        self.check_snapshot();
        self.check_picture(&changes);
        if changes != Changes::default() {
            self.step(Input::Applied(changes));
        }
    }

    /// What the balancer sees once it has looked at what changed is what it would see at first sight.
    fn check_picture(&mut self, changes: &Changes) {
        look(&mut self.planner, &self.state, changes);
        let mut anew = Planner::default();
        look(&mut anew, &self.state, &Changes::everything());
        assert_eq!(tablets(self.planner.picture()), tablets(anew.picture()));
    }

    fn print_reply(&mut self, reply: &Reply) {
        let text = match reply {
            Reply::Initialized(id) => format!("cluster {}", id.0),
            Reply::Registered(registered) => {
                let server = &registered.server;
                format!("{} {} {}", server.id, server.incarnation, server.ordinal)
            }
            Reply::Created(table, tablets) => format!("{} {tablets:?}", table.id),
            Reply::Changed(table) => {
                let TableSpec { split_bytes, split_load, auto_merge, .. } = table.spec;
                format!("{} splits above {split_bytes} B, {split_load}/s, merges {auto_merge:?}", table.id)
            }
            Reply::Dropped(table) => format!("dropped {}", table.id),
            Reply::Elections(results) | Reply::InSync(results) | Reply::Replicas(results) => {
                let results = results.iter().map(|result| match result {
                    Ok(tablet) => tablet_text(tablet),
                    Err(rejection) => format!("rejected: {rejection}"),
                });
                results.collect::<Vec<_>>().join("\n  ")
            }
            Reply::Job(job) => job_text(job),
            Reply::Server(server) => format!("{} {:?}", server.id, server.duty),
            Reply::AccessToken(token) => access::token_text(token),
            Reply::Masters(group) => masters::group_text(group),
            Reply::BalancerPaused(paused) => format!("balancer paused: {paused}"),
            Reply::Done => "done".to_owned(),
            Reply::Compared(comparison) => format!("compared: {comparison:?}"),
            Reply::Rejected(rejection) => format!("rejected: {rejection}"),
        };
        writeln!(self.out, "  {text}").unwrap();
    }

    /// After every command: a snapshot gives the same state, indexes included.
    fn check_snapshot(&self) {
        let copy = decode_snapshot(&encode_snapshot(&self.state)).unwrap();
        assert_eq!(copy, self.state);
        assert_eq!(state_hash(&copy), state_hash(&self.state));
    }

    fn show_tables(&mut self) {
        for table in self.state.tables() {
            let restoring = table.restoring.map_or(String::new(), |job| format!(" restored by {job}"));
            writeln!(self.out, "  {} {}{restoring}", table.id, table.name).unwrap();
        }
    }

    fn show_jobs(&mut self) {
        for job in self.state.jobs() {
            writeln!(self.out, "  {}", job_text(job)).unwrap();
        }
    }

    fn show(&mut self) {
        for tablet in self.state.tablets() {
            writeln!(self.out, "  {}", tablet_text(tablet)).unwrap();
        }
    }
}

fn init(args: &Args) -> Command {
    let cluster_id = ClusterId(u128::from(args.number("cluster")));
    let masters = (1..=args.number("masters").max(1)).map(|id| (id, 10 + id)).collect();
    Command::InitCluster { cluster_id, masters }
}

/// `ran` lists the runs that the directory was registered with, `tried` those that asked since.
fn register(args: &Args) -> Command {
    let register = RegisterServer {
        cluster_id: args.text("cluster").map(|_| ClusterId(u128::from(args.number("cluster")))),
        server_id: args.text("s").map(|_| ServerId(args.number("s"))),
        disk_generation: DiskGeneration(args.number("disk")),
        boot_id: args.number("boot"),
        starts: args.number("boot"),
        address: args.text("at").unwrap_or("h:1").to_owned(),
        zone: args.text("zone").unwrap_or_default().to_owned(),
        time_ms: 0,
    };
    let runs = |name| args.list(name).iter().map(|run| run.parse().unwrap()).collect::<Vec<u64>>();
    match args.text("ran") {
        Some(_) => Command::RegisterRun(register, Runs { registered: runs("ran"), tried: runs("tried") }),
        None => Command::RegisterServer(register),
    }
}

/// `servers` lists the places of each tablet, separated by `/`.
fn create(args: &Args) -> Command {
    let split: Vec<bytes::Bytes> =
        args.list("split").iter().map(|key| bytes::Bytes::copy_from_slice(key.as_bytes())).collect();
    let places: Vec<&str> = args.text("servers").unwrap().split('/').collect();
    let tablets = cut_ranges(&split).unwrap().into_iter().zip(places.iter().cycle());
    let tablets: Vec<NewTablet> = tablets
        .map(|(range, servers)| NewTablet {
            range,
            servers: servers.split(',').map(|id| ServerId(id.parse().unwrap())).collect(),
        })
        .collect();
    let policy = match args.text("policy") {
        Some("degraded") => Policy::Degraded,
        Some("strict") | None => Policy::Strict,
        Some(other) => panic!("policy={other}"),
    };
    let kind = match args.text("kind") {
        Some("memory") => TableKind::Memory,
        Some("durable") | None => TableKind::Durable,
        Some(other) => panic!("kind={other}"),
    };
    let (shape, ack) = match args.text("shape") {
        Some("crdt") => {
            let apart = args.text("apart").is_some();
            (Shape::Crdt { rejoin_ms: 1, apart }, AckLevel::Local)
        }
        Some("rows") | None => (Shape::Rows, TableSpec::default().ack),
        Some(other) => panic!("shape={other}"),
    };
    let spec = TableSpec {
        kind,
        policy,
        shape,
        ack,
        replicas: u8::try_from(tablets[0].servers.len()).unwrap(),
        min_in_sync: u8::try_from(args.number("d").max(1)).unwrap(),
        ..TableSpec::default()
    };
    let (name, time_ms) = (args.text("table").unwrap().to_owned(), args.number("time"));
    let wrapped = || WrappedKey { number: 1, master: "m".to_owned(), bytes: vec![7; 80], created_ms: 0 };
    Command::create_table((name, time_ms), spec, tablets, args.text("encrypted").map(|_| wrapped()))
}

/// `table=NAME size=BYTES load=OPS merge=off|own|all`, each of the last three or none.
fn set_table(args: &Args, state: &State) -> Command {
    let number = |name: &str| args.text(name).map(|_| args.number(name));
    let auto_merge = args.text("merge").map(|which| match which {
        "off" => AutoMerge::Off,
        "own" => AutoMerge::Own,
        "all" => AutoMerge::All,
        other => panic!("merge={other}"),
    });
    let change = TableChange {
        split_bytes: number("size"),
        split_load: number("load"),
        auto_merge,
        replicas: args.text("replicas").map(|_| u8::try_from(args.number("replicas")).unwrap()),
        ..TableChange::default()
    };
    let table = args.text("table").and_then(|name| state.table_named(name)).map(|table| table.id);
    Command::ChangeTable { table: table.unwrap_or(TableId(99)), change }
}

fn appoint(args: &Args) -> Command {
    let appointment = Appointment {
        tablet: TabletId(args.number("t")),
        epoch: Epoch(args.number("epoch")),
        replica: ReplicaId(args.number("r")),
        incarnation: Incarnation(args.number("i")),
        ts: Hlc(0),
        degraded: args.text("degraded").is_some(),
        follows: args.text("follows").map_or(Pos::ZERO, pos),
        has_all: args.text("whole").is_some(),
    };
    Command::Appoint { appointments: vec![appointment] }
}

/// `by=SERVER:RUN` asks that copy `r`, which runs as `i` on `disk`, comes in or goes out.
fn alter(args: &Args) -> Command {
    let change = InSyncChange {
        tablet: TabletId(args.number("t")),
        epoch: Epoch(args.number("epoch")),
        config_version: ConfigVersion(args.number("c")),
        replicas: args
            .text("add")
            .or(args.text("remove"))
            .into_iter()
            .flat_map(|ids| ids.split(','))
            .map(|id| ReplicaId(id.parse().unwrap()))
            .collect(),
        add: args.text("add").is_some(),
        incarnation: Incarnation(args.number("i")),
        generation: Generation::Disk(DiskGeneration(args.number("disk"))),
    };
    Command::AlterInSync { proposer: run(args.text("by").unwrap()), changes: vec![change] }
}

/// `by=operator`, the default, or `by=itself`.
fn split(args: &Args, now: Tick) -> Command {
    let at = args.list("at").iter().map(|key| bytes::Bytes::copy_from_slice(key.as_bytes())).collect();
    let origin = match args.text("by") {
        Some("itself") => Origin::Automatic,
        Some(_) | None => Origin::Operator,
    };
    let wish = Wish::Split { tablet: TabletId(args.number("t")), at };
    Command::StartJob { wish, origin, time_ms: now.0 }
}

/// `stays=TABLET comes=TABLET`, `by` as for splits.
fn merge(args: &Args, now: Tick) -> Command {
    let origin = if args.text("by") == Some("itself") { Origin::Automatic } else { Origin::Operator };
    let wish = Wish::Merge { stays: TabletId(args.number("stays")), comes: TabletId(args.number("comes")) };
    Command::StartJob { wish, origin, time_ms: now.0 }
}

/// `by=SERVER:RUN ready=REPLICA:DISK,..`: that leader asks for the commit.
fn commit(args: &Args) -> SuccessionCommit {
    let epoch = Epoch(args.number("epoch"));
    let ready = args.list("ready").into_iter().map(|copy| {
        let (id, disk) = copy.split_once(':').unwrap();
        let generation = Generation::Disk(DiskGeneration(disk.parse().unwrap()));
        (ReplicaId(id.parse().unwrap()), generation)
    });
    SuccessionCommit {
        tablet: TabletId(args.number("t")),
        attempt: Attempt(args.number("a")),
        epoch,
        seal: LogEnd { pos: Pos::new(epoch, Seq(args.number("seal"))), hash: 0, ts: Hlc(0) },
        ready: ready.collect(),
    }
}

/// `has=TABLET:REPLICA,..`.
fn held(args: &Args) -> Vec<HeldReplica> {
    let copy = |text: &str| {
        let (tablet, replica) = text.split_once(':').unwrap();
        HeldReplica {
            tablet: TabletId(tablet.parse().unwrap()),
            replica: ReplicaId(replica.parse().unwrap()),
        }
    };
    args.list("has").into_iter().map(copy).collect()
}

/// `REIGN:INDEX`.
fn version(text: &str) -> MetaVersion {
    let (reign, index) = text.split_once(':').unwrap();
    MetaVersion { reign: Reign(reign.parse().unwrap()), index: index.parse().unwrap() }
}

fn version_text(version: Option<MetaVersion>) -> String {
    version.map_or("nothing yet".to_owned(), |version| format!("{}:{}", version.reign.0, version.index))
}

/// `SERVER:RUN`.
fn run(text: &str) -> (ServerId, Incarnation) {
    let (server, run) = text.split_once(':').unwrap();
    (ServerId(server.parse().unwrap()), Incarnation(run.parse().unwrap()))
}

/// `EPOCH:SEQ`.
fn pos(text: &str) -> Pos {
    let (epoch, seq) = text.split_once(':').unwrap();
    Pos::new(Epoch(epoch.parse().unwrap()), Seq(seq.parse().unwrap()))
}

/// `end=EPOCH:SEQ`.
fn answer(args: &Args) -> Input {
    let answer = FenceAnswer {
        tablet: TabletId(args.number("t")),
        replica: ReplicaId(args.number("r")),
        epoch: Epoch(args.number("epoch")),
        end: pos(args.text("end").unwrap()),
        ts_max: Hlc(0),
        disk_generation: DiskGeneration(args.number("disk")),
    };
    Input::FenceAnswered { server: ServerId(args.number("s")), answers: vec![answer] }
}
