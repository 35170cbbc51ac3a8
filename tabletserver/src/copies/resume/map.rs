//! The file `MAP`: the map of the cluster as the last run knew it. It may be out of date, as any cached map may.

use crate::host::durable_file;
use crate::request::Node;
use crate::tablet::routes::{RouteCache, Routes};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use prost::Message as _;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use tracing::warn;

const FILE: &str = "MAP";

/// First byte of the file.
const FORMAT: u8 = 1;

/// The stored map; none if there is none that can be read.
pub fn read(data_dir: &Path) -> Option<v1::RouteMap> {
    let bytes = match fs::read(data_dir.join(FILE)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => {
            warn!(%error, "cannot read the map of the last run: copies serve when a master is reached");
            return None;
        }
    };
    let map = durable_file::content(FORMAT, &bytes).and_then(|bytes| v1::RouteMap::decode(bytes).ok());
    if map.is_none() {
        warn!("the map of the last run is damaged: copies serve when a master is reached");
    }
    map
}

/// Routes by a stored map, unless a master or another server has sent one.
pub fn install(routes: &RouteCache, map: v1::RouteMap) {
    // Version 0: every other map is newer.
    let map = v1::RouteMap { version: 0, ..map };
    let _ = routes.take(v1::WatchRoutesResponse { full: true, routes: Some(map), ..Default::default() });
}

/// The version and the checksum of the map in the file. Its lock is held while the file is written.
#[derive(Default)]
struct Stored(Mutex<(u64, u64)>);

/// Writes the present map, unless the file has it. Returns the number of tablets that were encoded.
pub(super) fn store(node: &Node) -> io::Result<usize> {
    let stored = node.extensions.get::<Stored>();
    let mut stored = stored.0.lock().unwrap_or_else(PoisonError::into_inner);
    let routes = node.routes.now();
    if routes.version == 0 || routes.version == stored.0 {
        return Ok(0);
    }
    let (sum, tablets) = write(node.disk.path(), &routes, stored.1)?;
    *stored = (routes.version, sum);
    Ok(tablets)
}

/// Returns when no start without masters can have an older map than the present one. A sole copy would otherwise forget
/// a mark or a lease that it has confirmed (n9).
///
/// # Errors
/// `UNAVAILABLE` when the file can be neither replaced nor removed.
pub async fn outdate_stored(node: Arc<Node>) -> Result<(), ApiError> {
    let replace = move || {
        store(&node).map(drop).or_else(|_| match fs::remove_file(node.disk.path().join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(node.disk.path())?.sync_all()),
        })
    };
    let replaced =
        tokio::task::spawn_blocking(replace).await.unwrap_or_else(|error| Err(io::Error::other(error)));
    replaced.map_err(|error| {
        ApiError::new(Reason::Unavailable, format!("cannot update the file MAP ({error}): check the disk"))
    })
}

/// Writes the map unless its checksum is `stored`. Returns the checksum and the number of tablets.
fn write(data_dir: &Path, routes: &Routes, stored: u64) -> io::Result<(u64, usize)> {
    let map = v1::RouteMap {
        version: 0,
        safe_ts: 0,
        defined_ts: 0,
        backup_holds: Vec::new(),
        ..routes.to_wire(|_| true)
    };
    let bytes = map.encode_to_vec();
    let sum = xxhash_rust::xxh3::xxh3_64(&bytes);
    if sum != stored {
        durable_file::replace(&data_dir.join(FILE), &durable_file::frame(FORMAT, &bytes))?;
    }
    Ok((sum, map.tablets.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_map_is_none() {
        let (dir, routes) = (tempfile::tempdir().unwrap(), RouteCache::default());
        assert_eq!(read(dir.path()), None);
        let map = v1::RouteMap { cluster_id: "c".to_owned(), ..v1::RouteMap::default() };
        install(&routes, map.clone());
        write(dir.path(), &routes.now(), 0).unwrap();
        assert_eq!(read(dir.path()), Some(map));
        let bytes = fs::read(dir.path().join(FILE)).unwrap();
        fs::write(dir.path().join(FILE), &bytes[..bytes.len() - 1]).unwrap();
        assert_eq!(read(dir.path()), None);
    }
}
