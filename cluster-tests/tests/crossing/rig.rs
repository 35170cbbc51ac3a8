//! The processes of a test: a master, three tablet servers and a worker. All of them require tokens.
//!
//! An upgrade has three masters and two workers.

use crate::gateways::Ports;
use crate::relay::Relay;
use crate::shell::{Shell, ebla, eventually, items, patiently};
use crate::table::Table;
use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cluster::{Cluster, Node, free_addresses};
use ebla_cluster_tests::preload;
use ebla_cluster_tests::small_disk::SmallDisk;
use ebla_tiers::DEADLINE;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

pub const ADMIN_SECRET: &str = "a-made-up-secret-for-the-crossing-tests";

pub struct Rig {
    /// Has all rights.
    pub shell: Shell,
    /// Where devices sync.
    url: String,
    /// Stands before every server and the HTTP port, in the event `retry`.
    pub relay: Option<Relay>,
    pub worker: Node,
    second_worker: Option<Node>,
    /// The ports of the gateways, in the event `upgrade`.
    pub ports: Option<Ports>,
    /// The disk of the first server, in the event `full_disk`.
    pub small_disk: Option<SmallDisk>,
    pub cluster: Cluster,
}

impl Rig {
    pub const SERVERS: usize = 3;

    /// Starts a cluster with the equipment that these events need.
    pub fn start(events: &[&str]) -> Result<Self> {
        let is_upgrade = events.contains(&"upgrade");
        let mut rig = Self::plan(if is_upgrade { 3 } else { 1 })?;
        if is_upgrade {
            rig.install_previous_release()?;
        }
        if events.contains(&"retry") {
            rig.install_relay()?;
        }
        if events.contains(&"clocks") {
            rig.install_clocks()?;
        }
        if events.contains(&"full_disk") {
            rig.small_disk = SmallDisk::mount(rig.server(0).data_dir.clone(), "256m")?;
        }
        rig.nodes().try_for_each(|node| node.start().map(drop))?;
        rig.settle()?;
        Ok(rig)
    }

    fn plan(masters: usize) -> Result<Self> {
        let (place, addresses) = (tempfile::tempdir()?, free_addresses(masters));
        let secret = place.path().join("admin.token");
        fs::write(&secret, ADMIN_SECRET)?;
        let peers: Vec<_> =
            addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}")).collect();
        let new_master = |(address, id): (&String, usize)| {
            let mut master = secured(Node::master(place.path(), id, address, &peers.join(",")));
            master.add_flags(&["--admin-token-file", &secret.to_string_lossy(), "--balance-interval", "off"]);
            master
        };
        let masters = addresses.iter().zip(1..).map(new_master).collect();
        let http = free_address();
        let worker =
            secured(Node::worker(place.path(), &free_address(), &addresses.join(","))).with_pages(&http);
        let mut cluster = Cluster { masters, servers: Vec::new(), place };
        cluster.servers =
            (1..=Self::SERVERS).map(|id| new_server(&cluster, &format!("server-{id}"))).collect();
        let shell = Shell { cli: cluster.cli(), timeout: DEADLINE / 2 };
        let url = format!("http://{http}");
        Ok(Self {
            shell,
            url,
            relay: None,
            worker,
            second_worker: None,
            ports: None,
            small_disk: None,
            cluster,
        })
    }

    fn install_previous_release(&mut self) -> Result<()> {
        let (program, ports) = (previous_release()?, Ports::reserve());
        let (place, masters) = (self.cluster.place.path().join("second"), self.cluster.master_endpoints());
        fs::create_dir(&place)?;
        self.second_worker = Some(secured(Node::worker(&place, &free_address(), &masters)));
        self.server(0).add_flags(&["--s3", &ports.s3]);
        self.worker.add_flags(&["--postgres", &ports.postgres]);
        self.ports = Some(ports);
        self.nodes().for_each(|node| node.program = Some(program.clone()));
        self.shell.cli = self.cluster.cli().with_program(&program);
        Ok(())
    }

    fn install_relay(&mut self) -> Result<()> {
        let relay = self.relay.insert(Relay::default());
        self.cluster.servers.iter_mut().try_for_each(|server| put_behind(relay, server))?;
        self.url = format!("http://{}", relay.forward(self.url.trim_start_matches("http://"))?);
        Ok(())
    }

    fn install_clocks(&mut self) -> Result<()> {
        let library = preload::build("shift_clock", self.cluster.place.path())?;
        for node in self.nodes() {
            shift_clock(node, 0)?;
            let file = clock_file(node).to_string_lossy().into_owned();
            node.environment.extend([library.clone(), ("CLOCK_SHIFT_FILE", file)]);
        }
        Ok(())
    }

    fn nodes(&mut self) -> impl Iterator<Item = &mut Node> {
        self.cluster.nodes().chain([&mut self.worker]).chain(&mut self.second_worker)
    }

    pub fn workers(&mut self) -> impl Iterator<Item = &mut Node> {
        [&mut self.worker].into_iter().chain(&mut self.second_worker)
    }

    pub fn master(&mut self) -> &mut Node {
        &mut self.cluster.masters[0]
    }

    pub fn server(&mut self, at: usize) -> &mut Node {
        &mut self.cluster.servers[at]
    }

    pub fn server_id(&self, at: usize) -> Result<u64> {
        eventually(|| self.cluster.id_of(at))
    }

    /// Starts a further server, and returns its id.
    pub fn add_server(&mut self, name: &str) -> Result<u64> {
        let mut server = new_server(&self.cluster, name);
        if let Some(relay) = &self.relay {
            put_behind(relay, &mut server)?;
        }
        server.start()?;
        self.cluster.servers.push(server);
        self.server_id(self.cluster.servers.len() - 1)
    }

    /// A client of a table, with all rights.
    pub fn table(&self, name: &str) -> Table {
        let (shell, url, dir) = (self.shell.clone(), self.url.clone(), self.path(name));
        Table { name: name.to_owned(), version: 0, copies: Self::SERVERS, shell, url, dir }
    }

    /// A place for a file or directory that ends with the test.
    pub fn path(&self, name: &str) -> String {
        self.cluster.place.path().join(name).to_string_lossy().into_owned()
    }

    /// Waits until every server is ready, every tablet has its copies, and no job runs.
    pub fn settle(&self) -> Result<()> {
        const UNSETTLED: [&str; 4] =
            ["server-silent", "tablets-not-serving", "copies-missing", "files-damaged"];
        eventually(|| {
            ensure!(self.cluster.all_ready(), "a server is not ready");
            let status = ebla!(self, "status")?;
            let is_unsettled =
                items(&status["warning_ids"]).any(|id| UNSETTLED.iter().any(|other| id == other));
            ensure!(!is_unsettled, "{}", status["warnings"]);
            let jobs = ebla!(self, "job list --running")?;
            ensure!(items(&jobs).count() == 0, "jobs are running: {jobs}");
            Ok(())
        })
        .context("the cluster does not settle")
    }

    /// Lets one server lead every tablet, also those of hidden tables. Reads then show its copies.
    pub fn let_lead(&self, leader: usize) -> Result<()> {
        self.settle()?;
        let others = (0..self.cluster.servers.len()).filter(|&at| at != leader);
        let others = others.map(|at| self.server_id(at)).collect::<Result<Vec<_>>>()?;
        for verb in ["drain", "activate"] {
            others.iter().try_for_each(|id| eventually(|| ebla!(self, "server {verb} {id}")).map(drop))?;
        }
        Ok(())
    }

    /// Drops all tables.
    pub fn clear(&self) -> Result<()> {
        let tables = patiently(|| ebla!(self, "table list"))?;
        let mut names = items(&tables).filter_map(|table| table["name"].as_str());
        names.try_for_each(|name| ebla!(self, "table drop {name} --purge --force --yes").map(drop))
    }

    pub fn keep_logs(&mut self, title: &str) -> Result<PathBuf> {
        let dir = self.cluster.keep_logs(title)?;
        for (worker, id) in self.workers().zip(1..) {
            fs::write(dir.join(format!("worker-{id}.log")), worker.process().log_text())?;
        }
        Ok(dir)
    }
}

pub fn previous_release() -> Result<PathBuf> {
    binary::former().context("EBLA_OLD names no program: run `make upgrade-test`")
}

/// Stops a process cleanly, however long its handovers take.
pub fn stop(node: &mut Node) -> Result<()> {
    node.process().stop()
}

/// Sets the offset of a process's wall clock, in the event `clocks`.
pub fn shift_clock(node: &Node, offset_ms: i64) -> Result<()> {
    // The process has mapped the file, so it must never get shorter.
    let mut file = File::options().write(true).create(true).truncate(false).open(clock_file(node))?;
    Ok(file.write_all(&offset_ms.to_ne_bytes())?)
}

fn clock_file(node: &Node) -> PathBuf {
    node.data_dir.with_extension("clock")
}

fn new_server(cluster: &Cluster, name: &str) -> Node {
    let server = Node::server(cluster.place.path(), name, &free_address(), &cluster.master_endpoints());
    secured(server).with_pages(&free_address())
}

fn put_behind(relay: &Relay, server: &mut Node) -> Result<()> {
    let address = relay.forward(&server.address)?;
    server.add_flags(&["--advertise", &address]);
    server.address = address;
    Ok(())
}

fn secured(mut node: Node) -> Node {
    node.environment.push(("EBLA_TOKEN", ADMIN_SECRET.to_owned()));
    node.add_flags(&["--auth", "required"]);
    node
}

pub fn free_address() -> String {
    free_addresses(1).remove(0)
}
