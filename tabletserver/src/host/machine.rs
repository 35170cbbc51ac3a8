//! The cores, memory and open files that are available to this process, within the limits of its cgroup.

use crate::limits::{CORES_PER_SEQUENCER, MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MIN, SEQUENCERS_DEFAULT_MAX};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs;
use std::num::NonZero;
use std::path::Path;

/// The cores that the process may use.
#[must_use]
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// The default number of sequencers. A second one only pays if the cores can saturate the first.
#[must_use]
pub fn sequencers() -> usize {
    (cores() / CORES_PER_SEQUENCER).saturating_sub(1).clamp(1, SEQUENCERS_DEFAULT_MAX)
}

/// The files that the process may have open.
#[must_use]
pub fn file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit of open files to the hard limit. The usual soft limit of 1,024 exists for programs that use
/// select(2).
pub fn raise_file_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If the system refuses, the store follows the lower limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// A memory budget of one `share`th of the memory that the process may use.
#[must_use]
pub fn memory_budget(share: u64) -> u64 {
    memory().map_or(MEMORY_BYTES_DEFAULT, |memory| (memory.bytes / share).max(MEMORY_BYTES_MIN))
}

/// The memory of the machine, within the limits of the process's cgroup and its ancestors.
#[derive(Clone, Copy)]
pub(crate) struct Memory {
    pub(crate) bytes: u64,
    /// What neither programs nor the page cache use.
    pub(crate) free_bytes: u64,
}

pub(crate) fn memory() -> Option<Memory> {
    memory_under(Path::new("/"))
}

fn memory_under(root: &Path) -> Option<Memory> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let meminfo = read(Path::new("proc/meminfo"));
    let field = |name: &str| {
        let kib = meminfo.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?;
        Some(kib.parse::<u64>().ok()?.saturating_mul(1024))
    };
    let mut least = Memory { bytes: field("MemTotal:")?, free_bytes: field("MemFree:").unwrap_or(0) };
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, limits, usage, group): (_, &[_], _, _) = match line.splitn(3, ':').collect::<Vec<_>>()[..]
        {
            [_, "", group] => ("sys/fs/cgroup", &["memory.max", "memory.high"], "memory.current", group),
            [_, "memory", group] => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"], "memory.usage_in_bytes", group)
            }
            _ => continue,
        };
        // A container sees its own group at the root, whatever its path is.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let number =
                |file: &str| read(&Path::new(mount).join(group).join(file)).trim().parse::<u64>().ok();
            if let Some(limit) = limits.iter().copied().filter_map(number).min() {
                least.bytes = least.bytes.min(limit);
                least.free_bytes = least.free_bytes.min(limit.saturating_sub(number(usage).unwrap_or(limit)));
            }
        }
    }
    Some(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory_with(cgroup: &str, limits: &[(&str, &str)]) -> Option<u64> {
        read_with(cgroup, limits).map(|memory| memory.bytes)
    }

    fn read_with(cgroup: &str, limits: &[(&str, &str)]) -> Option<Memory> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("proc/meminfo", "MemTotal:        1000 kB\nMemFree: 5 kB\n");
        write("proc/self/cgroup", cgroup);
        limits.iter().for_each(|(path, text)| write(&format!("sys/fs/cgroup/{path}"), text));
        memory_under(root.path())
    }

    #[test]
    fn a_full_cgroup_has_no_free_memory() {
        let free = |used| {
            read_with("0::/\n", &[("memory.max", "9000"), ("memory.current", used)]).unwrap().free_bytes
        };
        assert_eq!(["1000", "8000", "9001"].map(free), [5_120, 1_000, 0]);
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_the_cgroups_counts() {
        assert_eq!(memory_with("", &[]), Some(1_024_000));
        let unit = "0::/system.slice/ebla.service\n";
        let (own, parent) = ("system.slice/ebla.service/memory.max", "system.slice/memory.high");
        assert_eq!(memory_with(unit, &[(own, "max\n")]), Some(1_024_000));
        assert_eq!(memory_with(unit, &[(own, "9000\n"), (parent, "7000\n")]), Some(7_000));
        assert_eq!(memory_with("0::/\n", &[("memory.max", "5000\n")]), Some(5_000));
        let version_1 = "5:cpu:/docker/ab\n4:memory:/docker/ab\n";
        assert_eq!(memory_with(version_1, &[("memory/memory.limit_in_bytes", "3000\n")]), Some(3_000));
    }
}
