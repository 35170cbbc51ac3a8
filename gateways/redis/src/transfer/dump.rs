//! Reads an RDB file. It holds one key in memory at a time.

use super::sink::Sink;
use rdb::constants::encoding_type::{
    HASH_LIST_PACK_EX, HASH_LIST_PACK_EX_PRE_GA, HASH_METADATA, HASH_METADATA_PRE_GA,
};
use rdb::constants::version::SUPPORTED_MAXIMUM;
use rdb::{Filter, RdbDecoder, RdbError, RdbValue, Type};
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

/// Notes what the decoder skips without a word.
#[derive(Default)]
struct Losses {
    of_next_key: Cell<Option<&'static str>>,
    keys: RefCell<Vec<(Vec<u8>, &'static str)>>,
}

impl Filter for &Losses {
    fn matches_type(&self, encoding: u8) -> bool {
        let has_expiries = [HASH_LIST_PACK_EX, HASH_LIST_PACK_EX_PRE_GA, HASH_METADATA, HASH_METADATA_PRE_GA]
            .contains(&encoding);
        self.of_next_key.set(match Type::from_encoding(encoding) {
            Ok(Type::Stream) => Some("a stream needs --from"),
            Ok(Type::Module) => Some("its type is of a module"),
            _ => has_expiries.then_some("its fields have lost their expiry"),
        });
        true
    }

    fn matches_key(&self, name: &[u8]) -> bool {
        self.keys.borrow_mut().extend(self.of_next_key.get().map(|why| (name.to_vec(), why)));
        true
    }
}

fn values(path: &Path, filter: impl Filter) -> io::Result<impl Iterator<Item = io::Result<RdbValue>>> {
    let unfit = |error: RdbError| {
        let why = match error {
            RdbError::UnsupportedVersion(version) => format!(
                "has RDB version {version}, and Ebla reads versions 1 to {SUPPORTED_MAXIMUM}: load it into a Redis \
                 server, and import with --from"
            ),
            error => format!("is no complete RDB file ({error}): save one with BGSAVE"),
        };
        io::Error::other(format!("{} {why}", path.display()))
    };
    let file = File::open(path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
    Ok(RdbDecoder::new(BufReader::new(file), filter).map_err(unfit)?.map(move |value| value.map_err(unfit)))
}

pub(super) fn read(path: &Path, sink: &mut Sink) -> io::Result<()> {
    // A file that is cut short changes nothing.
    for value in values(path, rdb::Simple::new())? {
        if let RdbValue::ResizeDb { db_size, .. } = value? {
            sink.batch.expected += u64::from(db_size);
        }
    }
    let losses = Losses::default();
    values(path, &losses)?.try_for_each(|value| {
        losses.keys.take().iter().for_each(|(name, why)| sink.leave_out(name, why));
        write(value?, sink)
    })
}

fn write(value: RdbValue, sink: &mut Sink) -> io::Result<()> {
    let each = |command, members: Vec<Vec<u8>>| {
        move |sink: &mut Sink| sink.members(command, members.iter().map(|member| [&member[..]]))
    };
    match value {
        RdbValue::SelectDb(db) => sink.select(db),
        RdbValue::String { key, value, expiry } => sink.key(&key, expiry, each("set", vec![value])),
        RdbValue::Set { key, members, expiry } => sink.key(&key, expiry, each("sadd", members)),
        RdbValue::List { key, values, expiry } => sink.key(&key, expiry, each("rpush", values)),
        RdbValue::Hash { key, values, expiry } => sink.key(&key, expiry, |sink| {
            sink.members("hset", values.iter().map(|(field, value)| [&field[..], value]))
        }),
        RdbValue::SortedSet { key, values, expiry } => {
            let members: Vec<_> =
                values.into_iter().map(|(score, member)| (format!("{score:e}"), member)).collect();
            sink.key(&key, expiry, |sink| {
                sink.members("zadd", members.iter().map(|(score, member)| [score.as_bytes(), member]))
            })
        }
        RdbValue::ResizeDb { .. } | RdbValue::AuxField { .. } | RdbValue::Checksum(_) => Ok(()),
    }
}
