//! `ebla masters rebuild`: after the loss of all masters, makes a new one from the metadata that tablet
//! servers kept.

use super::rebuild_start::{Needs, Start};
use super::{confirm, connect, note, output};
use crate::cli::{Global, RebuildMasters};
use crate::exit::Failure;
use crate::operations::backup_list::repository;
use crate::output::counted;
use crate::roles::master_address;
use anyhow::Context as _;
use ebla_client::{Client, KeptMetadata, Reason, v1};
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{Seen, State, Table, best_kept, is_system_name, read_journal};
use ebla_proto::history::version;
use futures::future::join_all;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long no tablet server may have heard of a leading master: longer than an election takes.
const SILENCE_MIN_MS: u64 = 3_000;

/// How long masters may take to answer before they count as lost.
const MASTERS_PATIENCE: Duration = Duration::from_secs(2);

/// Shows the metadata that the servers kept, and makes a new master from it unless `--dry-run` is given.
pub async fn run(global: &Global, args: RebuildMasters) -> anyhow::Result<()> {
    let advertised = args.listen.as_ref().map(|listen| master_address(listen, args.advertise.as_ref()));
    let advertised = advertised.transpose()?;
    let global = Global { endpoints: args.from_servers.clone(), ..global.clone() };
    let client = connect(&global, args.wait).await.context("no server in --from-servers can be asked")?;
    let found = Found::ask(&client, &args.from_servers, args.from_backup.as_deref()).await?;
    found.check(&client).await?;
    for (id, address) in &found.silent {
        note(&format!(
            "server {id} at {address} does not answer: start it first if you can, because the new master refuses a \
             server that has seen newer metadata"
        ));
    }
    let mut out = output(&global);
    let (Some(address), Some(data_dir), false) = (advertised, args.data_dir.clone(), args.dry_run) else {
        out.one(&found.json(), || found.text())?;
        if out.is_table() {
            note(
                "nothing was changed. `-o json` names the tables. To make the new master, give --listen and \
                 --data-dir instead of --dry-run",
            );
        }
        return Ok(());
    };
    found.check_free(&address)?;
    let servers: Vec<_> =
        found.heard.values().map(|server| (server.address.as_str(), &server.keeper)).collect();
    let start = Start::new(&global, &args, &Needs::of(&global, &found.state, &servers).await?, &address)?;
    note(&found.text());
    confirm(args.yes, "replacing all masters of the cluster by a new one")?;

    let Found { cluster_id, state, heard, .. } = found;
    let (to, dir) = (address.clone(), data_dir.clone());
    let id = tokio::task::spawn_blocking(move || ebla_master::rebuild(state, &to, &dir)).await??;
    let start = start.finish(id, &data_dir);
    let master = v1::Master { id, address: address.clone(), leader: false };
    let (client, cluster_id, master) = (&client, &cluster_id, &master);
    let told = heard.values().map(|server| async move {
        let told = client.set_masters(&server.address, cluster_id, vec![master.clone()]).await;
        (&server.address, told)
    });
    for (server, told) in join_all(told).await {
        if let Err(error) = told {
            note(&format!("the tablet server at {server} does not know the new master: {error}"));
        }
    }
    let object = json!({ "id": id, "address": address, "start": start });
    out.one(&object, || format!("master {id} is ready. Start it on this machine:\n{start}"))
}

/// A tablet server that answered.
struct Server {
    address: String,
    keeper: v1::MetadataKeeper,
}

impl Server {
    /// What it has seen of metadata.
    fn seen(&self) -> Seen {
        Seen {
            newest: self.keeper.newest.map(version),
            server: Some(ServerId(self.keeper.server_id)),
            replicas: Vec::new(),
        }
    }

    /// Whether it has seen something that this metadata lacks.
    fn is_ahead_of(&self, state: &State) -> bool {
        state.lacks(&self.seen())
    }
}

/// What the tablet servers know together.
struct Found {
    cluster_id: String,
    /// The newest metadata that any of them kept.
    state: State,
    /// By id.
    heard: BTreeMap<u64, Server>,
    /// Servers of the cluster that do not answer.
    silent: Vec<(u64, String)>,
}

impl Found {
    /// Asks the named servers for all that they kept, and the others what they have seen.
    async fn ask(client: &Client, named: &[String], backup_url: Option<&str>) -> anyhow::Result<Self> {
        let (mut kept, mut heard) = (Kept::default(), BTreeMap::new());
        let mut cluster_id = String::new();
        for address in named {
            let answer = client.kept_metadata(address, false).await;
            let answer = answer.with_context(|| {
                format!("cannot ask the server at {address}: start it, or leave it out of --from-servers")
            })?;
            if !cluster_id.is_empty() && cluster_id != answer.keeper.cluster_id {
                let hint = "the servers in --from-servers belong to different clusters: name those of one";
                return Err(Failure::refused(hint).into());
            }
            kept.read(address, &answer)?;
            cluster_id.clone_from(&answer.keeper.cluster_id);
            heard.insert(answer.keeper.server_id, Server { address: address.clone(), keeper: answer.keeper });
        }
        if let Some(url) = backup_url {
            kept.0.extend(newest_backup(url, &cluster_id).await?);
        }
        let others: Vec<(u64, String)> = {
            let others = kept.best(&heard)?.servers().filter(|server| !heard.contains_key(&server.id.0));
            others.map(|server| (server.id.0, server.address.clone())).collect()
        };
        let answers = join_all(others.iter().map(|(_, address)| client.kept_metadata(address, true))).await;
        let mut silent = Vec::new();
        for ((id, address), answer) in others.into_iter().zip(answers) {
            match answer {
                Ok(answer) if answer.keeper.server_id == id && answer.keeper.cluster_id == cluster_id => {
                    heard.insert(id, Server { address, keeper: answer.keeper });
                }
                Ok(_) | Err(_) => silent.push((id, address)),
            }
        }
        // A server that has seen more may have kept more.
        let ahead: Vec<&Server> = {
            let best = kept.best(&heard)?;
            heard.values().filter(|server| server.is_ahead_of(best)).collect()
        };
        for server in ahead {
            let answer = client.kept_metadata(&server.address, false).await?;
            kept.read(&server.address, &answer)?;
        }
        let state = kept.best(&heard)?.clone();
        Ok(Self { cluster_id, state, heard, silent })
    }

    /// Fails unless all masters are lost, and the metadata has everything that the servers have seen.
    async fn check(&self, client: &Client) -> anyhow::Result<()> {
        let hears = |server: &&Server| server.keeper.without_masters_ms < SILENCE_MIN_MS;
        if let Some(server) = self.heard.values().find(hears) {
            return Err(Failure::refused(format!(
                "a master leads, or did a moment ago, as the tablet server at {} says: replace single \
                 masters with `ebla masters replace`, or stop all of them and try again in some seconds",
                server.address
            ))
            .into());
        }
        match client.with_timeout(MASTERS_PATIENCE).admin().status().await {
            Ok(status) => return Err(Failure::refused(self.why_masters_live(&status)).into()),
            Err(error) if matches!(error.reason(), Reason::Unavailable | Reason::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
        let ahead = self.heard.iter().filter(|(_, server)| server.is_ahead_of(&self.state));
        let ahead: Vec<String> = ahead.map(|(id, server)| format!("{id} at {}", server.address)).collect();
        if ahead.is_empty() {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "server {} has seen newer metadata than any server has kept: start the servers that do not \
             answer, and try again; to do without its copies, stop it and empty its data directory later",
            ahead.join(", server ")
        ))
        .into())
    }

    /// Why there is nothing to rebuild yet, when masters answer.
    fn why_masters_live(&self, status: &v1::GetStatusResponse) -> String {
        if status.cluster_id == self.cluster_id {
            let hint = "a majority of the masters answers: replace those that are lost with `ebla masters \
                        replace`";
            return hint.to_owned();
        }
        let masters: Vec<&str> = status.masters.iter().map(|master| master.address.as_str()).collect();
        format!(
            "the masters at {} have founded another cluster, {}, with empty directories: stop them, and try \
             again",
            masters.join(", "),
            status.cluster_id
        )
    }

    /// Refuses an address for the new master that a tablet server of the cluster has.
    fn check_free(&self, address: &str) -> Result<(), Failure> {
        match self.state.servers().find(|server| server.address == address) {
            Some(server) => Err(Failure::usage(format!(
                "tablet server {} has the address {address}: give another one in --listen",
                server.id.0
            ))),
            None => Ok(()),
        }
    }

    fn text(&self) -> String {
        let tables = self.tables().count() as u64;
        format!(
            "the tablet servers kept the metadata of cluster {} up to version {}: {} with {} on {}",
            self.cluster_id,
            self.state.version(),
            counted(tables, "table", "tables"),
            counted(self.tablet_count(), "tablet", "tablets"),
            counted(self.state.servers().count() as u64, "server", "servers"),
        )
    }

    fn json(&self) -> Json {
        let silent: Vec<u64> = self.silent.iter().map(|(id, _)| *id).collect();
        json!({
            "cluster_id": self.cluster_id,
            "version": self.state.version(),
            "tables": self.tables().map(|table| &table.name).collect::<Vec<_>>(),
            "tablets": self.tablet_count(),
            "servers": self.heard.keys().collect::<Vec<_>>(),
            "silent_servers": silent,
        })
    }

    /// The tables of users.
    fn tables(&self) -> impl Iterator<Item = &Table> {
        self.state.tables().filter(|table| !is_system_name(&table.name))
    }

    /// Their tablets, as `ebla status` counts them.
    fn tablet_count(&self) -> u64 {
        self.tables().map(|table| self.state.tablets_of(table.id).count() as u64).sum()
    }
}

/// The metadata in the newest backup of a cluster at a URL. Other clusters may share the target.
async fn newest_backup(url: &str, cluster_id: &str) -> anyhow::Result<Option<State>> {
    let repository = repository(url).await?;
    let inventory = repository.inventory().await?;
    let Some(newest) = inventory.newest_by_cluster().remove(cluster_id) else {
        note(&format!(
            "warning: {url} has no readable backup of cluster {cluster_id}, so only the servers count"
        ));
        return Ok(None);
    };
    Ok(repository.metadata_with_keys(&newest.id, newest.key_id()).await?)
}

/// What was found in the files of the servers.
#[derive(Default)]
struct Kept(Vec<State>);

impl Kept {
    fn read(&mut self, address: &str, answer: &KeptMetadata) -> anyhow::Result<()> {
        if !answer.file.is_empty() {
            let read = read_journal(&answer.file);
            let hint = || format!("cannot use what the tablet server at {address} has kept");
            self.0.push(read.with_context(hint)?);
        }
        Ok(())
    }

    /// What the new master begins with.
    fn best(&self, heard: &BTreeMap<u64, Server>) -> Result<&State, Failure> {
        let seen: Vec<Seen> = heard.values().map(Server::seen).collect();
        let hint = "none of these tablet servers has kept metadata: name others in --from-servers";
        best_kept(&self.0, &seen).ok_or_else(|| Failure::refused(hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_that_began_anew_are_told_from_those_that_live() {
        let found = Found {
            cluster_id: "c1".to_owned(),
            state: State::default(),
            heard: BTreeMap::new(),
            silent: Vec::new(),
        };
        let answer = |cluster: &str| v1::GetStatusResponse {
            cluster_id: cluster.to_owned(),
            masters: vec![v1::Master { id: 1, address: "m:1".to_owned(), leader: true }],
            ..v1::GetStatusResponse::default()
        };
        assert!(found.why_masters_live(&answer("c1")).contains("`ebla masters replace`"));
        let anew = found.why_masters_live(&answer("c2"));
        assert!(anew.contains("m:1") && anew.contains("stop them"), "{anew}");
    }
}
