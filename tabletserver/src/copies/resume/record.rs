//! The file `RESUME`: what a run tells the next one. `docs/internals/formats.md` has its layout.
//!
//! The file names its own inode and birth time. A copy of the directory has others, so it is known as a copy.

use super::limits::CLOCK_TRUSTED_MS;
use crate::host::durable_file;
use crate::tablet::copy_record::CopyRecord;
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::clock::whole_ms;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

const FILE: &str = "RESUME";

/// First byte of the file.
const FORMAT: u8 = 1;

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct Record {
    /// The last run that was registered. The record is void once another one is.
    pub run: u64,
    /// The address that the masters know of that run.
    pub address: String,
    /// The cluster's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The machine's wall clock at that moment.
    pub wall_ms: u64,
    /// The wrapped keys of encrypted tables: a `KeyList` as protobuf.
    pub keys: Vec<u8>,
    /// The copies on disk.
    pub copies: BTreeMap<TabletId, CopyRecord>,
    /// The finalized version. It ends the file, and is missing in those from before the fourth.
    #[borsh(skip)]
    pub version: Option<ClusterVersion>,
}

/// How far a wall clock tells the cluster's time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Time {
    /// It is about this time, in milliseconds since 1970.
    Trusted(u64),
    /// It is this time, or the clock has jumped ahead. Reads are safe, because a later time only refuses more.
    AtMost(u64),
    /// The clock was set back.
    Unknown,
}

impl Record {
    /// The cluster's time when the wall clock shows `wall_ms`.
    pub(super) fn time_at(&self, wall_ms: u64) -> Time {
        if wall_ms.saturating_add(CLOCK_OFFSET_MS_MAX) < self.wall_ms {
            return Time::Unknown;
        }
        let passed_ms = wall_ms.saturating_sub(self.wall_ms);
        let time_ms = self.time_ms.saturating_add(passed_ms);
        if passed_ms <= CLOCK_TRUSTED_MS { Time::Trusted(time_ms) } else { Time::AtMost(time_ms) }
    }

    /// Lets no copy lead.
    pub(super) fn forget_sole(&mut self) {
        self.copies.values_mut().for_each(|copy| copy.sole = None);
    }

    /// Reads the file, if there is one. If it is a copy of the file that was written, it names no sole copy.
    pub(super) fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        let mut file = match File::open(data_dir.join(FILE)) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let mut content = durable_file::content(FORMAT, &bytes).ok_or(ErrorKind::InvalidData)?;
        let (written_as, mut record) = <(FileId, Self)>::deserialize(&mut content)?;
        record.version = (!content.is_empty()).then(|| borsh::from_slice(content)).transpose()?;
        if written_as != file_id(&file)? {
            record.forget_sole();
        }
        Ok(Some(record))
    }

    /// Replaces the file; durable on return.
    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        durable_file::replace_private_with(&data_dir.join(FILE), |file| {
            let mut content = borsh::to_vec(&(file_id(file)?, self))?;
            self.version.map_or(Ok(()), |version| version.serialize(&mut content))?;
            file.write_all(&durable_file::frame(FORMAT, &content))
        })
    }

    /// Removes the file; durable on return. That works on a full disk, too.
    pub(super) fn remove(data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(FILE)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => File::open(data_dir)?.sync_all(),
        }
    }
}

/// The inode of a file, and its birth time in milliseconds; 0 where the file system keeps none.
type FileId = (u64, u64);

fn file_id(file: &File) -> io::Result<FileId> {
    let metadata = file.metadata()?;
    let born = metadata.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    Ok((metadata.ino(), born.map_or(0, whole_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::{Epoch, ReplicaId};
    use proptest::prelude::*;

    fn sole() -> Record {
        let copy = CopyRecord { sole: Some(Epoch(3)), ..CopyRecord::blank(ReplicaId(9)) };
        Record {
            run: 7,
            time_ms: 5_000,
            wall_ms: 9_000,
            copies: [(TabletId(5), copy)].into(),
            ..Record::default()
        }
    }

    #[test]
    fn a_copy_of_the_file_names_no_sole_copy() {
        let (dir, clone) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        sole().write(dir.path()).unwrap();
        assert_eq!(Record::read(dir.path()).unwrap(), Some(sole()));
        fs::copy(dir.path().join(FILE), clone.path().join(FILE)).unwrap();
        let copied = Record::read(clone.path()).unwrap().unwrap();
        assert_eq!((copied.run, copied.copies[&TabletId(5)].sole), (7, None));
        Record::remove(dir.path()).unwrap();
        assert_eq!(Record::read(dir.path()).unwrap(), None);
    }

    #[test]
    fn the_wall_clock_counts_for_a_short_downtime() {
        assert_eq!(sole().time_at(9_700), Time::Trusted(5_700));
        assert_eq!(sole().time_at(8_900), Time::Trusted(5_000));
        assert_eq!(sole().time_at(8_000), Time::Unknown);
        assert_eq!(sole().time_at(9_001 + CLOCK_TRUSTED_MS), Time::AtMost(5_001 + CLOCK_TRUSTED_MS));
    }

    proptest! {
        #[test]
        fn garbage_is_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200), is_framed: bool) {
            let dir = tempfile::tempdir().unwrap();
            let bytes = if is_framed { durable_file::frame(FORMAT, &bytes) } else { bytes };
            fs::write(dir.path().join(FILE), bytes).unwrap();
            prop_assert!(Record::read(dir.path()).is_err());
        }
    }
}
