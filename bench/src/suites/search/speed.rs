//! How fast each engine builds its index, and answers queries. One works at a time.

use super::cluster::{Cluster, request};
use super::fts5::Fts5;
use super::meilisearch::{Connection, Meilisearch};
use super::texts::Text;
use super::{Args, HITS, Section, alone};
use crate::closed_loop::{Caller, Measured, new_histogram};
use crate::report::millis;
use anyhow::{Context as _, Result};
use ebla_client::{Client, v1};
use futures::future::try_join_all;
use rand::seq::IndexedRandom as _;
use std::time::{Duration, Instant};

pub struct Indexes {
    pub ebla: Cluster,
    fts5: Option<Fts5>,
    meilisearch: Option<Meilisearch>,
}

impl Indexes {
    /// Builds those that the chosen sections need.
    pub async fn build(args: &Args, texts: &[Text]) -> Result<Self> {
        let (mut fts5, mut meilisearch, mut times) = (None, None, Vec::new());
        if args.wants(&[Section::Build, Section::Queries]) {
            (fts5, meilisearch) = (Fts5::start(&args.dir)?, Meilisearch::start(args).await?);
        }
        if let Some(peer) = &meilisearch {
            times.push((&*peer.name, peer.build(texts).await?));
        }
        if let Some(peer) = &fts5 {
            times.push((&peer.name, peer.build(texts)?));
        }
        let ebla = Cluster::start(args).await?;
        let ours = ebla.build(texts).await?;
        ebla.dev.settle().await?;
        if args.wants(&[Section::Build]) {
            times.extend([("tantivy alone", alone::build(&args.dir, texts)?), ("Ebla", ours)]);
            println!("| Build | s | Rows/s | Ebla's relative speed |\n|---|---:|---:|---:|");
            for (name, time) in times.into_iter().rev() {
                let rate = Measured::whole(texts.len() as u64, time).per_second();
                println!(
                    "| {name} | {:.2} | {rate:.0} | {:.2} |",
                    time.as_secs_f64(),
                    time.div_duration_f64(ours)
                );
            }
            println!();
        }
        Ok(Self { ebla, fts5, meilisearch })
    }

    pub async fn queries(&self, args: &Args, queries: &[String]) -> Result<()> {
        println!("| {HITS} best rows for two words | Clients | Queries/s | p50, ms | p99, ms |");
        println!("|---|---:|---:|---:|---:|");
        let time = Duration::from_secs(args.seconds.into());
        for &count in &args.clients {
            let print = |name: &str, measured: Measured| {
                let [p50, p99] = [50.0, 99.0].map(|percentile| millis(&measured, percentile));
                println!("| {name} | {count} | {:.0} | {p50} | {p99} |", measured.per_second());
            };
            for (name, typos_off) in [("Ebla", false), ("Ebla, typos off", true)] {
                let clients = try_join_all((0..count).map(|_| self.ebla.connect())).await?;
                let search = async |client: &mut Client, query: &str| {
                    Ok(client.search(v1::SearchRequest { typos_off, ..request(query) }).await?.hits.len())
                };
                print(name, measure(clients, queries, time, search).await.context(name)?);
            }
            if let Some(peer) = &self.fts5 {
                print(&peer.name, peer.measure(queries, count, time)?);
            }
            if let Some(peer) = &self.meilisearch {
                let clients = try_join_all((0..count).map(|_| Connection::open(&peer.address))).await?;
                print(
                    &peer.name,
                    measure(clients, queries, time, Connection::search).await.context("Meilisearch")?,
                );
            }
        }
        println!();
        Ok(())
    }
}

/// A closed loop in which each caller has its own client. `search` returns the number of hits.
async fn measure<C>(
    clients: Vec<C>,
    queries: &[String],
    time: Duration,
    search: impl AsyncFn(&mut C, &str) -> Result<usize>,
) -> Result<Measured> {
    let callers = clients.into_iter().zip(0..).map(async |(mut client, seed)| {
        let (mut caller, mut empty) = (Caller::new(seed, time), 0);
        loop {
            let (query, called) = (queries.choose(&mut caller.rng).context("no queries")?, Instant::now());
            empty += u64::from(search(&mut client, query).await? == 0);
            if !caller.note(called) {
                return anyhow::Ok((caller.latencies, empty));
            }
        }
    });
    let (mut all, mut all_empty) = (new_histogram(), 0);
    for (latencies, empty) in try_join_all(callers).await? {
        all.add(latencies)?;
        all_empty += empty;
    }
    // Tokenizers differ in a few words. More would be a benchmark of empty answers.
    anyhow::ensure!(all_empty * 10 <= all.len(), "{all_empty} of {} queries had no hit", all.len());
    Ok(Measured::of(all, time))
}
