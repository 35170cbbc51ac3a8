//! Ebla with one copy, and MinIO with one drive. Each begins with an empty bucket. Its files go when it is dropped.

use super::Args;
use super::s3::Endpoint;
use crate::brokers::{find, free_port};
use crate::dev::{Dev, cpu_time, scratch};
use crate::suites::peers::processes::Processes;
use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::any::Any;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

pub const NAMES: [&str; 2] = ["Ebla", "MinIO"];

/// With these, MinIO opens no further port and calls nobody.
const MINIO_OFFLINE: [(&str, &str); 3] =
    [("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off"), ("MINIO_CALLHOME_ENABLE", "off")];

/// A server is idle if it works for less than a tenth of this time.
const IDLE_TIME: Duration = Duration::from_millis(300);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(10);

pub struct Server {
    pub s3: Endpoint,
    pub process: u32,
    /// Ends the process, and then deletes its files.
    _owner: Box<dyn Any>,
}

impl Server {
    /// Ebla, and then MinIO if it is installed.
    pub async fn start_all(args: &Args) -> Result<Vec<Self>> {
        let mut servers = vec![Self::start_ebla(args).await?.0];
        if let Some(program) = find(&args.minio) {
            servers.push(Self::start_minio(&program.canonicalize()?, &args.dir).await?);
        }
        servers.iter().try_for_each(Self::settle)?;
        Ok(servers)
    }

    /// Also gives the address of its master.
    pub async fn start_ebla(args: &Args) -> Result<(Self, String)> {
        let place = scratch(&args.dir)?;
        let s3 = Endpoint { address: free_port()?.0, access_key: "ebla", secret_key: "ebla" };
        let flags = ["--servers", "1", "--memory", &args.memory, "--s3", &s3.address];
        let dev = Dev::start_with(&args.ebla, &place.path().join("cluster"), &flags).await?;
        s3.connect()?.create_bucket()?;
        let master = dev.address.clone();
        Ok((Self { s3, process: dev.id(), _owner: Box::new((dev, place)) }, master))
    }

    async fn start_minio(program: &Path, dir: &Path) -> Result<Self> {
        let s3 = Endpoint { address: free_port()?.0, access_key: "minio", secret_key: "made-up-secret" };
        let mut processes = Processes::new(program, dir)?;
        let flags = ["server", "--quiet", "--address", &s3.address, "--certs-dir", "certs", "data"];
        let own = [("HOME", "."), ("MINIO_ROOT_USER", s3.access_key), ("MINIO_ROOT_PASSWORD", s3.secret_key)];
        let process = processes.start_with(&flags, &[own, MINIO_OFFLINE].concat())?;
        processes.wait_until(async || s3.connect()?.create_bucket()).await?;
        Ok(Self { s3, process, _owner: Box::new(processes) })
    }

    /// Waits for its background work, which would slow the next turn. [`Dev::settle`] would take longer than a turn.
    pub fn settle(&self) -> Result<()> {
        let began = Instant::now();
        loop {
            let before = cpu_time(self.process)?;
            std::thread::sleep(IDLE_TIME);
            if cpu_time(self.process)? - before < IDLE_TIME / 10 || began.elapsed() > SETTLE_TIME_MAX {
                return Ok(());
            }
        }
    }

    /// Stops it gracefully, so that it flushes. Gives all bytes that it has written to disk.
    pub fn stop(self) -> Result<u64> {
        let pid = Pid::from_raw(self.process.try_into()?).context("the server has no process id")?;
        kill_process(pid, Signal::TERM)?;
        let status = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
        ensure!(
            status.and_then(|status| status.exit_status()) == Some(0),
            "the server has not stopped cleanly"
        );
        // Only root may read the counters of an ended process. Reaping it adds them to ours.
        let before = written_bytes(std::process::id())?;
        drop(self);
        Ok(written_bytes(std::process::id())? - before)
    }
}

pub fn minio_version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").envs(MINIO_OFFLINE).output().context("run MinIO")?;
    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
}

pub fn written_bytes(process: u32) -> Result<u64> {
    counter(process, "io", "write_bytes:")
}

/// The most memory that a running process has had.
pub fn peak_mib(process: u32) -> Result<f64> {
    Ok(counter(process, "status", "VmHWM:")? as f64 / 1024.0)
}

fn counter(process: u32, file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/{process}/{file}");
    let text = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let number = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(number.with_context(|| format!("{path} lacks {name}"))?.parse()?)
}
