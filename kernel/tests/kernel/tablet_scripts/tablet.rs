//! The command language of the tablet scripts.
//!
//! Copies are numbered from 1; `@2` before a command is for the second, the first is meant
//! without it. Copy n is replica n on server n.
//!
//! ```text
//! start                         three copies in sync with D = 2, the first leads, promises until 900
//! fence 2 [gone=1]              metadata asks for the promise of epoch 2
//! promised 2                    the promise of epoch 2 is durable
//! appoint 2 [incarnation=1] [in-sync=1,2] [members=1,2,3] [d=1] [wanted=1] [floor=1] [version=1]
//! in-sync 2 1,2,3 [version=2]   metadata tells the in-sync set of epoch 2
//! refused 2 [version=1]         metadata refuses the change of that version
//! write q1 set k=v, add n=1, delete k, delete-range a..m, if-absent set k=v
//!          [token=7] [issued=MS] [level=leader|in-sync|copies=2] [within=MS] [evidence=NAME|none]
//!          [sealed=yes]         the table is encrypted
//! fold q1 1 k                   the shell has folded away the row k, in epoch 1
//! replay q1 k                   a round has the version k=v at the start of the clock, in epoch 1
//! read NAME                     a request task reads all rows now and keeps them as NAME
//! persist [SEQ] | apply [SEQ]   the log is durable, the rows are stored, up to SEQ or all
//! settle                        what the core asked to be applied is applied
//! cut                           the cut that the core asked for is done
//! fail SEQ                      the append from SEQ on is refused
//! flush                         a batch is over
//! deliver [1>2] | lose [1>2]    messages arrive, or never do
//! promise 2 until MS            the server of copy 2 has promised until then
//! bound 2 until MS              this server has promised the server of copy 2 until then
//! connected 2 | silent 2 | superseded 3 | transfer 2 to 3
//! barrier q2 | outcome q3 token=7 [issued=MS] | close MS
//! seal 1 aN at=m [within=MS]    metadata wants epoch 1 sealed for attempt N, cut at these keys
//! seal 1 aN with=t9 [within=MS] wants it sealed together with t9, its neighbour above
//! staged [none] | split-refused 1 aN | aborted aN | retire
//! become 8 2                    this copy switches to its child t8 in epoch 2
//! become 8 4 with=3:40          the same for a merge: the log of t9 ends sealed at e3:40
//! forget MS | step-down | tick MS | show
//! distrust 3                    a scrub found other rows in copy 3
//! behind | wanted               copies that the log cannot bring up; above which entry it stays for others
//! base                          the last entry whose rows a copy gets that is built now
//! in-flight                     whether a write is in flight
//! under-way                     the last entry that the log or the apply stage still has
//! restart [incarnation=2]       a new process: what was not durable is gone
//! resume 1:2 [sole=1]           no master answers; e1:2 was safe, and the copy led epoch 1 as the sole one
//! tx 7 …                        see `transactions.rs`
//! registered 2                  the masters have numbered the process
//! ```

use super::show::{show_effect, show_mail};
use super::transactions::Transactions;
use super::words::{Words, number};
use bytes::Bytes;
use ebla_kernel::entry::{Entry, LogEnd, Payload, Replayed, SealRecord, SealedChild};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{
    Attempt, ConfigVersion, DiskGeneration, Epoch, Generation, Incarnation, Pos, ReplicaId, RequestId, Seq,
    ServerId, ServerRun, TabletId, Tick,
};
use ebla_kernel::journal::marks::{Fold, Record};
use ebla_kernel::journal::operation::Row;
use ebla_kernel::lease::Promises;
use ebla_kernel::op::{AckLevel, Action, Body, Cause, Change, Condition, Op, OpResult, Token, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::sealing::{Seal, Sealer};
use ebla_kernel::sequence::{Evidence, RangeEvidence};
use ebla_kernel::tablet::token::{TokenRecord, TokenTable};
use ebla_kernel::tablet::truncate::Cut;
use ebla_kernel::tablet::{
    ApplyWhen, Appointment, Effect, FoldRequest, Input, Membership, Patience, PeerInput, PeerMessage,
    PeerRun, Quorum, Recovered, ReplayRequest, Seals, Tablet, WriteRequest, base_of_copy,
};
use ebla_kernel::transaction::Records;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const WALL_MS: u64 = 1_000_000;

/// Copies of a tablet and what is on the way between them.
pub struct Session {
    copies: BTreeMap<u64, Copy>,
    now: Tick,
    last_ts: Hlc,
    mail: Vec<(u64, u64, PeerInput)>,
    transactions: Transactions,
}

/// A copy and what a shell would keep for it.
pub(super) struct Copy {
    id: u64,
    tablet: Tablet,
    incarnation: Incarnation,
    promised: Epoch,
    log: Vec<(Entry, ApplyWhen)>,
    durable: usize,
    versions: BTreeMap<(Bytes, Hlc), Version>,
    settling: Option<Seq>,
    cutting: Option<LogEnd>,
    reads: BTreeMap<String, (Seq, BTreeMap<Bytes, Version>)>,
    counted: BTreeMap<u64, Tick>,
    given: BTreeMap<u64, Tick>,
    told: Quorum,
    pub(super) now: Tick,
}

/// The promises of a copy's server.
struct Promised<'a>(&'a BTreeMap<u64, Tick>, &'a BTreeMap<u64, Tick>, Tick);

impl Promises for Promised<'_> {
    fn counted_until(&self, run: ServerRun) -> Tick {
        self.0.get(&run.server.0).copied().unwrap_or_default()
    }

    fn promiser_now(&self) -> Tick {
        self.2
    }

    fn given_until(&self, run: ServerRun) -> Tick {
        self.1.get(&run.server.0).copied().unwrap_or_default()
    }

    fn boot_until(&self) -> Tick {
        Tick(0)
    }
}

fn ids(text: &str) -> BTreeSet<ReplicaId> {
    text.split(',').map(|id| ReplicaId(id.parse().expect("a replica"))).collect()
}

fn resume(rest: &str) -> Input {
    let words = Words::of(rest, &["sole"]);
    let (epoch, seq) = words.plain[0].split_once(':').expect("a position");
    let safe = Pos::new(Epoch(epoch.parse().expect("an epoch")), Seq(seq.parse().expect("an index")));
    Input::Resume { safe, sole: number(words.named.get("sole")).map(Epoch) }
}

fn fold(rest: &str, ts: Hlc) -> Input {
    let words = Words::of(rest, &[]);
    let number = |at: usize| number(words.plain.get(at)).expect("a number");
    let key = Bytes::copy_from_slice(words.plain[2].as_bytes());
    let fold = Fold { rows: BTreeMap::from([(key, Row::default())]), ..Fold::default() };
    let (request, epoch) = (RequestId(number(0)), Epoch(number(1)));
    Input::Fold(FoldRequest { request, epoch, record: Record::Fold(fold), ts })
}

fn replay(rest: &str, ts: Hlc) -> Input {
    let (words, complete) = (Words::of(rest, &[]), Hlc::new(WALL_MS, 0));
    let (key, body) = (Bytes::copy_from_slice(words.plain[1].as_bytes()), Body::Value("v".into()));
    let changes = vec![Change::Put { key, body, expires_ms: None }];
    let versions = Replayed { complete, changes, stamps: vec![complete] };
    let request = RequestId(number(words.plain.first()).expect("a request"));
    Input::Replay(Box::new(ReplayRequest { request, epoch: Epoch(1), versions, ts }))
}

impl Session {
    pub fn new() -> Self {
        let copies = BTreeMap::from([(1, Copy::new(1))]);
        Self {
            copies,
            now: Tick(0),
            last_ts: Hlc::new(WALL_MS, 0),
            mail: Vec::new(),
            transactions: Transactions::default(),
        }
    }

    /// Runs one command and shows the effects, one a line.
    pub fn run(&mut self, command: &str) -> Vec<String> {
        let (id, command) = match command.strip_prefix('@') {
            Some(rest) => {
                let (id, command) = rest.split_once(' ').expect("a command behind the copy");
                (id.parse().expect("a copy"), command)
            }
            None => (1, command),
        };
        let (verb, rest) = command.split_once(' ').unwrap_or((command, ""));
        match verb {
            "deliver" => return self.deliver(rest),
            "lose" => {
                let lost = self.take_mail(rest);
                return lost.iter().map(|(from, to, input)| show_mail(*from, *to, input)).collect();
            }
            "start" => return self.start(),
            "built" => return self.built(id, rest),
            "settle" if self.copies[&id].settling.is_none() => return vec!["nothing to apply".into()],
            "tick" => self.now = Tick(rest.parse().expect("milliseconds")),
            _ => {}
        }
        let (now, wall_ms) = (self.now, WALL_MS + self.now.0);
        self.last_ts = self.last_ts.next().max(Hlc::new(wall_ms, 0));
        let ts = self.last_ts;
        let copy = self.copies.entry(id).or_insert_with(|| Copy::new(id));
        copy.now = now;
        let input = match verb {
            "show" => return vec![copy.show()],
            "rows" => return copy.show_rows(),
            "behind" => return vec![format!("{:?}", copy.tablet.behind().collect::<Vec<_>>())],
            "wanted" => return vec![format!("{:?}", copy.tablet.wanted_above())],
            "base" => return vec![copy.base().0.to_string()],
            "in-flight" => return vec![copy.tablet.has_in_flight().to_string()],
            "under-way" => return vec![format!("{:?}", copy.tablet.under_way())],
            "read" => return copy.read(rest),
            "restart" => return copy.restart(rest),
            "promise" | "bound" => return copy.promise(verb, rest),
            "write" => Input::Write(copy.write(rest, ts)),
            "writes" => Input::Writes(rest.split('|').map(|one| copy.write(one.trim(), ts)).collect()),
            "tx" => self.transactions.input(copy, rest, ts),
            "fold" => fold(rest, ts),
            "replay" => replay(rest, ts),
            "resume" => resume(rest),
            "appoint" => copy.appoint(rest, ts),
            "outcome" => copy.outcome(rest, ts),
            "persist" | "apply" | "fail" => copy.progress(verb, rest),
            "settle" => copy.settle(),
            "cut" => copy.cut(),
            "seal" => copy.seal(rest),
            "staged" => copy.staged(rest),
            "become" => return copy.become_child(rest),
            _ => copy.plain(verb, rest, ts),
        };
        self.step(id, input)
    }

    /// Three copies in sync, the first leads, and the others have promised until 900.
    fn start(&mut self) -> Vec<String> {
        let commands = "appoint 1 in-sync=1,2,3 d=2; promised 1; persist; apply; deliver; @2 promised 1; \
            @3 promised 1; deliver; flush; deliver; @2 persist; @3 persist; @2 flush; @3 flush; deliver; \
            promise 2 until 900; promise 3 until 900; flush; deliver; @2 settle; @3 settle; @2 flush; \
            @3 flush; deliver";
        commands.split("; ").for_each(|command| drop(self.run(command)));
        vec![self.copies[&1].show()]
    }

    /// A copy that was built from the rows of copy 1: its log begins behind `upto`, and it
    /// promises the epoch in which it was created (m23).
    fn built(&mut self, id: u64, rest: &str) -> Vec<String> {
        let words = Words::of(rest, &["upto", "epoch"]);
        let upto = usize::try_from(words.number("upto", 0)).expect("small");
        let (source, promised) = (&self.copies[&1], Epoch(words.number("epoch", 1)));
        let log = source.log[..upto].to_vec();
        let entries: Vec<Entry> = log.iter().map(|(entry, _)| entry.clone()).collect();
        let tablet = open(id, Incarnation(1), promised, &entries, Seq(upto as u64), Attempt(0));
        let versions = source.versions.clone();
        let copy = Copy { tablet, promised, log, durable: upto, versions, ..Copy::new(id) };
        let shown = copy.show();
        self.copies.insert(id, copy);
        vec![shown]
    }

    fn step(&mut self, id: u64, input: Input) -> Vec<String> {
        let copy = self.copies.get_mut(&id).expect("it was there before");
        copy.now = self.now;
        let effects = copy.step(input);
        let mut shown = Vec::new();
        for effect in &effects {
            shown.push(show_effect(effect));
            self.transactions.note(effect);
            let mail = self.copies.get_mut(&id).expect("it was there before").mail(effect);
            self.mail.extend(mail.into_iter().map(|(to, input)| (id, to, input)));
            if let Effect::Stream(stream) = effect {
                let input = Input::Sent { to: stream.to, upto: stream.upto };
                shown.extend(self.step(id, input));
            }
            if let Effect::Locate { seq } = effect {
                let end = self.copies[&id].end_at(*seq);
                shown.extend(self.step(id, Input::Located { end }));
            }
        }
        shown
    }

    fn take_mail(&mut self, link: &str) -> Vec<(u64, u64, PeerInput)> {
        let link = link.split_once('>').map(|(from, to)| (from.parse().ok(), to.parse().ok()));
        let is_meant = |mail: &mut (u64, u64, PeerInput)| {
            link.is_none_or(|(from, to)| Some(mail.0) == from && Some(mail.1) == to)
        };
        self.mail.extract_if(.., is_meant).collect()
    }

    fn deliver(&mut self, link: &str) -> Vec<String> {
        let mut shown = Vec::new();
        for (from, to, input) in self.take_mail(link) {
            shown.push(show_mail(from, to, &input));
            let now = self.now;
            self.copies.entry(to).or_insert_with(|| Copy::new(to)).now = now;
            shown.extend(self.step(to, Input::Peer(input)).into_iter().map(|line| format!("  {line}")));
        }
        shown
    }
}

impl Copy {
    fn new(id: u64) -> Self {
        Self {
            id,
            tablet: open(id, Incarnation(1), Epoch(0), &[], Seq(0), Attempt(0)),
            incarnation: Incarnation(1),
            promised: Epoch(0),
            log: Vec::new(),
            durable: 0,
            versions: BTreeMap::new(),
            settling: None,
            cutting: None,
            reads: BTreeMap::new(),
            counted: BTreeMap::new(),
            given: BTreeMap::new(),
            told: Quorum::of(1),
            now: Tick(0),
        }
    }

    fn step(&mut self, input: Input) -> Vec<Effect> {
        if let Input::PromisePersisted { epoch } = &input {
            self.promised = self.promised.max(*epoch);
        }
        let mut effects = Vec::new();
        let promises = Promised(&self.counted, &self.given, self.now);
        self.tablet.step(self.now, &promises, input, &mut effects);
        for effect in &effects {
            match effect {
                Effect::Append { entry, when } => self.log.push((entry.clone(), *when)),
                Effect::AppendReceived { entries } => {
                    self.log.extend(entries.iter().map(|entry| (entry.clone(), ApplyWhen::Safe)));
                }
                Effect::Apply { upto } => self.settling = Some(*upto),
                Effect::Truncate { keep } => self.cutting = Some(*keep),
                _ => {}
            }
        }
        effects
    }

    /// The message that an effect sends, if it does.
    fn mail(&self, effect: &Effect) -> Option<(u64, PeerInput)> {
        let run = PeerRun {
            server: ServerRun { server: ServerId(self.id), incarnation: self.incarnation },
            generation: Generation::Disk(DiskGeneration(self.id)),
        };
        let from = ReplicaId(self.id);
        match effect {
            Effect::Send { to, epoch, message } => {
                Some((to.0, PeerInput { from, run, epoch: *epoch, message: message.clone() }))
            }
            Effect::Stream(stream) => {
                let is_asked = |entry: &&Entry| entry.seq() >= stream.from && entry.seq() <= stream.upto;
                let entries = self.log.iter().map(|(entry, _)| entry).filter(is_asked).cloned().collect();
                let message = PeerMessage::Append { prev: stream.prev, entries, q: stream.q };
                Some((stream.to.0, PeerInput { from, run, epoch: stream.epoch, message }))
            }
            _ => None,
        }
    }

    fn end_at(&self, seq: Seq) -> LogEnd {
        let entry = self.log.iter().find(|(entry, _)| entry.seq() == seq);
        entry.map_or(LogEnd::default(), |(entry, _)| entry.end())
    }

    fn plain(&mut self, verb: &str, rest: &str, ts: Hlc) -> Input {
        let words = Words::of(rest, &["gone", "version", "members", "leaving", "d", "wanted"]);
        let value = number(words.plain.first());
        let epoch = Epoch(value.unwrap_or_default());
        let server = ServerId(value.unwrap_or_default());
        let version = ConfigVersion(words.number("version", 1));
        match verb {
            "fence" => Input::Fence { epoch, gone: Epoch(words.number("gone", 0)) },
            "promised" => Input::PromisePersisted { epoch },
            "in-sync" => {
                let in_sync = words.plain[1];
                let members = words.named.get("members").copied();
                let leaving = words.named.get("leaving").map(|id| ReplicaId(id.parse().expect("a copy")));
                let membership =
                    Membership { leaving, ..membership(version, in_sync, members, self.quorum(&words)) };
                Input::InSync { epoch, membership }
            }
            "refused" => Input::ProposalRefused { epoch, version },
            "flush" => Input::Flush,
            "purged" => Input::Purged { to: ReplicaId(value.expect("a copy")) },
            "distrust" => Input::Distrust { replica: ReplicaId(value.expect("a copy")) },
            "connected" => Input::Connected { server },
            "silent" => Input::Silent { server },
            "superseded" => Input::Superseded { epoch },
            "transfer" => {
                let to = ReplicaId(number(words.plain.get(2)).expect("a copy"));
                Input::Transfer { epoch, to, until: self.now.plus_ms(1_000) }
            }
            "close" => {
                let wanted = Hlc::new(WALL_MS + value.expect("milliseconds"), 0);
                Input::CloseWanted { ts: wanted, fresh: ts }
            }
            "split-refused" => {
                let attempt = Attempt(number(words.plain.get(1)).expect("an attempt"));
                Input::SuccessionRefused { epoch, attempt }
            }
            "aborted" => Input::SuccessionAborted { attempt: Attempt(value.expect("an attempt")) },
            "retire" => Input::Retire,
            "forget" => Input::ForgetTokens { issued_before_ms: value.expect("milliseconds") },
            "registered" => Input::Registered { incarnation: Incarnation(value.expect("a run")) },
            "step-down" => Input::StepDown,
            "tick" => Input::Tick,
            "barrier" => Input::Barrier {
                request: RequestId(value.expect("a request")),
                ts,
                deadline: self.now.plus_ms(1_000),
            },
            _ => panic!("unknown command {verb}"),
        }
    }

    /// Tablets from 8 on are to take the place of this one; copy n of each is replica n.
    fn seal(&mut self, rest: &str) -> Input {
        let words = Words::of(rest, &["at", "with", "within"]);
        let ranges = match words.named.get("at") {
            Some(at) => {
                let keys: Vec<Bytes> =
                    at.split(',').map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
                let cut = KeyRange::cut_at(&keys).expect("rising keys");
                cut.iter().filter_map(|part| part.intersect(self.tablet.range())).collect()
            }
            None => vec![self.tablet.range().followed_by(neighbour(3, 0).0.range()).expect("neighbours")],
        };
        let child = |(tablet, range)| SealedChild {
            tablet: TabletId(tablet),
            range,
            replicas: (1..=3).map(|id| (ReplicaId(id), ReplicaId(id))).collect(),
        };
        let seal = SealRecord {
            attempt: Attempt(number(words.plain.get(1)).expect("an attempt")),
            children: (8..).zip(ranges).map(child).collect(),
        };
        let epoch = Epoch(number(words.plain.first()).expect("an epoch"));
        Input::Seal { epoch, seal, until: self.now.plus_ms(words.number("within", 200)) }
    }

    fn staged(&self, rest: &str) -> Input {
        let sealed = self.tablet.sealed().map(|(seal, _)| seal.attempt);
        Input::Staged { attempt: sealed.filter(|_| rest != "none") }
    }

    fn become_child(&mut self, rest: &str) -> Vec<String> {
        let words = Words::of(rest, &["with"]);
        let tablet = TabletId(number(words.plain.first()).expect("a tablet"));
        let epoch = Epoch(number(words.plain.get(1)).expect("an epoch"));
        let (seal, end) = self.tablet.sealed().expect("a sealed tablet");
        let child = seal.children.iter().find(|child| child.tablet == tablet).expect("a child");
        let other = words.named.get("with").map(|end| {
            let (epoch, seq) = end.split_once(':').expect("a position");
            neighbour(epoch.parse().expect("an epoch"), seq.parse().expect("an index"))
        });
        let other = other.as_ref().map(|(tablet, end)| (tablet, *end));
        let parents: Vec<_> = std::iter::once((&self.tablet, end)).chain(other).collect();
        let child = Tablet::successor(&parents, child, epoch, ReplicaId(self.id));
        self.log.truncate(usize::try_from(end.pos.seq.0).expect("small"));
        (self.tablet, self.promised, self.settling, self.durable) = (child, epoch, None, self.log.len());
        vec![self.show()]
    }

    fn promise(&mut self, verb: &str, rest: &str) -> Vec<String> {
        let words = Words::of(rest, &[]);
        let server = number(words.plain.first()).expect("a copy");
        let until = Tick(number(words.plain.get(2)).expect("milliseconds"));
        let promises = if verb == "promise" { &mut self.counted } else { &mut self.given };
        promises.insert(server, until);
        Vec::new()
    }

    fn progress(&mut self, verb: &str, rest: &str) -> Input {
        let all = if verb == "apply" { self.durable } else { self.log.len() };
        let seq = rest.parse().unwrap_or(all as u64);
        let at = usize::try_from(seq).expect("small");
        match verb {
            "persist" => {
                self.durable = self.durable.max(at);
                Input::Persisted { upto: Seq(seq) }
            }
            "apply" => {
                let is_due = |(_, when): &&(Entry, ApplyWhen)| *when == ApplyWhen::Durable;
                let due = self.log[..at.min(self.log.len())].iter().filter(is_due);
                let entries: Vec<Entry> = due.map(|(entry, _)| entry.clone()).collect();
                entries.iter().for_each(|entry| self.fold(entry));
                Input::Applied { upto: Seq(seq) }
            }
            _ => {
                self.log.truncate(at - 1);
                Input::AppendFailed { from: Seq(seq) }
            }
        }
    }

    fn settle(&mut self) -> Input {
        let upto = self.settling.take().expect("the core asked for rows to be applied");
        let from = self.tablet.applied_seq();
        let window = self.log.iter().map(|(entry, _)| entry);
        let window = window.filter(|entry| entry.seq() > from && entry.seq() <= upto);
        let entries: Vec<Entry> = window.cloned().collect();
        entries.iter().for_each(|entry| self.fold(entry));
        Input::Settled { upto }
    }

    fn cut(&mut self) -> Input {
        let end = self.cutting.take().expect("the core asked for a cut");
        let keep = usize::try_from(end.pos.seq.0).expect("small");
        let tail: Vec<Entry> = self.log.drain(keep..).map(|(entry, _)| entry).collect();
        self.durable = self.durable.min(keep);
        let cut = Cut::of(&tail);
        for (ts, row) in &cut.undo {
            self.remove(*ts, row);
        }
        Input::Truncated { end, applied: cut.applied_max }
    }

    fn remove(&mut self, ts: Hlc, row: &ebla_kernel::entry::RevertedRow) {
        match row {
            ebla_kernel::entry::RevertedRow::Row { key } => self.versions.remove(&(key.clone(), ts)),
            ebla_kernel::entry::RevertedRow::Range { .. } => panic!("scripts write small ranges only"),
        };
    }

    fn fold(&mut self, entry: &Entry) {
        for target in entry.reverts() {
            target.rows.iter().for_each(|row| self.remove(target.ts, row));
        }
        for (ts, change) in entry.versions() {
            match change {
                Change::Put { key, body, expires_ms } => {
                    let version = Version { ts, body: body.clone(), expires_ms: *expires_ms };
                    self.versions.insert((key.clone(), version.ts), version);
                }
                Change::RangeTombstone { .. } => panic!("scripts write small ranges only"),
            }
        }
    }

    pub(super) fn rows(&self) -> BTreeMap<Bytes, Version> {
        self.versions.iter().map(|((key, _), version)| (key.clone(), version.clone())).collect()
    }

    fn show_rows(&self) -> Vec<String> {
        let show = |(key, version): (&Bytes, &Version)| match &version.body {
            Body::Tombstone(_) => format!("-{}", key.escape_ascii()),
            Body::Value(value) => format!("{}={}", key.escape_ascii(), value.escape_ascii()),
            Body::Counter(value) => format!("{}={value}", key.escape_ascii()),
            Body::Sealed(_) => format!("{}=<sealed>", key.escape_ascii()),
        };
        self.rows().iter().map(show).collect()
    }

    fn appoint(&mut self, rest: &str, ts: Hlc) -> Input {
        let words =
            Words::of(rest, &["incarnation", "in-sync", "members", "d", "wanted", "floor", "version"]);
        let own = self.id.to_string();
        let in_sync = words.named.get("in-sync").copied().unwrap_or(&own);
        let members = words.named.get("members").copied();
        let version = ConfigVersion(words.number("version", 1));
        self.told = Quorum::of(1);
        let quorum = self.quorum(&words);
        Input::Appoint(Appointment {
            epoch: Epoch(number(words.plain.first()).expect("an epoch")),
            replica: ReplicaId(self.id),
            incarnation: Incarnation(words.number("incarnation", 1)),
            membership: membership(version, in_sync, members, quorum),
            unclean: Epoch(0),
            ts,
        })
    }

    /// What metadata says about D: the same as before, unless the words name it.
    fn quorum(&mut self, words: &Words) -> Quorum {
        let small = |name, default: u8| u8::try_from(words.number(name, default.into())).expect("small");
        let min_in_sync = small("d", self.told.min_in_sync);
        let is_strict = self.told.is_strict && !words.named.contains_key("floor");
        self.told = Quorum { min_in_sync, wanted: small("wanted", min_in_sync), is_strict };
        self.told
    }

    fn write(&mut self, rest: &str, ts: Hlc) -> WriteRequest {
        let names = ["token", "issued", "level", "within", "evidence", "sealed"];
        let words = Words::of(rest, &names);
        let request = RequestId(number(words.plain.first()).expect("a request"));
        let ops: Vec<Op> = words.plain[1..].join(" ").split(',').map(|op| parse_op(op.trim())).collect();
        let evidence = self.evidence(&ops, words.named.get("evidence").copied());
        WriteRequest {
            request,
            ops,
            level: match words.named.get("level").copied() {
                None | Some("leader") => AckLevel::Leader,
                Some("in-sync") => AckLevel::InSync,
                Some(copies) => AckLevel::Copies(copies.trim_start_matches("copies=").parse().expect("n")),
            },
            token: words.named.contains_key("token").then(|| token(&words)),
            evidence,
            ts,
            wall_ms: WALL_MS + self.now.0,
            deadline: self.now.plus_ms(words.number("within", 1_000)),
            sealer: words.named.contains_key("sealed").then(|| Sealer(Arc::new(Blackening))),
            patience: Patience::Waits,
        }
    }

    fn outcome(&mut self, rest: &str, ts: Hlc) -> Input {
        let words = Words::of(rest, &["token", "issued"]);
        Input::GetOutcome {
            request: RequestId(number(words.plain.first()).expect("a request")),
            token: token(&words),
            wall_ms: WALL_MS + self.now.0,
            ts,
            deadline: self.now.plus_ms(1_000),
        }
    }

    fn read(&mut self, name: &str) -> Vec<String> {
        self.reads.insert(name.into(), (self.tablet.applied_seq(), self.rows()));
        vec![format!("read as of {}", self.tablet.applied_seq())]
    }

    pub(super) fn evidence(&self, ops: &[Op], name: Option<&str>) -> Evidence {
        let (as_of, rows) = match name {
            Some("none") => return Evidence::default(),
            Some(name) => self.reads[name].clone(),
            None => (self.tablet.applied_seq(), self.rows()),
        };
        let mut evidence = Evidence { as_of, ..Evidence::default() };
        for op in ops {
            if let Action::DeleteRange { from, to } = &op.action {
                let range = KeyRange::new(from.clone(), to.clone()).expect("a range");
                let keys = rows.keys().filter(|key| range.contains(key)).cloned().collect();
                evidence.ranges.push(RangeEvidence::Keys(keys));
            } else if let Some(key) = op.action.key() {
                evidence.rows.insert(key.clone(), rows.get(key).cloned());
            }
        }
        evidence
    }

    fn base(&self) -> Seq {
        base_of_copy(self.tablet.held_by_survivors(), self.tablet.everywhere().map(|pos| pos.seq))
    }

    fn restart(&mut self, rest: &str) -> Vec<String> {
        let words = Words::of(rest, &["incarnation", "applied", "staged"]);
        self.incarnation = Incarnation(words.number("incarnation", 2));
        let applied = Seq(words.number("applied", self.tablet.applied_seq().0));
        let staged = Attempt(words.number("staged", 0));
        self.log.truncate(self.durable);
        let log: Vec<Entry> = self.log.iter().map(|(entry, _)| entry.clone()).collect();
        self.tablet = open(self.id, self.incarnation, self.promised, &log, applied, staged);
        (self.settling, self.cutting) = (None, None);
        vec![self.show()]
    }

    fn show(&self) -> String {
        let tablet = &self.tablet;
        let serving = tablet.serving().map_or("nothing".into(), |epoch| epoch.to_string());
        let q = tablet.q().map_or("none".into(), |pos| pos.to_string());
        let (safe, standing) = (tablet.safe(), tablet.held_by_survivors());
        let stands = if standing > safe { format!(" but {standing} stands") } else { String::new() };
        format!(
            "promised {}, durable {}, applied {}, safe {safe}{stands}, serves {serving}, Q {q}, epochs {:?}, tokens {}",
            tablet.promised(),
            tablet.durable_end().pos,
            tablet.applied_seq(),
            tablet.epochs(),
            tablet.token_count(),
        )
    }
}

/// Seals so well that no key opens it.
pub(super) struct Blackening;

impl Seal for Blackening {
    fn body(&self, _: &[u8], body: &Body) -> Body {
        match body {
            Body::Tombstone(_) => body.clone(),
            Body::Value(_) | Body::Counter(_) | Body::Sealed(_) => Body::Sealed(Bytes::new()),
        }
    }

    fn result(&self, result: &OpResult) -> OpResult {
        match result {
            OpResult::Done => OpResult::Done,
            OpResult::Counter(_) | OpResult::Sealed(_) => OpResult::Sealed(Bytes::new()),
        }
    }
}

/// The copy of t9 beside this one, which knows of one token, and its seal.
fn neighbour(epoch: u64, seq: u64) -> (Tablet, LogEnd) {
    let ts = Hlc::new(2 * WALL_MS, 0);
    let end = LogEnd { pos: Pos::new(Epoch(epoch), Seq(seq)), hash: 9, ts };
    let mut tokens = TokenTable::default();
    let fence = TokenRecord::Fenced { pos: Pos::new(Epoch(1), Seq(1)) };
    tokens.note(Token { issued_ms: WALL_MS, client: 1, seq: 77 }, fence);
    let tablet = Tablet::new(Recovered {
        id: TabletId(9),
        replica: ReplicaId(1),
        incarnation: Incarnation(1),
        range: KeyRange::new(Bytes::from_static(b"z"), None).expect("a range"),
        promised: Epoch(epoch),
        epochs: vec![(Epoch(epoch), Seq(1))],
        end,
        applied: end.pos.seq,
        tokens,
        base: LogEnd::default(),
        seals: Seals::default(),
        records: Records::default(),
        staged: Attempt(1),
    });
    (tablet, end)
}

fn token(words: &Words<'_>) -> Token {
    Token { issued_ms: words.number("issued", WALL_MS), client: 1, seq: words.number("token", 0) }
}

fn membership(version: ConfigVersion, in_sync: &str, members: Option<&str>, quorum: Quorum) -> Membership {
    let members = ids(members.unwrap_or(in_sync));
    let members = members.into_iter().map(|replica| (replica, ServerId(replica.0))).collect();
    Membership { version, in_sync: ids(in_sync), members, leaving: None, quorum }
}

fn open(
    id: u64,
    incarnation: Incarnation,
    promised: Epoch,
    log: &[Entry],
    applied: Seq,
    staged: Attempt,
) -> Tablet {
    let epoch_start = |entry: &Entry| match entry.payload {
        Payload::EpochStart { .. } => Some((entry.pos.epoch, entry.seq())),
        Payload::Apply(_)
        | Payload::Write(_)
        | Payload::TokenFence { .. }
        | Payload::Revert { .. }
        | Payload::Close
        | Payload::Transaction(_)
        | Payload::Journal { .. }
        | Payload::Seal(_)
        | Payload::Unseal { .. } => None,
    };
    let (mut records, mut tokens, mut seals) = (Records::default(), TokenTable::default(), Seals::default());
    for entry in log {
        tokens.note_entry(entry);
        seals.note(entry);
        records.note(entry);
    }
    Tablet::new(Recovered {
        id: TabletId(7),
        replica: ReplicaId(id),
        incarnation,
        range: KeyRange::new(Bytes::from_static(b"a"), Some(Bytes::from_static(b"z"))).expect("a range"),
        promised,
        epochs: log.iter().filter_map(epoch_start).collect(),
        end: log.last().map(Entry::end).unwrap_or_default(),
        applied,
        tokens,
        base: LogEnd::default(),
        seals,
        records,
        staged,
    })
}

pub(super) fn parse_op(text: &str) -> Op {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let (condition, text) = match text.strip_prefix("if-absent ") {
        Some(rest) => (Some(Condition::Absent), rest),
        None => (None, text),
    };
    let (verb, rest) = text.split_once(' ').expect("an operation");
    let action = match verb {
        "delete" => Action::Delete { key: bytes(rest), cause: Cause::Deleted },
        "delete-range" => {
            let (from, to) = rest.split_once("..").expect("a range");
            Action::DeleteRange { from: bytes(from), to: (!to.is_empty()).then(|| bytes(to)) }
        }
        "set" | "add" => {
            let (key, value) = rest.split_once('=').expect("a row");
            match verb {
                "set" => Action::Set { key: bytes(key), value: bytes(value), ttl_ms: None },
                _ => Action::Add { key: bytes(key), delta: value.parse().expect("a delta"), ttl_ms: None },
            }
        }
        _ => panic!("unknown operation {verb}"),
    };
    Op { condition, action }
}
