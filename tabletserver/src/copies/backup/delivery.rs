//! Brings replayed versions to the leaders of their keys, which log them as `Apply` entries (y8).
//!
//! An entry may repeat. So whatever is not known to be safe is sent again, by the map of that time.

use super::limits::{APPLY_ENTRY_BYTES, APPLY_PATIENCE, APPLY_PAUSE, APPLY_TIMEOUT, VERSION_BYTES};
use super::round_versions::cut;
use crate::copies::replication::connect_peer;
use crate::request::Node;
use crate::tablet::pipeline::Ask;
use crate::tablet::routes::Routes;
use ebla_kernel::backup::round::Stamped;
use ebla_kernel::entry::Replayed;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId, TabletId};
use ebla_kernel::op::Change;
use ebla_kernel::range::KeyRange;
use ebla_kernel::tablet::Answer;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::backup_service_client::BackupServiceClient;
use ebla_proto::v1::{self, ApplyVersionsRequest, TabletVersions};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::time::{Instant, sleep, timeout};

/// Versions by the table that they go to.
pub(super) type Versions = BTreeMap<TableId, Vec<Stamped>>;

/// Both ends of the way.
pub(super) struct Delivery {
    pub node: Arc<Node>,
    lines: Mutex<BTreeMap<ServerId, Line>>,
}

/// One entry to be.
struct Part {
    table: TableId,
    tablet: TabletId,
    versions: Replayed,
    bytes: usize,
}

fn unavailable(hint: String) -> ApiError {
    ApiError::new(Reason::Unavailable, hint)
}

/// Divides versions into entries, by the server that leads their tablet. That is 0 for none.
fn divide(routes: &Routes, versions: Versions, complete: Hlc) -> BTreeMap<ServerId, Vec<Part>> {
    let mut by_tablet = BTreeMap::<_, Vec<Part>>::new();
    let mut add = |table, tablet: Option<&v1::Tablet>, (ts, change): Stamped| {
        let (server, tablet) = tablet.map_or((0, 0), |tablet| (tablet.leader_server_id, tablet.id));
        let parts = by_tablet.entry((ServerId(server), table, tablet)).or_default();
        if parts.last().is_none_or(|part| part.bytes >= APPLY_ENTRY_BYTES) {
            let versions = Replayed { complete, changes: Vec::new(), stamps: Vec::new() };
            parts.push(Part { table, tablet: TabletId(tablet), versions, bytes: 0 });
        }
        if let Some(part) = parts.last_mut() {
            part.bytes += VERSION_BYTES + change.bytes();
            part.versions.stamps.push(ts);
            part.versions.changes.push(change);
        }
    };
    for (table, (ts, change)) in
        versions.into_iter().flat_map(|(table, all)| all.into_iter().map(move |one| (table, one)))
    {
        if let Change::Put { key, .. } = &change {
            add(table, routes.tablet_of(table, key), (ts, change));
            continue;
        }
        // A map may lack tablets for a moment.
        let mut rest = Some(KeyRange::all());
        while let Some(keys) = rest.take() {
            let tablet = routes.tablet_of(table, keys.start());
            let own = tablet
                .and_then(|tablet| KeyRange::new(keys.start().clone(), non_empty(tablet.end.clone())).ok());
            if let Some(part) = cut(&change, own.as_ref().unwrap_or(&keys)) {
                add(table, tablet.filter(|_| own.is_some()), (ts, part));
            }
            rest = own.and_then(|own| KeyRange::new(own.end()?.clone(), None).ok());
        }
    }
    let mut by_server = BTreeMap::<_, Vec<_>>::new();
    by_tablet
        .into_iter()
        .for_each(|((server, ..), parts)| by_server.entry(server).or_default().extend(parts));
    by_server
}

impl Delivery {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, lines: Mutex::default() }
    }

    fn lines(&self) -> MutexGuard<'_, BTreeMap<ServerId, Line>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when all versions are safe. Their tables have everything up to `complete`, and their rounds end at `ts`.
    pub(super) async fn deliver(
        &self,
        mut versions: Versions,
        (complete, ts): (Hlc, Hlc),
    ) -> Result<(), ApiError> {
        let deadline = Instant::now() + APPLY_PATIENCE;
        loop {
            let by_server = divide(&self.node.routes.now(), std::mem::take(&mut versions), complete);
            let answers =
                join_all(by_server.iter().map(|(server, parts)| self.send(*server, parts, ts))).await;
            let mut last_error = None;
            for (parts, errors) in by_server.into_values().zip(answers) {
                for (Part { table, versions: left, .. }, error) in
                    parts.into_iter().zip(errors).filter(|(_, error)| !error.is_empty())
                {
                    versions.entry(table).or_default().extend(left.stamps.into_iter().zip(left.changes));
                    last_error = Some(error);
                }
            }
            match last_error {
                None => return Ok(()),
                Some(error) if Instant::now() >= deadline => return Err(unavailable(error)),
                Some(_) => sleep(APPLY_PAUSE).await,
            }
        }
    }

    /// Gives an error for each part; it is empty if the part is safe.
    async fn send(&self, server: ServerId, parts: &[Part], ts: Hlc) -> Vec<String> {
        let all_fail = |why: String| vec![why; parts.len()];
        let Some(own) = self.node.peers.identity().filter(|_| server.0 != 0) else {
            return all_fail(format!(
                "a tablet of table {} has no leader: see `ebla status`",
                parts[0].table.0
            ));
        };
        if own.run.server == server {
            return self
                .apply_all(parts.iter().map(|part| (part.tablet, Some(part.versions.clone()))), ts)
                .await;
        }
        let to_wire = |part: &Part| TabletVersions {
            tablet_id: part.tablet.0,
            versions: borsh::to_vec(&part.versions).expect("writing to a vector does not fail").into(),
        };
        let request = ApplyVersionsRequest {
            cluster_id: own.cluster_id.clone(),
            ts: ts.0,
            parts: parts.iter().map(to_wire).collect(),
        };
        let call = async {
            let known = self.lines().get(&server).cloned();
            let line = if let Some(line) = known { line } else { connect_peer(&self.node, server).await? };
            self.lines().insert(server, line.clone());
            BackupServiceClient::new(line).apply_versions(request).await
        };
        let answer = timeout(2 * APPLY_TIMEOUT, call)
            .await
            .unwrap_or_else(|_| Err(unavailable("no answer".to_owned()).into()));
        match answer.map(|answer| answer.into_inner().errors) {
            Ok(errors) if errors.len() == parts.len() => errors,
            other => {
                self.lines().remove(&server);
                let why = other
                    .err()
                    .map_or_else(|| "an incomplete answer".to_owned(), |status| status.message().to_owned());
                all_fail(format!("server {} does not take versions ({why}): see `ebla status`", server.0))
            }
        }
    }

    /// Logs versions at tablets that are led here. Gives the errors, as [`Self::send`] does.
    pub(super) async fn apply_all(
        &self,
        parts: impl Iterator<Item = (TabletId, Option<Replayed>)>,
        ts: Hlc,
    ) -> Vec<String> {
        let applies = parts.map(|(tablet, versions)| async move {
            let malformed = || {
                ApiError::new(
                    Reason::BadRequest,
                    "the versions are malformed: compare the releases of the servers",
                )
            };
            let versions = versions.filter(|it| it.changes.len() == it.stamps.len()).ok_or_else(malformed)?;
            let waited =
                || unavailable(format!("tablet {} waits for its copies: see `ebla status`", tablet.0));
            timeout(APPLY_TIMEOUT, self.apply(tablet, versions, ts)).await.map_err(|_| waited())?
        });
        join_all(applies)
            .await
            .into_iter()
            .map(|applied| applied.err().map(|error| error.message).unwrap_or_default())
            .collect()
    }

    async fn apply(&self, id: TabletId, versions: Replayed, ts: Hlc) -> Result<(), ApiError> {
        let node = &self.node;
        let not_led = || unavailable(format!("tablet {} has no leader that serves: see `ebla status`", id.0));
        let tablet = node.directory.load().tablet(id).cloned().ok_or_else(not_led)?;
        let epoch = tablet.serving().ok_or_else(not_led)?;
        node.disk.check(true)?;
        let bytes = versions.changes.iter().map(|change| change.bytes() as u64).sum();
        if let Some(delay) = node.disk.backpressure.delay(bytes, APPLY_TIMEOUT)? {
            delay.pass().await;
        }
        let is_wanted = node.routes.now().table_of(tablet.table).is_some_and(|table| {
            table.mirror.is_some_and(|it| it.takes_rounds(node.mirror_present(table).ok().flatten(), ts))
        });
        let fits = |(change, own): (&Change, &Hlc)| {
            *own <= ts && cut(change, &tablet.range).as_ref() == Some(change)
        };
        if !is_wanted || !versions.changes.iter().zip(&versions.stamps).all(fits) {
            return Err(unavailable(format!("tablet {} does not take these versions now: try again", id.0)));
        }
        // The entry lies above its versions.
        node.observe(ts)?;
        let count = versions.changes.len() as u64;
        match node.ask(id, Ask::Replay { epoch, versions }, node.deadline(whole_ms(APPLY_TIMEOUT))).await? {
            Answer::Committed(_) => {
                metrics::counter!("ebla_backup_replayed_versions_total").increment(count);
                Ok(())
            }
            Answer::Refused(refusal) => Err(node.refusal(&tablet, refusal)),
            Answer::Unknown | Answer::Reverted | Answer::Reached | Answer::Transaction(_) => Err(not_led()),
        }
    }
}
