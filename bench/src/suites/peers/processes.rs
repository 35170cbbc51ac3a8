//! The server processes of one database. They end, and their files go, when this is dropped.

use crate::brokers::Server;
use crate::dev::{cpu_time, scratch};
use anyhow::{Context as _, Result, bail};
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// How long servers may take to become ready.
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// How long one look at them may take meanwhile.
const LOOK_TIME_MAX: Duration = Duration::from_secs(5);

/// Processes of one program, each in a directory of its own.
pub struct Processes {
    program: PathBuf,
    /// Each with its log. They are dropped before their directory.
    servers: Vec<(Server, PathBuf)>,
    dir: TempDir,
}

impl Processes {
    /// None yet. `program` is an absolute path.
    pub fn new(program: &Path, dir: &Path) -> Result<Self> {
        Ok(Self { program: program.to_owned(), servers: Vec::new(), dir: scratch(dir)? })
    }

    /// Starts one more, whose working directory is new and empty.
    pub fn start(&mut self, args: &[&str]) -> Result<()> {
        self.start_with(args, &[]).map(drop)
    }

    /// The same with further environment variables. Gives the id of the process.
    pub fn start_with(&mut self, args: &[&str], variables: &[(&str, &str)]) -> Result<u32> {
        let dir = self.dir.path().join(self.servers.len().to_string());
        fs::create_dir(&dir)?;
        let log_path = dir.with_extension("log");
        let log = File::create(&log_path)?;
        let mut command = Command::new(&self.program);
        command.args(args).current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // etcd, Meilisearch and MinIO take these for flags, which could name other addresses.
        let is_flag = |name: &str| ["ETCD_", "MEILI_", "MINIO_"].iter().any(|start| name.starts_with(start));
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_flag(&name.to_string_lossy())) {
            command.env_remove(name);
        }
        command.envs(variables.iter().copied());
        // The server also ends if this thread, the main one, is killed.
        #[cfg(target_os = "linux")]
        // SAFETY: between fork and exec the closure makes one system call, and allocates and locks nothing.
        unsafe {
            use rustix::process::{Signal, set_parent_process_death_signal};
            command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
        }
        let process = command.spawn().with_context(|| format!("run {}", self.program.display()))?;
        let id = process.id();
        self.servers.push((Server(process), log_path));
        Ok(id)
    }

    /// Tries `look` until it succeeds.
    pub async fn wait_until<T>(&mut self, look: impl AsyncFn() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            self.check()?;
            match timeout(LOOK_TIME_MAX, look()).await.context("no answer").and_then(|seen| seen) {
                Ok(seen) => return Ok(seen),
                Err(error) if began.elapsed() > START_TIME_MAX => {
                    return Err(error.context("not ready in time"));
                }
                Err(_) => sleep(Duration::from_millis(50)).await,
            }
        }
    }

    /// Fails if one has ended, and quotes the end of its log.
    pub fn check(&mut self) -> Result<()> {
        for (Server(process), log) in &mut self.servers {
            if let Some(status) = process.try_wait()? {
                let log = fs::read_to_string(log).unwrap_or_default();
                let lines: Vec<_> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(10)..].join("\n");
                bail!("{} has ended ({status}):\n{end}", self.program.display());
            }
        }
        Ok(())
    }

    /// Reads all their files into the page cache. Some machines evict pages that are unused for a minute, which would
    /// favor the database that was loaded last.
    pub fn warm_files(&self) {
        for_each_file(self.dir.path(), |file| {
            io::copy(&mut BufReader::with_capacity(1 << 20, file), &mut io::sink()).map(drop)
        });
    }

    /// Evicts all their files from the page cache. Only clean pages can go, so it syncs them first.
    pub fn evict_files(&self) {
        for_each_file(self.dir.path(), |file| {
            file.sync_data()?;
            Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
        });
    }

    /// Time that all have worked.
    pub fn cpu_time(&self) -> Result<Duration> {
        self.servers.iter().map(|(Server(process), _)| cpu_time(process.id())).sum()
    }
}

/// Visits a file, or all files below a directory. Errors do not matter: a compaction may delete a file meanwhile.
fn for_each_file(path: &Path, visit: fn(File) -> io::Result<()>) {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().for_each(|entry| for_each_file(&entry.path(), visit)),
        Err(_) => {
            File::open(path).and_then(visit).ok();
        }
    }
}
