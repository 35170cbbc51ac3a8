//! Snapshots of the state: `magic (8) · format (1) · xxh3 of the body (8, BE) · borsh body`.
//!
//! The body begins with the state of the first release (format 9). The records of each later format follow it, and the
//! definitions of tables and the issuers of tokens come last. Masters read formats 9 to 15. They write format 14,
//! and from cluster version 6 on format 15, which adds the tables that rounds leave out, the drills, and the prefixes of restores.

use super::access_token::AccessTokens;
use super::cluster_version::ClusterVersion;
use super::keys::Keyring;
use super::past::History;
use super::state::State;
use borsh::BorshDeserialize;
use std::collections::BTreeMap;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

const MAGIC: &[u8; 8] = b"EBLAMETA";
const FORMAT: u8 = 15;
/// That of a cluster of version 5.
const FORMAT_0_5: u8 = 14;
/// That of a cluster of version 4.
const FORMAT_0_4: u8 = 13;
/// That of a cluster of version 3.
const FORMAT_0_3: u8 = 12;
/// That of a cluster of version 2 with access tokens or keys. Without them it had format 10.
const FORMAT_0_2: u8 = 11;
/// That of the first release, whose state ends before the news.
const FORMAT_0_1: u8 = 9;
const HEADER_BYTES: usize = 17;
/// Ends the definitions if issuers follow. No table has the id 0.
const ISSUERS_MARK: [u8; 4] = [0; 4];

/// A snapshot that cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotError {
    /// Too short or with another magic.
    NotASnapshot,
    /// Written by another version.
    UnknownFormat(u8),
    /// The checksum does not match.
    Damaged,
    /// The checksum matches and the content does not.
    Malformed(String),
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotASnapshot => f.write_str("not a metadata snapshot"),
            Self::UnknownFormat(format) => {
                write!(
                    f,
                    "this version does not know metadata snapshot format {format}, only {FORMAT_0_1} to {FORMAT}: start the version that wrote it"
                )
            }
            Self::Damaged => f.write_str("the metadata snapshot is damaged: its checksum does not match"),
            Self::Malformed(reason) => write!(f, "the metadata snapshot is malformed: {reason}"),
        }
    }
}

impl std::error::Error for SnapshotError {}

/// The state's bytes, checksummed.
#[must_use]
pub fn encode_snapshot(state: &State) -> Vec<u8> {
    encode(state, &state.keys)
}

/// As [`encode_snapshot`], but without the keys of encrypted tables: for files that would still have them
/// after an operator has destroyed them. [`State::bring_keys`] puts them back.
#[must_use]
pub fn encode_snapshot_without_keys(state: &State) -> Vec<u8> {
    encode(state, &state.keys.emptied())
}

fn encode(state: &State, keys: &Keyring) -> Vec<u8> {
    let body = body(state, keys);
    let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
    out.extend_from_slice(MAGIC);
    out.push(if state.cluster_version >= ClusterVersion::SIXTH { FORMAT } else { FORMAT_0_5 });
    out.extend_from_slice(&xxh3_64(&body).to_be_bytes());
    out.extend_from_slice(&body);
    out
}

/// Reads a state back.
///
/// # Errors
/// `SnapshotError` when the bytes are not a whole snapshot of a known format.
pub fn decode_snapshot(bytes: &[u8]) -> Result<State, SnapshotError> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or(SnapshotError::NotASnapshot)?;
    if &header[..8] != MAGIC {
        return Err(SnapshotError::NotASnapshot);
    }
    let format = header[8];
    if !(FORMAT_0_1..=FORMAT).contains(&format) {
        return Err(SnapshotError::UnknownFormat(format));
    }
    if header[9..] != xxh3_64(body).to_be_bytes() {
        return Err(SnapshotError::Damaged);
    }
    let mut state = read(body, format).map_err(|error| SnapshotError::Malformed(error.to_string()))?;
    state.rebuild_indexes();
    Ok(state)
}

fn read(mut body: &[u8], format: u8) -> std::io::Result<State> {
    let mut state = State::deserialize(&mut body)?;
    if format != FORMAT_0_1 {
        state.history = History::deserialize(&mut body)?;
        state.owed = BTreeMap::deserialize(&mut body)?;
        state.unclean = BTreeMap::deserialize(&mut body)?;
        state.cluster_version = ClusterVersion::deserialize(&mut body)?;
        state.group = Option::deserialize(&mut body)?;
        state.set_shapes(BTreeMap::deserialize(&mut body)?);
        state.set_leader_zones(BTreeMap::deserialize(&mut body)?);
        state.set_missing_in_backups(BTreeMap::deserialize(&mut body)?);
    }
    if format >= FORMAT_0_2 {
        state.access = AccessTokens::deserialize(&mut body)?;
        state.keys = Keyring::deserialize(&mut body)?;
    }
    if format >= FORMAT_0_3 {
        state.preparing = BTreeMap::deserialize(&mut body)?;
        state.set_first_retentions(&BTreeMap::deserialize(&mut body)?);
        state.dead = BorshDeserialize::deserialize(&mut body)?;
        state.left_journals = BTreeMap::deserialize(&mut body)?;
        if format > FORMAT_0_3 {
            state.revisions = BorshDeserialize::deserialize(&mut body)?;
            state.degraded_ms = BTreeMap::deserialize(&mut body)?;
            state.unclean_epochs = BTreeMap::deserialize(&mut body)?;
            state.backs_up_all = bool::deserialize(&mut body)?;
        }
        if format > FORMAT_0_4 {
            state.freed_names = BTreeMap::deserialize(&mut body)?;
            state.archive = BorshDeserialize::deserialize(&mut body)?;
        }
        if format > FORMAT_0_5 {
            state.archive.set_stalls(BorshDeserialize::deserialize(&mut body)?);
            state.archive.drills = BTreeMap::deserialize(&mut body)?;
            state.set_drills_in_jobs(&BTreeMap::deserialize(&mut body)?);
            state.archive.prefixes = BTreeMap::deserialize(&mut body)?;
        }
        while !body.is_empty() && !body.starts_with(&ISSUERS_MARK) {
            let (id, definitions) = BorshDeserialize::deserialize(&mut body)?;
            let table =
                state.tables.get_mut(&id).ok_or_else(|| std::io::Error::other("a table is missing"))?;
            table.definitions = definitions;
        }
        if let Some(rest) = body.strip_prefix(&ISSUERS_MARK) {
            body = rest;
            let mut issuers: BTreeMap<_, super::issuer::Issuer> = BTreeMap::deserialize(&mut body)?;
            if format > FORMAT_0_3 {
                for issuer in issuers.values_mut() {
                    issuer.jwks_url = Option::deserialize(&mut body)?;
                }
            }
            state.access.set_issuers(issuers);
        }
    }
    match body {
        [] => Ok(state),
        rest => Err(std::io::Error::other(format!("{} bytes are left over", rest.len()))),
    }
}

/// Hash over the whole state: equal on every master after the same command.
#[must_use]
pub fn state_hash(state: &State) -> u64 {
    xxh3_64(&body(state, &state.keys))
}

/// The state as the first release had it, and behind it what later ones know.
fn body(state: &State, keys: &Keyring) -> Vec<u8> {
    let mut body = Vec::new();
    put(state, &mut body);
    put(&state.history, &mut body);
    put(&state.owed, &mut body);
    put(&state.unclean, &mut body);
    put(&state.cluster_version, &mut body);
    put(&state.group, &mut body);
    put(&state.shapes(), &mut body);
    put(&state.leader_zones(), &mut body);
    put(&state.missing_in_backups(), &mut body);
    put(&state.access, &mut body);
    put(keys, &mut body);
    put(&state.preparing, &mut body);
    put(&state.first_retentions(), &mut body);
    put(&state.dead, &mut body);
    put(&state.left_journals, &mut body);
    put(&state.revisions, &mut body);
    put(&state.degraded_ms, &mut body);
    put(&state.unclean_epochs, &mut body);
    put(&state.backs_up_all, &mut body);
    put(&state.freed_names, &mut body);
    put(&state.archive, &mut body);
    if state.cluster_version >= ClusterVersion::SIXTH {
        put(&state.archive.stalls(), &mut body);
        put(&state.archive.drills, &mut body);
        put(&state.drills_in_jobs(), &mut body);
        put(&state.archive.prefixes, &mut body);
    }
    for table in state.tables().filter(|table| !table.definitions.is_empty()) {
        put(&(table.id, &table.definitions), &mut body);
    }
    let issuers = state.access.issuers();
    if !issuers.is_empty() {
        put(&(ISSUERS_MARK, &issuers), &mut body);
    }
    issuers.values().for_each(|issuer| put(&issuer.jwks_url, &mut body));
    body
}

fn put(part: &impl borsh::BorshSerialize, out: &mut Vec<u8>) {
    part.serialize(out).expect("writing to a vector does not fail");
}

#[cfg(test)]
mod tests {
    use super::super::{
        ClusterId, Command, Issuer, IssuerKey, NewAccessToken, NewTablet, PublicKey, RegisterServer,
        Rejection, Reply, SecretHash, TableSpec, TokenLimits, apply,
    };
    use super::*;
    use crate::access::Grant;
    use crate::ids::ServerId;
    use crate::limits::SERVER_TEXT_BYTES_MAX;
    use crate::range::KeyRange;
    use crate::shape::{KeepChange, Shape};
    use std::collections::BTreeMap;

    #[test]
    fn damage_and_other_formats_are_told_apart() {
        let bytes = encode_snapshot(&State::default());
        assert_eq!(decode_snapshot(&bytes), Ok(State::default()));
        assert_eq!(decode_snapshot(&bytes[..10]), Err(SnapshotError::NotASnapshot));
        let mut damaged = bytes.clone();
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(decode_snapshot(&damaged), Err(SnapshotError::Damaged));
        for format in [FORMAT_0_1 - 1, FORMAT + 1] {
            let mut other = bytes.clone();
            other[8] = format;
            assert_eq!(decode_snapshot(&other), Err(SnapshotError::UnknownFormat(format)));
        }
    }

    #[test]
    fn a_snapshot_of_the_first_release_opens() {
        let mut state = State::default();
        let init = Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() };
        let _ = apply(&mut state, 1, init);
        let old_body = borsh::to_vec(&state).unwrap();
        let mut old = [&MAGIC[..], &[FORMAT_0_1]].concat();
        old.extend_from_slice(&xxh3_64(&old_body).to_be_bytes());
        old.extend_from_slice(&old_body);
        assert_eq!(decode_snapshot(&old), Ok(state));
    }

    #[test]
    fn the_version_of_the_cluster_is_kept_and_never_falls() {
        let mut state = State::default();
        for (index, (asked, version, format)) in (1..).zip([(2, 2, 14), (1, 2, 14), (5, 5, 14), (6, 6, 15)]) {
            let _ = apply(&mut state, index, Command::Finalize { version: ClusterVersion(asked) });
            let bytes = encode_snapshot(&state);
            assert_eq!((state.cluster_version().0, bytes[8]), (version, format));
            assert_eq!(decode_snapshot(&bytes).as_ref(), Ok(&state));
        }
    }

    #[test]
    fn the_shape_of_a_table_is_kept() {
        let mut state = State::default();
        let init = Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() };
        let _ = apply(&mut state, 1, init);
        let _ = apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "h:1")));
        for (index, (name, shape)) in [("rows", Shape::Rows), ("log", Shape::LOG)].into_iter().enumerate() {
            let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
            let spec = TableSpec { shape, ..TableSpec::default() };
            let create = Command::create_table((name.to_owned(), 1), spec, tablets, None);
            let (create, index) = (Command::decode(&create.encode()).unwrap(), index as u64 + 3);
            assert!(matches!(apply(&mut state, index, create).0, Reply::Created(..)));
        }
        let log = state.table_named("log").unwrap().id;
        let change = KeepChange { keep_ms: Some(9), ..KeepChange::default() };
        let _ = apply(&mut state, 5, Command::ChangeKeep { table: log, change });
        let kept = Shape::LOG.keeping(change).unwrap();
        assert_eq!(state.table(log).unwrap().spec.shape, kept);
        let decoded = decode_snapshot(&encode_snapshot(&state)).unwrap();
        assert_eq!(decoded.table(log).unwrap().spec.shape, kept);
        assert_eq!(decoded, state);
        let zone = "west".to_owned();
        let _ = apply(&mut state, 6, Command::SetLeaderZone { table: log, zone: zone.clone() });
        let decoded = decode_snapshot(&encode_snapshot(&state)).unwrap();
        assert_eq!(decoded.table(log).unwrap().leader_zone, zone);
        let too_long = "z".repeat(SERVER_TEXT_BYTES_MAX + 1);
        let (reply, _) = apply(&mut state, 7, Command::SetLeaderZone { table: log, zone: too_long });
        assert_eq!(reply, Reply::Rejected(Rejection::TextTooLong));
    }

    #[test]
    fn an_issuer_is_in_the_snapshot() {
        let mut state = State { cluster_version: ClusterVersion::OLDEST, ..State::default() };
        let (name, grants) = ("app".to_owned(), vec!["read t/{sub}/".parse().unwrap()]);
        let limits = TokenLimits::default();
        let token = NewAccessToken { name, grants, secret: None, expires_ms: None, time_ms: 5, limits };
        let keys = vec![IssuerKey { id: None, public: PublicKey::Ed25519(vec![7; 32].into()) }];
        let issuer = Issuer { name: "id".to_owned(), audience: "ebla".to_owned(), keys, jwks_url: None };
        let command = Command::CreateJwtToken { token: Box::new(token), issuer };
        let _ = apply(&mut state, 1, command);
        assert_eq!(state.access.named("app").unwrap().secret, Some(SecretHash::UNMATCHED));
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state));
    }

    #[test]
    fn access_tokens_are_kept_and_so_are_the_ids_of_revoked_ones() {
        let mut state = State::default();
        let grants = vec![Grant::everything()];
        let (name, secret) = ("a".to_owned(), Some(SecretHash([7; 32])));
        let limits = TokenLimits { requests_per_s: 3, bytes_per_s: 0, connections: 7 };
        let (expires_ms, time_ms) = (Some(9), 5);
        let token = NewAccessToken { name: name.clone(), grants, secret, expires_ms, time_ms, limits };
        let _ = apply(&mut state, 1, Command::CreateAccessToken { token: Box::new(token) });
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state.clone()));
        let _ = apply(&mut state, 2, Command::RevokeAccessToken { name });
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state));
    }
}
