//! Three masters and three tablet servers, a process on a host each, with wall clocks that can be shifted.

use crate::network::{Host, Network};
use anyhow::{Context as _, Result, ensure};
use ebla_client::v1;
use ebla_client::{Admin, Client};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long a cluster may take to form.
const FORMS_WITHIN: Duration = Duration::from_secs(60);

const MASTER_PORT: u16 = 7401;
const SERVER_PORT: u16 = 7410;

/// The processes of a cluster; they end with it.
pub struct Cluster {
    pub network: Network,
    binary: PathBuf,
    dir: PathBuf,
    clock: PathBuf,
    processes: Mutex<Processes>,
}

#[derive(Default)]
struct Processes {
    /// Without those that have ended: the system may give their ids to other processes.
    running: BTreeMap<Host, Child>,
    /// Processes that ended although no fault killed them, and how they ended.
    died: Vec<String>,
}

impl Cluster {
    /// Starts all processes and waits until the masters know all servers.
    ///
    /// # Errors
    /// When a process cannot be started, or no cluster forms.
    pub async fn start(network: Network, binary: &Path, dir: &Path) -> Result<(Self, Admin)> {
        let clock = dir.join("clockshim.so");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clockshim.c");
        let built =
            Command::new("cc").args(["-shared", "-fPIC", "-O2", "-o"]).args([&clock, &source]).status()?;
        ensure!(built.success(), "cannot build {}", source.display());
        let (binary, dir) = (binary.to_owned(), dir.to_owned());
        let cluster = Self { network, binary, dir, clock, processes: Mutex::default() };
        for host in Host::all() {
            cluster.shift_clock(host, 0)?;
            cluster.launch(host)?;
        }
        let begun = Instant::now();
        loop {
            ensure!(
                begun.elapsed() < FORMS_WITHIN,
                "no cluster forms: see the logs in {}",
                cluster.dir.display()
            );
            sleep(Duration::from_millis(300)).await;
            let connecting =
                Client::builder().endpoints(cluster.masters()).timeout(Duration::from_secs(2)).connect();
            let Ok(client) = connecting.await else { continue };
            let admin = client.with_timeout(Duration::from_secs(6)).admin();
            if admin.list_servers().await.is_ok_and(|servers| servers.len() == Host::SERVERS.len()) {
                return Ok((cluster, admin));
            }
        }
    }

    /// Makes a table with the default settings that is cut into tablets.
    ///
    /// # Errors
    /// What the masters report.
    pub async fn create_table(&self, admin: &Admin, name: &str, split_at: &[&'static str]) -> Result<()> {
        let split_keys = split_at.iter().map(|&key| key.into()).collect();
        let request = v1::CreateTableRequest { name: name.to_owned(), split_keys, ..Default::default() };
        admin.create_table(request).await?;
        Ok(())
    }

    pub fn masters(&self) -> Vec<String> {
        Host::MASTERS.iter().map(|host| format!("{}:{MASTER_PORT}", self.network.address(*host))).collect()
    }

    pub fn servers(&self) -> Vec<String> {
        Host::SERVERS.iter().map(|host| format!("{}:{SERVER_PORT}", self.network.address(*host))).collect()
    }

    /// Starts the process of a host, unless it runs.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn launch(&self, host: Host) -> Result<()> {
        let mut processes = self.processes()?;
        if processes.running.contains_key(&host) {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(self.log(host))?;
        let mut command = self.network.command_at(host);
        command.arg(&self.binary);
        match host {
            Host::Master(id) => {
                let peers = (1..).zip(self.masters()).map(|(id, address): (u8, _)| format!("{id}={address}"));
                let peers = peers.collect::<Vec<_>>().join(",");
                command.args(["master", "--id", &id.to_string(), "--peers", &peers]);
            }
            Host::Server(number) => {
                command.env("EBLA_SEQUENCERS", if number % 2 == 0 { "1" } else { "3" });
                let listen = format!("{}:{SERVER_PORT}", self.network.address(host));
                command.args(["tabletserver", "--masters", &self.masters().join(","), "--listen", &listen]);
            }
        }
        command.args(["--auth", "off", "--data-dir"]).arg(self.dir.join(host.name()));
        command.env("LD_PRELOAD", &self.clock).env("CLOCK_SHIFT_FILE", self.shift_file(host));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        processes.running.insert(host, command.spawn().context("cannot start a process")?);
        Ok(())
    }

    /// Ends the processes of hosts as a power cut would, all at once.
    ///
    /// # Errors
    /// When a process cannot be killed.
    pub fn kill(&self, hosts: &[Host]) -> Result<()> {
        let mut processes = self.processes()?;
        let mut killed: Vec<&mut Child> = processes
            .running
            .iter_mut()
            .filter(|(host, _)| hosts.contains(host))
            .map(|(_, process)| process)
            .collect();
        killed.iter_mut().try_for_each(|process| process.kill())?;
        killed.iter_mut().try_for_each(|process| process.wait().map(drop))?;
        processes.running.retain(|host, _| !hosts.contains(host));
        Ok(())
    }

    /// Freezes the process of a host, or lets it continue, unless another fault has ended it.
    ///
    /// # Errors
    /// When the system refuses the signal.
    pub fn freeze(&self, host: Host, is_frozen: bool) -> Result<()> {
        let processes = self.processes()?;
        let Some(process) = processes.running.get(&host) else { return Ok(()) };
        let id = i32::try_from(process.id()).ok().and_then(Pid::from_raw).context("a process has an id")?;
        let signal = if is_frozen { Signal::STOP } else { Signal::CONT };
        kill_process(id, signal).with_context(|| format!("cannot freeze {} or let it continue", host.name()))
    }

    /// Sets how far the wall clock of a host is from the machine's.
    ///
    /// # Errors
    /// When the file that says so cannot be written.
    pub fn shift_clock(&self, host: Host, ms: i64) -> Result<()> {
        // In place: the running process has the file mapped.
        let file = File::options().create(true).truncate(false).write(true).open(self.shift_file(host))?;
        std::os::unix::fs::FileExt::write_all_at(&file, &ms.to_ne_bytes(), 0)?;
        Ok(())
    }

    /// Processes that ended although no fault killed them, and logs that have a panic.
    ///
    /// # Errors
    /// When a log cannot be read.
    pub fn casualties(&self) -> Result<Vec<String>> {
        let mut found = self.processes()?.died.clone();
        for host in Host::all() {
            let log = fs::read(self.log(host))?;
            let log = String::from_utf8_lossy(&log);
            found.extend(
                log.lines()
                    .find(|line| line.contains("panicked"))
                    .map(|line| format!("{}: {line}", host.name())),
            );
        }
        Ok(found)
    }

    /// The processes as they are now: moves those that ended since the last look to the dead ones.
    fn processes(&self) -> Result<MutexGuard<'_, Processes>> {
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        for host in Host::all() {
            let Some(process) = processes.running.get_mut(&host) else { continue };
            if let Some(status) = process.try_wait()? {
                processes.running.remove(&host);
                processes.died.push(format!("{} ended with {status}", host.name()));
            }
        }
        Ok(processes)
    }

    fn log(&self, host: Host) -> PathBuf {
        self.dir.join(format!("{}.log", host.name()))
    }

    fn shift_file(&self, host: Host) -> PathBuf {
        self.dir.join(format!("{}.shift", host.name()))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A frozen process can be killed, too; one that has ended cannot, and need not.
        let _ = self.kill(&Host::all().collect::<Vec<_>>());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Host = Host::SERVERS[0];

    /// A cluster with one process, which need not be a server.
    fn cluster_of(process: Child, dir: &Path) -> Result<Cluster> {
        let processes = Processes { running: BTreeMap::from([(HOST, process)]), died: Vec::new() };
        let cluster = Cluster {
            network: Network::new(0),
            binary: PathBuf::new(),
            dir: dir.to_owned(),
            clock: PathBuf::new(),
            processes: Mutex::new(processes),
        };
        for host in Host::all() {
            File::create(cluster.log(host))?;
        }
        Ok(cluster)
    }

    #[test]
    fn a_frozen_process_may_be_killed_before_it_is_to_continue() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let cluster = cluster_of(Command::new("sleep").arg("60").spawn()?, dir.path())?;
        cluster.freeze(HOST, true)?;
        cluster.kill(&Host::SERVERS)?;
        cluster.freeze(HOST, false)?;
        assert!(cluster.casualties()?.is_empty(), "a fault ended it");
        Ok(())
    }

    #[test]
    fn a_process_that_ended_by_itself_is_reported_after_a_fault_hit_it() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let mut process = Command::new("false").spawn()?;
        process.wait()?;
        let cluster = cluster_of(process, dir.path())?;
        cluster.kill(&[HOST])?;
        assert_eq!(cluster.casualties()?, ["s1 ended with exit status: 1"]);
        Ok(())
    }
}
