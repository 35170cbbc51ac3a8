//! Which roles `ebla dev` runs and where: decided once, kept in `dev.json`, so that masters
//! and servers find each other again after a restart.
//!
//! `--advertise` is not kept. It changes the hosts of a start, and shifts the advertised ports.

use crate::cli::{Dev, port_of};
use crate::exit::Failure;
use anyhow::{Context as _, bail};
use ebla_embedded::roles::{Addresses, Directory};
use ebla_proto::address::{FreePort, bind_advice, is_memory, is_wildcard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;

/// Masters and servers when neither flags nor the data directory say otherwise.
const MASTERS_DEFAULT: u64 = 1;
const SERVERS_DEFAULT: u64 = 3;

/// Where the first master of a new cluster listens.
const LISTEN_DEFAULT: &str = "127.0.0.1:7400";

/// The file of the plan, in the data directory.
pub const FILE: &str = "dev.json";

/// Addresses of all roles, in order of their number.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    pub masters: Vec<String>,
    pub servers: Vec<String>,
}

impl Plan {
    /// The plan of the data directory, brought in line with the flags, and every port free.
    /// Also returns the reservations of new ports. Hold them until the roles listen.
    pub fn load_or_make(args: &Dev) -> anyhow::Result<(Self, Vec<FreePort>)> {
        Directory(&args.data_dir)
            .create()
            .with_context(|| format!("cannot create the data directory {}", args.data_dir.display()))?;
        let path = args.data_dir.join(FILE);
        let kept = read(&path)?;
        let mut plan = kept.clone().unwrap_or(Self { masters: Vec::new(), servers: Vec::new() });
        // The group of masters is what its members say, whatever happened to the file.
        if let Some(group) = addressed_group(&args.data_dir) {
            plan.masters = group.into_values().collect();
        }
        // First, so that a second start is told that the first one runs.
        plan.check_ports(&path, Some(&plan))?;
        plan.check(args, kept.is_some())?;
        let reserved = plan.fill(args)?;
        plan.check_ports(&path, kept.as_ref())?;
        plan.advertised(args)?;
        if kept.as_ref() != Some(&plan) {
            plan.write(&path)?;
        }
        Ok((plan, reserved))
    }

    /// The addresses on which the roles listen in this start.
    pub fn bound(&self, args: &Dev) -> Self {
        let first = args.listen.as_deref().filter(|listen| !is_any_port(listen) || is_wildcard(listen));
        let host = host_in(first.unwrap_or_else(|| self.endpoint()));
        let moved =
            |all: &[String]| all.iter().map(|address| format!("{host}:{}", port_of(address))).collect();
        match args.advertise {
            Some(_) => Self { masters: moved(&self.masters), servers: moved(&self.servers) },
            None => self.clone(),
        }
    }

    /// The addresses that clients are told in this start. All ports shift as that of the first master does.
    pub fn advertised(&self, args: &Dev) -> Result<Self, Failure> {
        let Some(advertised) = &args.advertise else { return Ok(self.clone()) };
        let shift = advertised.port.map_or(0, |port| i32::from(port) - i32::from(port_of(self.endpoint())));
        let moved = |address: &String| match u16::try_from(i32::from(port_of(address)) + shift) {
            Ok(port @ 1..) => Ok(format!("{}:{port}", advertised.host)),
            Ok(0) | Err(_) => Err(Failure::usage(format!(
                "the port in --advertise shifts that of {address} out of range: give the host alone"
            ))),
        };
        let all = |addresses: &[String]| addresses.iter().map(moved).collect::<Result<Vec<_>, _>>();
        Ok(Self { masters: all(&self.masters)?, servers: all(&self.servers)? })
    }

    /// Removes the plan of a first start that has failed before it founded a cluster, or on the directory of an
    /// embedded one: it would fix the flags.
    pub fn forget_unused(data_dir: &Path) {
        if addressed_group(data_dir).is_none() {
            // There may be none.
            let _ = fs::remove_file(data_dir.join(FILE));
        }
    }

    /// Address of the first master.
    fn endpoint(&self) -> &str {
        self.masters.first().map_or("", String::as_str)
    }

    /// The group of masters is fixed when it is formed, and servers hold rows.
    fn check(&self, args: &Dev, is_kept: bool) -> anyhow::Result<()> {
        let (masters, servers) = (self.masters.len() as u64, self.servers.len() as u64);
        let formed = Directory(&args.data_dir).group().map(|group| group.len() as u64);
        let masters = formed.or(is_kept.then_some(masters));
        if let Some(masters) = masters.filter(|masters| args.masters.is_some_and(|wanted| wanted != *masters))
        {
            let hint = format!(
                "the data directory has {masters} masters, and that number is fixed: leave --masters out or use another --data-dir"
            );
            return Err(Failure::usage(hint).into());
        }
        if !is_kept {
            return Ok(());
        }
        if args.servers.is_some_and(|wanted| wanted < servers) {
            let hint = format!(
                "the data directory has rows on {servers} servers: give --servers {servers} or more, or leave --servers out"
            );
            return Err(Failure::usage(hint).into());
        }
        // On all interfaces the roles still have their kept addresses.
        let widens = |listen: &str| {
            args.advertise.is_some() && is_wildcard(listen) && port_of(listen) == port_of(self.endpoint())
        };
        let is_other =
            |listen: &&String| !is_any_port(listen) && *listen != self.endpoint() && !widens(listen);
        if let Some(listen) = args.listen.as_ref().filter(is_other) {
            let hint = format!(
                "the cluster in {} listens at {}, and that address is fixed: leave --listen {listen} out, or use another --data-dir",
                args.data_dir.display(),
                self.endpoint()
            );
            return Err(Failure::usage(hint).into());
        }
        Ok(())
    }

    /// Puts a new first master where it is wanted, and finds free ports for all other new roles.
    fn fill(&mut self, args: &Dev) -> anyhow::Result<Vec<FreePort>> {
        let masters = args.masters.unwrap_or((self.masters.len() as u64).max(MASTERS_DEFAULT));
        // Servers that have run hold rows, whatever happened to the file.
        let ran = Directory(&args.data_dir).servers() as u64;
        let known = ran.max(self.servers.len() as u64);
        let servers = args.servers.unwrap_or(if known == 0 { SERVERS_DEFAULT } else { known }).max(ran);
        let mut held = Vec::new();
        if self.masters.is_empty() {
            let listen = args.listen.as_deref().unwrap_or(LISTEN_DEFAULT);
            self.masters.push(if is_any_port(listen) { free_address(&mut held)? } else { listen.to_owned() });
        }
        while (self.masters.len() as u64) < masters {
            self.masters.push(self.next_address(args, &mut held)?);
        }
        while (self.servers.len() as u64) < servers {
            self.servers.push(self.next_address(args, &mut held)?);
        }
        Ok(held)
    }

    /// The address of a new role. With `--advertise` the ports follow that of the first master, so that a
    /// container can publish them.
    fn next_address(&self, args: &Dev, held: &mut Vec<FreePort>) -> anyhow::Result<String> {
        if args.advertise.is_none() || args.listen.as_deref().is_some_and(is_any_port) {
            return free_address(held);
        }
        let first = self.endpoint();
        let is_free =
            |port: &u16| self.masters.iter().chain(&self.servers).all(|other| port_of(other) != *port);
        let port =
            (port_of(first)..=u16::MAX).find(is_free).context("no port is left above that of --listen")?;
        Ok(format!("{}:{port}", if is_wildcard(first) { "127.0.0.1" } else { host_in(first) }))
    }

    /// Says clearly which port is taken, before any role fails over it.
    fn check_ports(&self, path: &Path, kept: Option<&Self>) -> anyhow::Result<()> {
        let all = |plan: &Self| plan.masters.iter().chain(&plan.servers).cloned().collect::<Vec<_>>();
        let kept = kept.map(all).unwrap_or_default();
        for address in &all(self) {
            let Err(error) = TcpListener::bind(address) else { continue };
            if error.kind() != ErrorKind::AddrInUse {
                let advice = bind_advice(&error, "--listen", "--advertise");
                return Err(error).context(format!("cannot listen on {address}: {advice}"));
            }
            if kept.contains(address) {
                bail!(
                    "{address}, the address kept in {}, is in use: if a cluster already runs on this directory, use that one; else stop the process that uses the port",
                    path.display()
                );
            }
            bail!("{address} is in use: stop its process, or choose another address with --listen");
        }
        Ok(())
    }

    fn write(&self, path: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        ebla_durable::replace(path, (text + "\n").as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

impl From<Plan> for Addresses {
    fn from(Plan { masters, servers }: Plan) -> Self {
        Self { masters, servers }
    }
}

/// The addresses with which the masters formed their group. One that was embedded has none.
fn addressed_group(data_dir: &Path) -> Option<BTreeMap<u64, String>> {
    Directory(data_dir).group().filter(|group| !group.values().any(|address| is_memory(address)))
}

/// The host in HOST:PORT, with the brackets of IPv6.
fn host_in(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether an address leaves its port to this machine.
fn is_any_port(address: &str) -> bool {
    address.ends_with(":0")
}

fn read(path: &Path) -> anyhow::Result<Option<Plan>> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let plan = serde_json::from_str(&text)
        .with_context(|| format!("{} is damaged or from a newer version: restore it", path.display()))?;
    Ok(Some(plan))
}

fn free_address(held: &mut Vec<FreePort>) -> anyhow::Result<String> {
    let port = FreePort::find().context("no free port on loopback")?;
    let address = port.address().to_string();
    held.push(port);
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Auth, MasterKeys, Restarts, Web};
    use std::path::PathBuf;

    fn args(dir: &Path) -> Dev {
        Dev {
            command: None,
            worker_port: None,
            data_dir: PathBuf::from(dir),
            masters: None,
            servers: None,
            memory: Some(384 << 20),
            listen: Some("127.0.0.1:0".to_owned()),
            advertise: None,
            http: None,
            web: Web::default(),
            bigtable: None,
            queries: crate::cli::Queries {
                postgres: None,
                postgres_setting: Vec::new(),
                postgres_plaintext: false,
                query_memory: None,
            },
            accept_loss: false,
            secure: false,
            restarts: Restarts { restarts_max: 0 },
            auth: Auth::default(),
            master_keys: MasterKeys::default(),
        }
    }

    #[test]
    fn a_plan_is_kept_and_may_only_grow() {
        let dir = tempfile::tempdir().unwrap();
        let (made, _reserved) = Plan::load_or_make(&Dev { masters: Some(3), ..args(dir.path()) }).unwrap();
        assert_eq!((made.masters.len(), made.servers.len()), (3, 3));
        assert_eq!(Plan::load_or_make(&args(dir.path())).unwrap().0, made);
        let (grown, _reserved) = Plan::load_or_make(&Dev { servers: Some(4), ..args(dir.path()) }).unwrap();
        assert_eq!((&grown.masters, &grown.servers[..3]), (&made.masters, &made.servers[..]));
        for bad in
            [Dev { masters: Some(1), ..args(dir.path()) }, Dev { servers: Some(2), ..args(dir.path()) }]
        {
            assert!(Plan::load_or_make(&bad).unwrap_err().is::<Failure>());
        }
    }

    #[test]
    fn no_kept_port_is_ephemeral() {
        let dir = tempfile::tempdir().unwrap();
        let (made, _reserved) = Plan::load_or_make(&Dev { masters: Some(3), ..args(dir.path()) }).unwrap();
        assert!(
            made.masters.iter().chain(&made.servers).all(|address| port_of(address) < 32_768),
            "{made:?}"
        );
    }

    #[test]
    fn the_address_of_a_cluster_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (made, _reserved) = Plan::load_or_make(&args(dir.path())).unwrap();
        let again = |listen: Option<&str>| {
            Plan::load_or_make(&Dev { listen: listen.map(str::to_owned), ..args(dir.path()) })
        };
        assert_eq!(again(None).unwrap().0, made);
        assert_eq!(again(Some(made.endpoint())).unwrap().0, made);
        let refused = again(Some("127.0.0.1:1")).unwrap_err();
        assert!(refused.is::<Failure>() && refused.to_string().contains("--listen"), "{refused}");
        assert_eq!(again(None).unwrap().0, made);
    }

    #[test]
    fn a_master_that_was_rebuilt_has_its_new_id() {
        let dir = tempfile::tempdir().unwrap();
        let (made, _reserved) = Plan::load_or_make(&args(dir.path())).unwrap();
        assert_eq!(Directory(dir.path()).group(), None);
        let master = dir.path().join("master-1");
        fs::create_dir(&master).unwrap();
        let identity = format!("format 1\nid 2\npeers 2={}\ndirectory 0a\ngroup 2=0a\n", made.endpoint());
        fs::write(master.join("IDENTITY"), identity).unwrap();
        let (again, _reserved) = Plan::load_or_make(&args(dir.path())).unwrap();
        assert_eq!(again, made);
        assert_eq!(Directory(dir.path()).group(), Some([(2, made.endpoint().to_owned())].into()));
    }

    #[test]
    fn servers_that_have_run_are_found_without_the_file() {
        let dir = tempfile::tempdir().unwrap();
        for number in 1..=4 {
            fs::create_dir(dir.path().join(format!("server-{number}"))).unwrap();
        }
        for servers in [None, Some(2)] {
            let (plan, _reserved) = Plan::load_or_make(&Dev { servers, ..args(dir.path()) }).unwrap();
            assert_eq!(plan.servers.len(), 4);
            fs::remove_file(dir.path().join("dev.json")).unwrap();
        }
    }

    #[test]
    fn advertised_roles_have_neighbouring_ports_on_all_interfaces() {
        let advertise = |text: &str| Dev {
            listen: Some("0.0.0.0:7400".to_owned()),
            advertise: text.parse().ok(),
            servers: Some(2),
            ..args(Path::new("/nowhere"))
        };
        let (mut plan, mapped) = (Plan { masters: Vec::new(), servers: Vec::new() }, advertise("db:17400"));
        plan.fill(&mapped).unwrap();
        assert_eq!(plan.servers, ["127.0.0.1:7401", "127.0.0.1:7402"]);
        assert_eq!(plan.bound(&mapped).servers, ["0.0.0.0:7401", "0.0.0.0:7402"]);
        let told = plan.advertised(&mapped).unwrap();
        assert_eq!([told.masters, told.servers].concat(), ["db:17400", "db:17401", "db:17402"]);
        assert!(plan.advertised(&advertise("db:65535")).is_err());
    }

    #[test]
    fn a_taken_port_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let (made, _reserved) = Plan::load_or_make(&args(dir.path())).unwrap();
        let _taken = TcpListener::bind(&made.servers[1]).unwrap();
        let error = Plan::load_or_make(&args(dir.path())).unwrap_err().to_string();
        assert!(error.contains(&made.servers[1]), "{error}");
    }
}
