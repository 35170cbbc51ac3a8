//! Definitions: named, versioned bytes that belong to a table.
//!
//! A feature keeps its settings here, so it needs no command of the metadata and no snapshot format of its own. The
//! core reads only the definitions of the kind [`TABLE`].

use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::shape::row_groups::RowGroups;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// The kind of the definitions that the core reads.
pub const TABLE: &str = "table";

/// The rule of the table's row groups ([`RowGroups::encode`]). It is fixed when the table is created.
pub const GROUPS: &str = "groups";

/// The name of the table's dialect, in UTF-8. It is fixed when the table is created.
pub const DIALECT: &str = "dialect";

/// The table's dialect stores objects under hashes of their names, and can evict them. So the bounds of its tablets reveal
/// no name. It is fixed when the table is created.
pub const HASHED: &str = "hashed";

/// While this definition exists, the table cannot be dropped.
pub const PROTECTED: &str = "protected";

/// While this definition exists, clients cannot write the table. Its content is the hint for them.
pub const READ_ONLY: &str = "read_only";

/// The content of [`READ_ONLY`] in a restored table, until its foreign keys are linked with the other tables.
pub const UNLINKED: &str = "the table was restored, and a worker has yet to link its foreign keys: try again, or start `ebla worker`";

/// The time to live of rows that are written without one, in milliseconds and 8 bytes.
pub const TTL: &str = "ttl";

/// A [`Hold`] on the table's old versions.
pub const HOLD: &str = "hold";

/// A rule for keeping data has become shorter. Until this time, nothing is removed by the table's rules, so the change can be
/// taken back. Its content is milliseconds since 1970 in 8 bytes, and the masters choose it. The former limit of
/// a lane follows in 8 bytes, if there was one: that stays in force meanwhile.
pub const GRACE: &str = "grace";

/// The retention was lowered. Until a time, garbage is collected by the former one, so the change can be taken back. Its
/// content is that time and the former retention, both in milliseconds and 8 bytes. It is no [`GRACE`] period, which lasts
/// for the retention, and so could defer the change for years.
pub const FORMER_RETENTION: &str = "former_retention";

/// The ids of the [constraints](crate::constraint) that writes must keep, in 8 bytes each. It stays when the last one
/// goes, because the table may still have entries.
pub const CONSTRAINTS: &str = "constraints";

/// The table may have lost writes, so its entries may disagree with its rows. Each loss sets it again.
pub const STALE_ENTRIES: &str = "stale_entries";

/// The last check of the foreign keys from and to the table has found rows without a parent.
pub const ORPHANS: &str = "orphans";

/// A transaction is changing the table, and no other write runs. Its content names the holder, and stands for its version.
pub const LEASE: &str = "lease";

/// Before cluster version 5, a committed transaction has yet to write the table, and no other write runs. Its content
/// names the transaction's record in one of the [`REDO_TABLES`](crate::meta::REDO_TABLES), and stands for its version.
pub const PENDING: &str = "pending";

/// The timestamp from which the table has all versions of one that it replaces or restores, in 8 bytes.
pub const REWRITTEN: &str = "rewritten";

/// The id of the storage that a new draft replaces, in 4 bytes. The masters turn it into [`OID`].
pub const REPLACES: &str = "replaces";

/// The id of the table's first storage, in 4 bytes. That storage itself lacks it.
pub const OID: &str = "oid";

/// The timestamp before which the table's name meant other storage, in 8 bytes.
pub const NAMED: &str = "named";

/// The [`NameHistory`](crate::name_history::NameHistory) of a table that was renamed, or that took a used name.
pub const NAMES: &str = "names";

/// The table was restored, and the names in its definitions are still those of this time, in milliseconds and 8 bytes.
pub const AS_OF: &str = "as_of";

/// The oids of the database and the schema in which retired storage lay, in 4 bytes each. A built-in one has 0.
pub const WITHIN: &str = "within";

/// The [`Retirement`] of storage that was dropped or replaced.
pub const RETIRED: &str = "retired";

/// The [`Mark`](crate::ddl::Mark) of a DDL commit that is not resolved yet.
pub const MARK: &str = "mark";

/// The [`Mirror`] of a table whose rows come from another cluster or from a continuous backup.
pub const MIRROR: &str = "mirror";

/// The timestamp up to which the table's logs may have replayed versions, in 8 bytes. Those are not in timestamp order.
pub const REPLAYED: &str = "replayed";

/// The table's user has named no number of copies. The masters add copies as servers arrive, up to the default.
pub const GROWS: &str = "grows";

/// The R, D and level that the table's user has declared, if a standby has given it others.
pub const DECLARED: &str = "declared";

/// The definitions that only the masters set.
pub const SET_BY_MASTERS: [&str; 8] = [OID, NAMED, NAMES, WITHIN, RETIRED, MARK, MIRROR, REPLAYED];

/// The kind of the definitions of feeds. The core does not read them, but only readers of the table may set one.
pub const FEED: &str = "feed";

/// The kind of the definitions of named watches, which are [`ReaderHold`](crate::reader_hold::ReaderHold)s.
pub const WATCH: &str = "watch";

/// The same of snapshots.
pub const SNAPSHOT: &str = "snapshot";

/// The kind of the definitions of [`Quota`](crate::quota::Quota)s.
pub const QUOTA: &str = "quota";

/// The kinds that name keys of tenants. No call depends on their versions.
pub const OF_TENANTS: [&str; 3] = [WATCH, SNAPSHOT, QUOTA];

/// Whether a definition of this kind and name only holds old versions. Those move often, and say nothing about the rows.
#[must_use]
pub fn is_hold(kind: &str, name: &str) -> bool {
    kind == WATCH || kind == SNAPSHOT || kind == TABLE && name == HOLD
}

/// Keeps old versions beyond the retention, for feeds that are behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Hold {
    /// The garbage floor stays at or below this timestamp ...
    pub at: Hlc,
    /// ... until this time, in milliseconds since 1970.
    pub until_ms: u64,
}

/// Marks a table that clients cannot write, because it takes its rows from rounds, or is about to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Mirror {
    /// Its id in the rounds.
    pub source: TableId,
    /// Its definitions are those of this timestamp, and its rows are complete up to here.
    pub since: Hlc,
    /// What it is doing.
    pub state: MirrorState,
}

/// What a [`Mirror`] is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum MirrorState {
    /// Its copies import a backup.
    Importing,
    /// It takes rounds, and nobody reads it yet.
    Filling,
    /// Clients read it at the timestamp that the standby has published.
    Following,
    /// Its cluster is still the source, and is about to export its last round.
    Demoting,
    /// It has lost writes, and is closed until a new copy replaces it.
    Damaged,
}

impl Mirror {
    pub(crate) fn definition(self) -> Definition {
        Definition::new(TABLE, MIRROR, borsh::to_vec(&self).expect("writing to a vector does not fail"))
    }
}

/// When storage was retired, and why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Retirement {
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// When it is purged, unless a backup reads it.
    pub until_ms: u64,
    /// Whether its table continues in other storage.
    pub is_replaced: bool,
}

impl Retirement {
    pub(crate) fn encode(self) -> Vec<u8> {
        borsh::to_vec(&self).expect("writing to a vector does not fail")
    }
}

/// What a definition takes beside its names and its bytes, or a little more.
const OVERHEAD_BYTES: usize = 64;

/// One definition.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Definition {
    /// The feature that reads it.
    pub kind: String,
    /// Unique within the table and the kind.
    pub name: String,
    /// The version of the metadata at which it was last set.
    pub version: u64,
    /// Its content.
    pub bytes: Bytes,
}

impl Definition {
    /// A definition that the metadata does not have yet.
    #[must_use]
    pub fn new(kind: &str, name: &str, bytes: impl Into<Bytes>) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), version: 0, bytes: bytes.into() }
    }

    /// What it counts against the limit of all definitions.
    #[must_use]
    pub fn size(&self) -> usize {
        OVERHEAD_BYTES + self.kind.len() + self.name.len() + self.bytes.len()
    }
}

/// The definitions of a table, sorted by kind and name.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Definitions(Vec<Definition>);

impl Definitions {
    /// The definition of this kind and name.
    #[must_use]
    pub fn get(&self, kind: &str, name: &str) -> Option<&Definition> {
        self.place(kind, name).ok().map(|at| &self.0[at])
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Definition> {
        self.0.iter()
    }

    /// Those of one kind.
    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Definition> {
        self.0[self.0.partition_point(|it| it.kind.as_str() < kind)..]
            .iter()
            .take_while(move |it| it.kind == kind)
    }

    /// Removes those that `is_kept` rejects.
    pub fn retain(&mut self, is_kept: impl FnMut(&Definition) -> bool) {
        self.0.retain(is_kept);
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a definition, or replaces the one of its kind and name.
    pub fn set(&mut self, definition: Definition) {
        match self.place(&definition.kind, &definition.name) {
            Ok(at) => self.0[at] = definition,
            Err(at) => self.0.insert(at, definition),
        }
    }

    /// Removes a definition, if it exists.
    pub fn remove(&mut self, kind: &str, name: &str) {
        if let Ok(at) = self.place(kind, name) {
            self.0.remove(at);
        }
    }

    /// The rule of the row groups; none if every row stands alone.
    #[must_use]
    pub fn groups(&self) -> Option<RowGroups<'_>> {
        RowGroups::decode(&self.get(TABLE, GROUPS)?.bytes)
    }

    /// The default time to live of its rows. The rows of a table with constraints have none: their entries would outlive them.
    #[must_use]
    pub fn ttl_ms(&self) -> Option<u64> {
        let ttl_ms = self.leading_bytes(TTL).map(u64::from_be_bytes);
        ttl_ms.filter(|ttl_ms| *ttl_ms > 0 && self.get(TABLE, CONSTRAINTS).is_none())
    }

    /// The end of its [`GRACE`] period; 0 if it never had one.
    #[must_use]
    pub fn grace_until_ms(&self) -> u64 {
        self.leading_bytes(GRACE).map_or(0, u64::from_be_bytes)
    }

    /// The retention by which garbage is collected, if the table's own is `retention_ms`. See [`FORMER_RETENTION`].
    #[must_use]
    pub fn collected_after_ms(&self, retention_ms: u64, now_ms: u64) -> u64 {
        let former = self
            .leading_bytes(FORMER_RETENTION)
            .map(u64::from_be_bytes)
            .filter(|until_ms| now_ms < *until_ms);
        let former = former.and_then(|_| self.get(TABLE, FORMER_RETENTION)?.bytes.get(8..)?.first_chunk());
        former.map_or(retention_ms, |former| retention_ms.max(u64::from_be_bytes(*former)))
    }

    /// The limit of a lane that is in force, if the table's own is `keep_bytes`. A [`GRACE`] period defers a lower one.
    #[must_use]
    pub fn lane_limit(&self, keep_bytes: Option<u64>, now_ms: u64) -> Option<u64> {
        if self.grace_until_ms() <= now_ms {
            return keep_bytes;
        }
        let former = self.get(TABLE, GRACE)?.bytes.get(8..)?.first_chunk()?;
        Some(keep_bytes?.max(u64::from_be_bytes(*former)))
    }

    /// Whether the table is [`HASHED`].
    #[must_use]
    pub fn is_hashed(&self) -> bool {
        self.get(TABLE, HASHED).is_some()
    }

    /// The name of the dialect whose edits write the table.
    #[must_use]
    pub fn dialect(&self) -> Option<&str> {
        std::str::from_utf8(&self.get(TABLE, DIALECT)?.bytes).ok()
    }

    /// Whether scans and watches leave out [hidden rows](crate::key::is_hidden) and entries of constraints.
    #[must_use]
    pub fn hides_rows(&self) -> bool {
        self.groups().is_some() && self.dialect().is_none() || self.get(TABLE, CONSTRAINTS).is_some()
    }

    /// Whether this table hides the row of `key`.
    #[must_use]
    pub fn hides(&self, key: &[u8]) -> bool {
        crate::key::is_entry(key) || crate::key::is_hidden(key) && self.hides_rows()
    }

    /// The ids of the constraints that writes must keep.
    pub fn constraints(&self) -> impl Iterator<Item = u64> {
        let ids =
            self.get(TABLE, CONSTRAINTS).into_iter().flat_map(|definition| definition.bytes.as_chunks().0);
        ids.copied().map(u64::from_be_bytes)
    }

    /// Whether nothing may rely on the entries of its constraints.
    #[must_use]
    pub fn has_stale_entries(&self) -> bool {
        self.get(TABLE, STALE_ENTRIES).is_some()
    }

    /// Whether the table is [`UNLINKED`].
    #[must_use]
    pub fn is_unlinked(&self) -> bool {
        self.read_only().is_some_and(|hint| hint == UNLINKED)
    }

    /// The lease of a transaction that is changing the table.
    #[must_use]
    pub fn lease(&self) -> Option<&Definition> {
        self.get(TABLE, LEASE)
    }

    /// The mark of a committed transaction that has yet to write the table.
    #[must_use]
    pub fn pending(&self) -> Option<&Definition> {
        self.get(TABLE, PENDING)
    }

    /// Whether a DDL commit has prepared an edit of the table.
    #[must_use]
    pub fn is_marked(&self) -> bool {
        self.get(TABLE, MARK).is_some()
    }

    /// A read before this timestamp would miss rows.
    #[must_use]
    pub fn rewritten_at(&self) -> Hlc {
        self.leading_bytes(REWRITTEN).map_or(Hlc::MIN, |ts| Hlc(u64::from_be_bytes(ts)))
    }

    /// A read by name before this timestamp would mean other storage.
    #[must_use]
    pub fn named_at(&self) -> Hlc {
        self.leading_bytes(NAMED).map_or(Hlc::MIN, |ts| Hlc(u64::from_be_bytes(ts)))
    }

    /// Whether the table's name may serve a read at `at` (n3). `now` has passed the date of the name, unless a wrong clock
    /// has given that.
    #[must_use]
    pub fn is_named_at(&self, at: Hlc, now: impl FnOnce() -> Hlc) -> bool {
        let named = self.named_at();
        at >= named || named > now()
    }

    /// The newest version of those that a leader must know. Holds move often, and no call depends on them.
    #[must_use]
    pub fn version(&self) -> u64 {
        let counts = |it: &&Definition| !is_hold(&it.kind, &it.name) && it.kind != QUOTA;
        self.iter().filter(counts).map(|it| it.version).max().unwrap_or(0)
    }

    /// The oid of the table; none for its first storage.
    #[must_use]
    pub fn oid(&self) -> Option<TableId> {
        self.leading_bytes(OID).map(|id| TableId(u32::from_be_bytes(id)))
    }

    /// The storage that a new draft replaces.
    #[must_use]
    pub fn replaces(&self) -> Option<TableId> {
        self.leading_bytes(REPLACES).map(|id| TableId(u32::from_be_bytes(id)))
    }

    /// The time of [`AS_OF`].
    #[must_use]
    pub fn as_of_ms(&self) -> Option<u64> {
        self.leading_bytes(AS_OF).map(u64::from_be_bytes)
    }

    /// The oids of [`WITHIN`]. None if the storage was retired before cluster version 6.
    #[must_use]
    pub fn within(&self) -> Option<[TableId; 2]> {
        let both = u64::from_be_bytes(self.leading_bytes(WITHIN)?);
        Some([TableId((both >> u32::BITS) as u32), TableId(both as u32)])
    }

    /// None unless the storage is retired.
    #[must_use]
    pub fn retirement(&self) -> Option<Retirement> {
        borsh::from_slice(&self.get(TABLE, RETIRED)?.bytes).ok()
    }

    /// None unless the table takes its rows from rounds, or is about to.
    #[must_use]
    pub fn mirror(&self) -> Option<Mirror> {
        borsh::from_slice(&self.get(TABLE, MIRROR)?.bytes).ok()
    }

    /// A reader of the logs must begin at or after this timestamp.
    #[must_use]
    pub fn replayed_until(&self) -> Hlc {
        self.leading_bytes(REPLAYED).map_or(Hlc::MIN, |ts| Hlc(u64::from_be_bytes(ts)))
    }

    /// Whether the table must not be dropped.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.get(TABLE, PROTECTED).is_some()
    }

    /// Why clients cannot write the table, if they cannot.
    #[must_use]
    pub fn read_only(&self) -> Option<&Bytes> {
        self.get(TABLE, READ_ONLY).map(|definition| &definition.bytes)
    }

    /// The hold on old versions, unless it has ended.
    #[must_use]
    pub fn hold(&self, now: Hlc) -> Option<Hold> {
        borsh::from_slice(&self.get(TABLE, HOLD)?.bytes).ok().filter(|hold: &Hold| now.ms() < hold.until_ms)
    }

    fn leading_bytes<const N: usize>(&self, name: &str) -> Option<[u8; N]> {
        self.get(TABLE, name)?.bytes.first_chunk().copied()
    }

    fn place(&self, kind: &str, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|known| (known.kind.as_str(), known.name.as_str()).cmp(&(kind, name)))
    }
}

impl FromIterator<Definition> for Definitions {
    fn from_iter<I: IntoIterator<Item = Definition>>(definitions: I) -> Self {
        let mut all: Vec<Definition> = definitions.into_iter().collect();
        all.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
        all.dedup_by(|a, b| (&a.kind, &a.name) == (&b.kind, &b.name));
        Self(all)
    }
}
