//! Verifies an RDB file, and then reads it. It holds one key in memory at a time.

use super::sink::Sink;
use crc_fast::{CrcAlgorithm, Digest};
use rdb::constants::encoding_type::{
    HASH_LIST_PACK_EX, HASH_LIST_PACK_EX_PRE_GA, HASH_METADATA, HASH_METADATA_PRE_GA,
};
use rdb::constants::op_code::{FUNCTION2, MODULE_AUX};
use rdb::constants::version::SUPPORTED_MAXIMUM;
use rdb::{Filter, RdbDecoder, RdbError, RdbValue, Type};
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::path::Path;

/// The first version whose files end with a CRC-64.
const CHECKSUM_VERSION: u32 = 5;
const CHECKSUM_BYTES: usize = 8;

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

/// Remembers the first byte of an item. The decoder skips some opcodes without asking its filter.
struct Tap<'a> {
    file: BufReader<&'a File>,
    opcode: &'a Cell<Option<u8>>,
}

impl Read for Tap<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.opcode.set(self.opcode.get().or(buffer[..count].first().copied()));
        Ok(count)
    }
}

fn unfit(error: RdbError) -> io::Error {
    io::Error::other(match error {
        RdbError::UnsupportedVersion(version) => format!(
            "it has RDB version {version}, and Ebla reads versions 1 to {SUPPORTED_MAXIMUM}: load it into a Redis \
             server, and import with --from"
        ),
        error => format!("it is no complete RDB file ({error}): save one with BGSAVE"),
    })
}

pub(super) fn read(path: &Path, sink: &mut Sink) -> io::Result<()> {
    // All passes share the descriptor, because `BGSAVE` may replace the file.
    File::open(path)
        .and_then(|file| verify(&file, sink).and_then(|()| copy(&file, sink)))
        .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

/// Decodes the whole file, and notes what it has beside keys. It sends no batch.
fn verify(file: &File, sink: &mut Sink) -> io::Result<()> {
    let (opcode, mut db) = (Cell::new(None), 0);
    let tap = Tap { file: BufReader::new(file), opcode: &opcode };
    let decoder = RdbDecoder::new(tap, rdb::Simple::new()).map_err(unfit)?;
    let version = decoder.version();
    opcode.set(None);
    for value in decoder {
        match opcode.take() {
            Some(FUNCTION2) => sink.batch.left_out.push("its functions".to_owned()),
            Some(MODULE_AUX) => {
                sink.batch.left_out.push("the data of its modules, and any functions".to_owned())
            }
            _ => {}
        }
        match value.map_err(unfit)? {
            RdbValue::SelectDb(number) => db = number,
            RdbValue::ResizeDb { db_size, .. } => sink.batch.expected += u64::from(db_size),
            RdbValue::AuxField { key, value } if key == b"aof-base" && value == b"1" => {
                let what = "the later commands, because this is only the base of an append-only file";
                sink.batch.left_out.push(what.to_owned());
            }
            RdbValue::AuxField { .. } => {}
            RdbValue::Checksum(tail) => verify_tail(file, version, &tail)?,
            _ => sink.announce(db),
        }
    }
    Ok(())
}

/// Checks what follows the last opcode.
fn verify_tail(mut file: &File, version: u32, tail: &[u8]) -> io::Result<()> {
    let expected = if version < CHECKSUM_VERSION { 0 } else { CHECKSUM_BYTES };
    if tail.len() > expected {
        return Err(io::Error::other(
            "more data follows the dump, as in an append-only file: load it into a Redis server, and import with --from",
        ));
    }
    // With `rdbchecksum no`, Redis writes zeros.
    if tail == &[0; CHECKSUM_BYTES][..expected] {
        return Ok(());
    }
    let (bytes, mut digest) =
        (file.stream_position()? - tail.len() as u64, Digest::new(CrcAlgorithm::Crc64Redis));
    file.rewind()?;
    io::copy(&mut file.take(bytes), &mut digest)?;
    if tail != digest.finalize().to_le_bytes() {
        return Err(io::Error::other("its checksum is wrong: copy it again, or save a new one with BGSAVE"));
    }
    Ok(())
}

fn copy(mut file: &File, sink: &mut Sink) -> io::Result<()> {
    file.rewind()?;
    let losses = Losses::default();
    for value in RdbDecoder::new(BufReader::new(file), &losses).map_err(unfit)? {
        losses.keys.take().iter().for_each(|(name, why)| sink.leave_out(name, why));
        write(value.map_err(unfit)?, sink)?;
    }
    Ok(())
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
