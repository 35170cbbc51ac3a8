//! How this process was started, and what it uses of its machine. Secrets are left out.

use ebla_proto::clock::wall_ms;
use ebla_proto::convert::time_text;
use nix::sys::statvfs::statvfs;
use serde_json::{Value as Json, json};
use std::ffi::OsString;
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::num::NonZero;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Stands in the place of what may be a secret.
const HIDDEN: &str = "(hidden)";

/// The flag with the directory of the data.
const DATA_DIR: &str = "--data-dir";

/// Flags whose value may be a secret.
const SECRET_FLAGS: [&str; 1] = ["--key-command"];

/// Variables that are no secrets, beside those of the allocator.
const PLAIN_VARIABLES: [&str; 11] = [
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AWS_REGION",
    "EBLA_BACKUP_KEY_FILE",
    "EBLA_ENDPOINTS",
    "EBLA_LOG",
    "EBLA_MEMORY",
    "EBLA_TLS",
    "EBLA_TLS_CA",
    "EBLA_TLS_CERT",
    "EBLA_TLS_KEY",
];

static START: OnceLock<Start> = OnceLock::new();

/// The beginning of this process.
struct Start {
    version: &'static str,
    at_ms: u64,
    /// Tells this process from every other one.
    number: u64,
}

/// Whether the process is a server of Ebla, and not a program that embeds one.
static IS_OURS: AtomicBool = AtomicBool::new(false);

/// Notes the version and the time. Call it when the process begins. Without it the process belongs to a program
/// that embeds Ebla: its arguments stay hidden, and nobody may take a profile, which needs a signal handler.
pub fn begin(version: &'static str) {
    IS_OURS.store(true, Ordering::Relaxed);
    // A second beginning changes nothing.
    let _ = START.set(Start::now(version));
}

pub(crate) fn is_ours() -> bool {
    IS_OURS.load(Ordering::Relaxed)
}

impl Start {
    fn now(version: &'static str) -> Self {
        // The keys of each hasher are random.
        Self { version, at_ms: wall_ms(), number: RandomState::new().hash_one(version) }
    }

    fn of_this_process() -> &'static Self {
        START.get_or_init(|| Self::now(env!("CARGO_PKG_VERSION")))
    }
}

/// A random number that tells this process from every other one.
pub(crate) fn number() -> u64 {
    Start::of_this_process().number
}

/// What an operator would ask of the machine. A number that the system does not tell is null.
#[must_use]
pub fn facts() -> Json {
    let start = Start::of_this_process();
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let bytes = |name| number_behind(&status, name).map(|kib| kib * 1024);
    let line_of = |path| fs::read_to_string(path).ok().map(|text| text.trim().to_owned());
    let disk = statvfs(data_dir(std::env::args_os()).as_path()).ok();
    let arguments = std::env::args_os().take(if is_ours() { usize::MAX } else { 1 });
    json!({
        "version": start.version,
        "process": std::process::id(),
        "started": time_text(start.at_ms),
        "now": time_text(wall_ms()),
        "arguments": without_secrets(arguments.map(|text| text.to_string_lossy().into_owned())),
        "variables": variables(std::env::vars_os().map(|(name, value)| {
            (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
        })),
        "processors": std::thread::available_parallelism().map_or(0, NonZero::get),
        "load": line_of("/proc/loadavg"),
        "kernel": line_of("/proc/sys/kernel/osrelease"),
        "threads": number_behind(&status, "Threads:"),
        "memory_bytes": bytes("VmRSS:"),
        "memory_peak_bytes": bytes("VmHWM:"),
        "swapped_bytes": bytes("VmSwap:"),
        "open_files": fs::read_dir("/proc/self/fd").ok().map(Iterator::count),
        "open_files_max": number_behind(&limits, "Max open files"),
        "disk_bytes": disk.map(|disk| disk.blocks().saturating_mul(disk.fragment_size())),
        "disk_bytes_free": disk.map(|disk| disk.blocks_available().saturating_mul(disk.fragment_size())),
    })
}

/// The resident memory of this process that no file backs, if the system tells it.
#[must_use]
pub fn anonymous_kib() -> Option<u64> {
    number_behind(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon:")
}

/// The directory with the data of a server, as its flag says.
fn data_dir(arguments: impl Iterator<Item = OsString>) -> PathBuf {
    let mut arguments = arguments.skip_while(|argument| !argument.to_string_lossy().starts_with(DATA_DIR));
    let flag = arguments.next().unwrap_or_default();
    match flag.to_string_lossy().split_once('=') {
        Some((_, dir)) => dir.into(),
        None => arguments.next().map_or_else(|| ".".into(), PathBuf::from),
    }
}

/// The first number in the line that begins with a name.
fn number_behind(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

fn without_secrets(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut hides_next = false;
    let shown = arguments.map(|argument| {
        if std::mem::take(&mut hides_next) {
            return HIDDEN.to_owned();
        }
        match argument.split_once('=') {
            Some((flag, _)) if SECRET_FLAGS.contains(&flag) => format!("{flag}={HIDDEN}"),
            Some(_) => argument,
            None => {
                hides_next = SECRET_FLAGS.contains(&argument.as_str());
                argument
            }
        }
    });
    shown.collect()
}

/// Variables that change what this program does. The answer leaves out all others, even their names.
fn variables(all: impl Iterator<Item = (String, String)>) -> Json {
    let counts = |name: &str| ["AWS_", "EBLA_", "MALLOC_"].iter().any(|prefix| name.starts_with(prefix));
    let is_plain = |name: &str| name.starts_with("MALLOC_") || PLAIN_VARIABLES.contains(&name);
    let told = all.filter(|(name, _)| counts(name)).map(|(name, value)| {
        let value = if is_plain(&name) { value } else { HIDDEN.to_owned() };
        (name, Json::from(value))
    });
    Json::Object(told.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_variables_with_secrets_are_hidden() {
        let shown = |line: &str| without_secrets(line.split(' ').map(str::to_owned)).join(" ");
        assert_eq!(
            shown("ebla master --key-command vault --id 1"),
            "ebla master --key-command (hidden) --id 1"
        );
        assert_eq!(shown("ebla dev --key-command=vault --x=y"), "ebla dev --key-command=(hidden) --x=y");
        let set = [("EBLA_TOKEN", "s3cret"), ("EBLA_LOG", "info"), ("PATH", "/bin"), ("AWS_X", "s3cret")];
        let told = variables(set.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(told, json!({ "EBLA_TOKEN": HIDDEN, "EBLA_LOG": "info", "AWS_X": HIDDEN }));
    }

    #[test]
    fn a_flag_names_the_directory_with_the_data() {
        let dir = |line: &str| data_dir(line.split(' ').map(OsString::from));
        assert_eq!(dir("ebla master --id 1 --data-dir /srv/m1 --x"), PathBuf::from("/srv/m1"));
        assert_eq!(dir("ebla dev --data-dir=/srv/all"), PathBuf::from("/srv/all"));
        assert_eq!(dir("ebla dev"), PathBuf::from("."));
    }

    #[test]
    fn the_system_tells_of_this_process() {
        let facts = facts();
        for number in ["threads", "memory_bytes", "open_files", "open_files_max", "processors", "disk_bytes"]
        {
            assert!(facts[number].as_u64() > Some(0), "{number}: {facts}");
        }
        assert_eq!(number(), number());
    }
}
