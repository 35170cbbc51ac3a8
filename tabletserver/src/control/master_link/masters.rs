//! Which masters there are, and how the one that leads is found.
//!
//! Only the leading master takes a session. This server asks all at once, the likely leader a moment
//! before the others, because a dead machine does not answer for seconds. The map names all masters, and
//! this server keeps them on disk: the configured ones are only where it begins. During a session the map
//! names the leader. When that is another master, this server opens a session there before it closes
//! the present one, so that an outdated map costs nothing.
//!
//! A master that lost its directory may have founded another cluster at an address that this server knows.
//! So the server ends only when all masters that it knows belong to another cluster.

use super::named::Named;
use super::removed::mark_removed;
use super::{Introduction, Session, try_open};
use crate::limits;
use crate::storage::error::Error;
use ebla_proto::access::Line;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::meta::REMOVED_SERVER;
use ebla_proto::v1;
use ebla_tls::{REFUSED, Transport};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::BTreeSet;
use std::path::Path;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Endpoint;
use tracing::warn;

/// The masters this server knows of, the likely leader first.
pub struct Masters {
    /// Where this server begins.
    configured: Vec<String>,
    /// Those that the map named last.
    named: Named,
    known: Mutex<Vec<String>>,
    /// Counts how often the map has named others.
    news: watch::Sender<u64>,
    /// The one that the session is with.
    session: watch::Sender<Option<String>>,
    /// How many sessions there were.
    sessions: AtomicU64,
    /// Whether the metadata of those that lead is as new as what this server has seen.
    trusted: watch::Sender<bool>,
    /// How often they said since the last session that it is not.
    refusals: AtomicU32,
}

impl Masters {
    /// Begins with the configured ones: masters of another cluster refuse a directory that is not theirs.
    /// Those that the directory names come next.
    #[must_use]
    pub fn new(configured: Vec<String>, data_dir: &Path) -> Self {
        let named = Named::open(data_dir);
        Self {
            known: Mutex::new(in_line(configured.clone(), &named.all())),
            configured,
            named,
            news: watch::Sender::new(0),
            session: watch::Sender::new(None),
            sessions: AtomicU64::new(0),
            trusted: watch::Sender::new(false),
            refusals: AtomicU32::new(0),
        }
    }

    /// Notes that the masters have all that this server has seen. Whether they had not before.
    pub(super) fn trust(&self) -> bool {
        self.trusted.send_replace(true);
        self.refusals.swap(0, Ordering::Relaxed) > 0
    }

    /// Notes that their metadata is older. How often they have said so.
    fn distrust(&self) -> u32 {
        let refusals = self.refusals.fetch_add(1, Ordering::Relaxed) + 1;
        self.trusted.send_replace(false);
        refusals
    }

    /// Whether their metadata is known to be older than what this server has seen.
    #[must_use]
    pub fn are_behind(&self) -> bool {
        self.refusals.load(Ordering::Relaxed) > 0
    }

    /// Waits until they have said whether their metadata is as new as what this server has seen.
    pub async fn until_heard(&self) {
        let mut trusted = self.trusted.subscribe();
        while !*trusted.borrow_and_update() && !self.are_behind() {
            // The sender lives here, so waiting does not fail.
            let _ = trusted.changed().await;
        }
    }

    /// Waits until what they say counts, or does not count.
    pub(super) async fn until_trusted(&self, wanted: bool) {
        // The sender lives here, so waiting does not fail.
        let _ = self.trusted.subscribe().wait_for(|trusted| *trusted == wanted).await;
    }

    /// Where this server looks for the leading master, the likely one first.
    #[must_use]
    pub fn known(&self) -> Vec<String> {
        self.known.lock().expect("no holder of this lock panics").clone()
    }

    /// Takes the masters that the map names, in the place of those that it named before.
    pub fn learn(&self, masters: &[v1::Master]) {
        let named: Vec<String> = masters.iter().map(|master| master.address.clone()).collect();
        if !self.named.replace(named.clone()) {
            return;
        }
        {
            let mut known = self.known.lock().expect("no holder of this lock panics");
            let mut line: Vec<String> =
                known.iter().filter(|address| named.contains(address)).cloned().collect();
            line = in_line(line, &named);
            *known = in_line(line, &self.configured);
        }
        self.news.send_modify(|times| *times += 1);
    }

    /// Puts `address` at the head of the line.
    pub fn prefer(&self, address: &str) {
        let mut known = self.known.lock().expect("no holder of this lock panics");
        known.retain(|other| other != address);
        known.insert(0, address.to_owned());
    }

    /// Notes whom the session is with.
    pub fn note_session(&self, address: &str) {
        self.prefer(address);
        self.sessions.fetch_add(1, Ordering::Relaxed);
        self.session.send_replace(Some(address.to_owned()));
    }

    /// The number of the present session, from 1.
    pub(super) fn session_number(&self) -> u64 {
        self.sessions.load(Ordering::Relaxed)
    }

    /// Whom the session is with, and every change of that.
    #[must_use]
    pub fn watch_session(&self) -> watch::Receiver<Option<String>> {
        self.session.subscribe()
    }

    /// The masters that the session is not with.
    pub(super) fn others(&self) -> Vec<String> {
        let session = self.session.borrow().clone();
        self.known().into_iter().filter(|address| Some(address) != session.as_ref()).collect()
    }

    /// Whom to ask for the map at the try of this number: one that the session is not with, if
    /// there is one. So the silence of one machine never hides who leads after it.
    #[must_use]
    pub fn beside_session(&self, tried: usize) -> String {
        let session = self.session.borrow().clone();
        let (last, mut line): (Vec<_>, Vec<_>) =
            self.known().into_iter().partition(|address| Some(address) == session.as_ref());
        line.extend(last);
        let at = tried % line.len().max(1);
        line.into_iter().nth(at).unwrap_or_default()
    }
}

/// Appends those that are not there yet.
fn in_line(mut line: Vec<String>, more: &[String]) -> Vec<String> {
    for address in more {
        if !line.contains(address) {
            line.push(address.clone());
        }
    }
    line
}

/// Connects to `address` within the time that a healthy master needs.
///
/// # Errors
/// When it does not answer, or is no address.
pub async fn connect(transport: &Transport, address: &str) -> Result<Line, tonic::Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| tonic::Status::invalid_argument(format!("bad master address {address}: {error}")))?;
    let endpoint = endpoint
        .connect_timeout(limits::MASTER_CONNECT_TIMEOUT)
        .http2_keep_alive_interval(limits::MASTER_PING_EVERY)
        .keep_alive_timeout(limits::MASTER_CONNECT_TIMEOUT)
        .keep_alive_while_idle(true);
    let connected = transport.connect(&endpoint).await;
    connected.map_err(|error| tonic::Status::unavailable(error.to_string()))
}

/// What became of the tries at one master.
enum Tried {
    Opened(Box<Session>),
    /// The masters refuse this server for good, or its own disk fails.
    Failed(Error),
    /// It names a leader that was not asked yet.
    Named(String),
}

/// Opens a session with whichever master leads, trying until one takes it.
///
/// # Errors
/// `Refused` when the masters refuse this server for good.
pub(super) async fn find_leader(masters: &Masters, introduction: &Introduction) -> Result<Session, Error> {
    let (quiet, foreign) = (AtomicU32::new(0), Foreign::default());
    let mut news = masters.news.subscribe();
    loop {
        let known = masters.known();
        let question = Question { masters, known: &known, introduction, quiet: &quiet, foreign: &foreign };
        let mut asking: FuturesUnordered<_> = (0..known.len()).map(|place| question.ask(place)).collect();
        let tried = tokio::select! {
            tried = asking.next() => tried,
            // Other masters are to be asked. The sender lives in `masters`.
            _ = news.changed() => continue,
        };
        match tried {
            Some(Tried::Opened(session)) => return Ok(*session),
            Some(Tried::Failed(error)) => return Err(error),
            Some(Tried::Named(leader)) => masters.prefer(&leader),
            None => tokio::time::sleep(limits::MASTER_RETRY_PAUSE).await,
        }
    }
}

/// What all masters are asked: whether they take this server in.
#[derive(Clone, Copy)]
struct Question<'a> {
    masters: &'a Masters,
    known: &'a [String],
    introduction: &'a Introduction,
    /// Tries that came to nothing.
    quiet: &'a AtomicU32,
    foreign: &'a Foreign,
}

/// Masters that belong to another cluster than this server's directory, as they say.
#[derive(Default)]
struct Foreign(Mutex<BTreeSet<String>>);

impl Foreign {
    /// Takes the refusal of a master. Returns whether all that are `known` belong to another cluster.
    fn are_all(&self, known: &[String], address: &str, refusal: &ApiError) -> bool {
        let mut foreign = self.0.lock().expect("no holder of this lock panics");
        // A master that does not lead belongs to the cluster of the one that does.
        let leads_there = |leader: &String| refusal.reason == Reason::NotLeader && foreign.contains(leader);
        if refusal.reason == Reason::WrongCluster || refusal.metadata.get("leader").is_some_and(leads_there) {
            foreign.insert(address.to_owned());
        }
        known.iter().all(|known| foreign.contains(known))
    }
}

impl Question<'_> {
    /// Asks one master until it takes the session, or says something that ends the question to all.
    async fn ask(self, place: usize) -> Tried {
        let address = &self.known[place];
        let before = u32::try_from(place).unwrap_or(u32::MAX);
        tokio::time::sleep(limits::MASTER_STAGGER.saturating_mul(before)).await;
        loop {
            let status = match introduce(address, self.introduction).await {
                Ok(Ok(session)) => return Tried::Opened(Box::new(session)),
                Ok(Err(status)) => status,
                Err(error) => return Tried::Failed(error),
            };
            let error = ApiError::from_status(&status);
            if error.metadata.contains_key(REMOVED_SERVER) {
                let dir = self.introduction.dir.lock().expect("no holder of this lock panics");
                mark_removed(dir.path(), &error.message);
            }
            // Masters that lost their directories may have formed a new cluster. The one of this run is not
            // over by that: its rows are served until its own masters are back.
            let runs = self.introduction.node.peers.identity().is_some();
            let has_own = !self.foreign.are_all(self.known, address, &error);
            let is_foreign = error.reason == Reason::WrongCluster && (runs || has_own);
            if matches!(error.reason, Reason::Superseded | Reason::WrongCluster | Reason::BadRequest)
                && !is_foreign
            {
                return Tried::Failed(Error::Refused { message: error.message });
            }
            if (is_foreign || error.reason == Reason::MetadataBehind)
                && self.masters.distrust().is_power_of_two()
            {
                warn!(%address, reason = %error.message, "this server ignores masters with other metadata");
            }
            let leader = error.metadata.get("leader").filter(|leader| !leader.is_empty());
            if let Some(leader) = leader.filter(|leader| !self.known.contains(leader)) {
                return Tried::Named(leader.clone());
            }
            let tries = self.quiet.fetch_add(1, Ordering::Relaxed) + 1;
            // An operator has to act on this, and hears of it at once. Other reasons often pass.
            let is_refused = error.metadata.contains_key(REFUSED)
                || matches!(error.reason, Reason::Unauthenticated | Reason::PermissionDenied);
            if tries.is_power_of_two() && (tries > 16 || is_refused) && !self.masters.are_behind() {
                warn!(%address, reason = %error.message, "no master accepts the registration yet");
            }
            tokio::time::sleep(limits::MASTER_RETRY_PAUSE).await;
        }
    }
}

/// Opens a session at one master, whose metadata must have all that this server has seen.
async fn introduce(
    address: &str,
    introduction: &Introduction,
) -> Result<Result<Session, tonic::Status>, Error> {
    let line = match connect(&introduction.node.transport, address).await {
        Ok(line) => line,
        Err(status) => return Ok(Err(status)),
    };
    let register = introduction.message()?;
    let named: BTreeSet<u64> = register.copies.iter().map(|copy| copy.replica_id).collect();
    let opened = try_open(address, line, register).await;
    // The former session may have created a copy meanwhile. This master would never order its removal.
    let held = super::held_copies(&introduction.node, &introduction.replicas);
    if opened.is_ok() && held.iter().any(|copy| !named.contains(&copy.replica_id)) {
        return Ok(Err(tonic::Status::unavailable("this server got a copy during its registration")));
    }
    Ok(opened)
}

type Opening = Pin<Box<dyn Future<Output = Result<Result<Session, tonic::Status>, Error>> + Send>>;

/// Looks for a master that leads in the place of the one that the session is with.
pub(super) struct Takeover {
    with: String,
    /// The leading master, by the map.
    news: watch::Receiver<Option<String>>,
    introduction: Introduction,
    opening: Option<(String, Opening)>,
    not_before: Instant,
}

impl Takeover {
    pub(super) fn new(
        with: String,
        news: watch::Receiver<Option<String>>,
        introduction: Introduction,
    ) -> Self {
        Self { with, news, introduction, opening: None, not_before: Instant::now() }
    }

    /// Resolves with a session at another master. May be dropped at any time and called again.
    pub(super) async fn session(&mut self) -> Session {
        loop {
            let named = self.news.borrow_and_update().clone().filter(|named| *named != self.with);
            if self.opening.as_ref().is_some_and(|(to, _)| Some(to) != named.as_ref()) {
                self.opening = None;
            }
            let Some(named) = named else {
                until_end(self.news.changed().await).await;
                continue;
            };
            if self.opening.is_none() {
                self.opening = Some(self.open(named));
            }
            let Some((_, opening)) = &mut self.opening else { continue };
            let opened = tokio::select! {
                opened = opening => opened,
                changed = self.news.changed() => {
                    until_end(changed).await;
                    continue;
                }
            };
            self.opening = None;
            match opened {
                Ok(Ok(session)) => return session,
                // The session that there is tells of a disk that fails.
                Ok(Err(_)) | Err(_) => self.not_before = Instant::now() + limits::MASTER_RETRY_PAUSE,
            }
        }
    }

    fn open(&self, address: String) -> (String, Opening) {
        let introduction = self.introduction.clone();
        let (to, not_before) = (address.clone(), self.not_before);
        let opening = async move {
            tokio::time::sleep_until(not_before).await;
            introduce(&to, &introduction).await
        };
        (address, Box::pin(opening))
    }
}

/// Returns if there was news. If its sender is gone, the server is ending: then this waits for the end.
async fn until_end(news: Result<(), watch::error::RecvError>) {
    if news.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_that_founded_another_cluster_does_not_speak_for_the_others() {
        let foreign = Foreign::default();
        let known = ["m:1", "m:2", "m:3"].map(str::to_owned);
        let says = |address, refusal| foreign.are_all(&known, address, &refusal);
        let other = || ApiError::new(Reason::WrongCluster, "another cluster");
        let follows =
            |leader: &str| ApiError::new(Reason::NotLeader, "ask the leader").with("leader", leader);
        assert!(!says("m:1", other()));
        assert!(!says("m:2", follows("m:3")) && !says("m:3", ApiError::new(Reason::Unavailable, "down")));
        // Wrong addresses in --masters: all three are of one other cluster.
        assert!(!says("m:2", follows("m:1")) && says("m:3", follows("m:1")));
    }
}
