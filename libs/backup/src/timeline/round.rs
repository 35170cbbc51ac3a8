//! The manifest of a round: `rounds/S.json`.

use super::head::GapEntry;
use super::{FORMAT, ROUNDS, SEALED_FORMAT, STALLED_FORMAT, between, directory};
use crate::document;
use crate::error::BackupError;
use crate::limits::{ROUND_MANIFEST_BYTES_MAX, ROUND_READS_MAX};
use crate::repository::Repository;
use crate::sealed::{self, Private};
use crate::settings::{DefinitionEntry, TableSettings, UnknownWord};
use crate::target::TargetError;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{ClusterId, DatedImage, End, Gap, Round, RoundFile, Stall, TableImage, TableSpec};
use ebla_kernel::shape::Shape;
use futures::{Stream, StreamExt as _, stream};
use serde::{Deserialize, Serialize};

const KIND: &str = "round";

/// A [`Round`] as JSON.
#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    timeline: String,
    since_ts: u64,
    ts: u64,
    files: Vec<StoredFile>,
    full: Vec<u32>,
    changes: Vec<StoredChange>,
    gaps: Vec<GapEntry>,
    ended: bool,
    successor: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stalled: Vec<StoredStall>,
}

#[derive(Serialize, Deserialize)]
struct StoredStall {
    table: u32,
    name: String,
    since_ts: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredFile {
    name: String,
    stored_bytes: u64,
    sha256: String,
    key_id: String,
    versions: u64,
    tables: Vec<u32>,
}

#[derive(Serialize, Deserialize)]
struct StoredChange {
    ts: u64,
    table: u32,
    image: Option<StoredImage>,
}

#[derive(Serialize, Deserialize)]
struct StoredImage {
    name: String,
    settings: TableSettings,
    keys: Option<u16>,
}

impl TableSettings {
    pub(super) fn of_image(image: &TableImage) -> Self {
        let definitions = image.definitions.iter().map(|definition| DefinitionEntry {
            kind: definition.kind.clone(),
            name: definition.name.clone(),
            content: definition.bytes.to_vec(),
        });
        let leader_zone = Some(image.leader_zone.clone());
        Self { leader_zone, definitions: definitions.collect(), ..Self::of(&image.shaped_spec()) }
    }

    pub(super) fn image(&self, name: String, keys: Option<u16>) -> Result<TableImage, BackupError> {
        let spec = self.spec().map_err(|word: UnknownWord| BackupError::NewerFormat(word.to_string()))?;
        Ok(TableImage {
            name,
            shape: spec.shape,
            spec: TableSpec { shape: Shape::Rows, ..spec },
            leader_zone: self.leader_zone.clone().unwrap_or_default(),
            definitions: self.definitions(),
            keys,
        })
    }
}

impl From<&Round> for Stored {
    fn from(round: &Round) -> Self {
        let file = |RoundFile { name, stored_bytes, sha256, key_id, versions, tables }| {
            let tables = tables.into_iter().map(|table: TableId| table.0).collect();
            StoredFile { name, stored_bytes, sha256, key_id, versions, tables }
        };
        let image = |image: &TableImage| StoredImage {
            name: image.name.clone(),
            settings: TableSettings::of_image(image),
            keys: image.keys,
        };
        let change = |change: &DatedImage| StoredChange {
            ts: change.ts.0,
            table: change.table.0,
            image: change.image.as_ref().map(image),
        };
        let stall = |(table, stall): (&TableId, &Stall)| StoredStall {
            table: table.0,
            name: stall.name.clone(),
            since_ts: stall.since.0,
        };
        Self {
            format: if round.stalled.is_empty() { FORMAT } else { STALLED_FORMAT },
            timeline: round.timeline.clone(),
            since_ts: round.since.0,
            ts: round.ts.0,
            files: round.files.iter().cloned().map(file).collect(),
            full: round.full.iter().map(|table| table.0).collect(),
            changes: round.changes.iter().map(change).collect(),
            gaps: round.gaps.iter().map(GapEntry::from).collect(),
            ended: round.end.is_some(),
            successor: round.end.and_then(|end| end.successor).map(|id| id.to_string()),
            stalled: round.stalled.iter().map(stall).collect(),
        }
    }
}

impl Private for Stored {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut Vec<u8>)) {
        let images = self.changes.iter_mut().filter_map(|change| change.image.as_mut());
        images.for_each(|image| image.settings.visit(visit));
    }
}

impl Stored {
    fn into_round(self) -> Result<Round, BackupError> {
        let file = |StoredFile { name, stored_bytes, sha256, key_id, versions, tables }| {
            let tables = tables.into_iter().map(TableId).collect();
            RoundFile { name, stored_bytes, sha256, key_id, versions, tables }
        };
        let change = |StoredChange { ts, table, image }| {
            let image =
                image.map(|StoredImage { name, settings, keys }| settings.image(name, keys)).transpose()?;
            Ok(DatedImage { ts: Hlc(ts), table: TableId(table), image })
        };
        let gap =
            |GapEntry { from_ts, until_ts, reason }| Gap { from: Hlc(from_ts), until: Hlc(until_ts), reason };
        let stall =
            |StoredStall { table, name, since_ts }| (TableId(table), Stall { name, since: Hlc(since_ts) });
        Ok(Round {
            stalled: self.stalled.into_iter().map(stall).collect(),
            timeline: self.timeline,
            since: Hlc(self.since_ts),
            ts: Hlc(self.ts),
            files: self.files.into_iter().map(file).collect(),
            full: self.full.into_iter().map(TableId).collect(),
            changes: self.changes.into_iter().map(change).collect::<Result<_, BackupError>>()?,
            gaps: self.gaps.into_iter().map(gap).collect(),
            end: self.ended.then(|| End { successor: self.successor.as_deref().and_then(ClusterId::parse) }),
        })
    }
}

fn place(timeline: &str, since: Hlc) -> Result<String, BackupError> {
    Ok(format!("{}{ROUNDS}{}.json", directory(timeline)?, since.0))
}

/// The error for a hole in a chain of rounds.
pub(super) fn missing(timeline: &str, since: Hlc) -> BackupError {
    place(timeline, since).map_or_else(|error| error, |place| BackupError::damaged(&place, "is missing"))
}

impl Repository {
    /// Puts the manifest of a round whose files are there. The key `key_id`, which needs cluster version 6, hides
    /// its definitions; an empty id hides none.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_round(&self, round: &Round, key_id: &str) -> Result<(), BackupError> {
        let (place, mut stored) = (place(&round.timeline, round.since)?, Stored::from(round));
        let mut has_definitions = false;
        stored.visit(&mut |_| has_definitions = true);
        let key = if has_definitions { self.key(key_id)? } else { None };
        stored.format = key.map_or(stored.format, |_| SEALED_FORMAT);
        Ok(self.target().put(&place, sealed::write((KIND, &place), stored, key)?.into()).await?)
    }

    /// The round that begins at `since`; none if the target denies it. This costs one request, and so suits polling.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`, `Key`, and as the target says.
    pub async fn round(&self, timeline: &str, since: Hlc) -> Result<Option<Round>, BackupError> {
        match self.target().get(&place(timeline, since)?, ROUND_MANIFEST_BYTES_MAX).await {
            Err(TargetError::NotFound(_)) => Ok(None),
            bytes => self.decode_round(timeline, since, &bytes?).map(Some),
        }
    }

    /// The round that begins at `since`, and that must be there.
    ///
    /// # Errors
    /// As [`Self::round`]; `Damaged` if it is absent.
    pub async fn stored_round(&self, timeline: &str, since: Hlc) -> Result<Round, BackupError> {
        let bytes = self.get_if_there(&place(timeline, since)?, ROUND_MANIFEST_BYTES_MAX).await?;
        self.decode_round(timeline, since, &bytes.ok_or_else(|| missing(timeline, since))?)
    }

    fn decode_round(&self, timeline: &str, since: Hlc, bytes: &[u8]) -> Result<Round, BackupError> {
        let place = place(timeline, since)?;
        let mut stored: Stored = document::read_upto(STALLED_FORMAT, KIND, &place, bytes)?;
        if stored.format == SEALED_FORMAT {
            sealed::reveal((KIND, &place), bytes, &mut stored, |id| self.key(id))?;
        }
        if stored.timeline != timeline || stored.since_ts != since.0 || stored.ts <= since.0 {
            return Err(BackupError::damaged(&place, "is a different round"));
        }
        stored.into_round()
    }

    /// Where the stored rounds begin, from `from` on and before `until`.
    ///
    /// # Errors
    /// As the target says.
    pub async fn round_starts(
        &self,
        timeline: &str,
        from: Option<Hlc>,
        until: Option<Hlc>,
    ) -> Result<Vec<Hlc>, BackupError> {
        let folder = directory(timeline)? + ROUNDS;
        let listed = self.target().list_between(&folder, &between(&folder, from, until)).await?;
        let start = |name: &str| name.strip_prefix(&folder)?.strip_suffix(".json")?.parse().ok().map(Hlc);
        Ok(listed.iter().filter_map(|listed| start(&listed.name)).collect())
    }

    /// Whether the target lists the round at `since`. Fails if that is missing although later ones were stored.
    ///
    /// # Errors
    /// `Damaged`, and as the target says.
    pub async fn check_no_hole(&self, head: &super::Head, since: Hlc) -> Result<bool, BackupError> {
        // The head proves that there are later rounds, so they need not be listed.
        let until = (head.checkpoint_ts > since.0).then(|| since.next());
        let next = self.round_starts(&head.id, Some(since), until).await?.first().copied();
        let has_hole = next.map_or(head.checkpoint_ts > since.0, |next| next > since);
        if has_hole { Err(missing(&head.id, since)) } else { Ok(next.is_some()) }
    }

    /// The rounds that begin at `starts`, in order. It fetches several at once.
    pub(super) fn rounds_at(
        &self,
        timeline: &str,
        starts: Vec<Hlc>,
    ) -> impl Stream<Item = (Hlc, Result<Round, BackupError>)> + Send + Unpin + use<> {
        let (repository, timeline) = (self.clone(), timeline.to_owned());
        let read = move |since| {
            let (repository, timeline) = (repository.clone(), timeline.clone());
            async move { (since, repository.stored_round(&timeline, since).await) }
        };
        stream::iter(starts).map(read).buffered(ROUND_READS_MAX).boxed()
    }

    /// Gives `each` the rounds from `since` up to the one that has `ts`.
    ///
    /// # Errors
    /// `Damaged` at a hole, and as [`Self::round`] and `each` say.
    pub async fn each_round(
        &self,
        timeline: &str,
        (mut since, ts): (Hlc, Hlc),
        mut each: impl FnMut(Round) -> Result<(), BackupError> + Send,
    ) -> Result<(), BackupError> {
        let mut rounds = self.rounds_at(timeline, self.round_starts(timeline, Some(since), Some(ts)).await?);
        while since < ts {
            let next = rounds.next().await.filter(|(start, _)| *start == since);
            let round = next.ok_or_else(|| missing(timeline, since))?.1?;
            since = round.ts;
            each(round)?;
        }
        Ok(())
    }
}
