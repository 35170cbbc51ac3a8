//! `ebla-bench search`: speed and quality of search beside its peers, and what an index costs sets.
//!
//! | File | What it holds |
//! |---|---|
//! | `texts.rs` | Debian's descriptions and Cranfield; queries and typos |
//! | `cluster.rs` | Ebla |
//! | `alone.rs`, `meilisearch.rs`, `fts5.rs`, `fts5.py` | tantivy alone, Meilisearch, and SQLite FTS5 through Python |
//! | `speed.rs` | builds and queries |
//! | `quality.rs` | ranking and typos |
//! | `writes.rs` | the time until a row is found; sets beside an index |

mod alone;
mod cluster;
mod fts5;
mod meilisearch;
mod quality;
mod speed;
mod texts;
mod writes;

use crate::dev::scratch;
use crate::report::machine;
use anyhow::Result;
use clap::value_parser;
use speed::Indexes;
use std::path::PathBuf;

/// Hits that every query asks for.
const HITS: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    Build,
    Queries,
    Typos,
    Lag,
    Cranfield,
    Sets,
}

#[derive(clap::Args)]
pub struct Args {
    /// The program to measure
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// Sections to run, with commas; default: all
    #[arg(long, value_delimiter = ',')]
    only: Vec<Section>,
    /// Directory of apt's lists; `apt-get update -o Acquire::Languages=en` adds the descriptions
    #[arg(long, default_value = "/var/lib/apt/lists")]
    debian: PathBuf,
    /// Directory with cran.all.1400, cran.qry and cranqrel
    #[arg(long)]
    cranfield: Option<PathBuf>,
    /// Meilisearch's program; skipped if it is not there
    #[arg(long, default_value = "meilisearch")]
    meilisearch: String,
    /// Most descriptions to take
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(100..))]
    rows: u32,
    /// Length of each measurement of queries; that of the lag is five times as long
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Numbers of clients that query at once, with commas
    #[arg(long, default_value = "1,8", value_delimiter = ',', value_parser = value_parser!(u16).range(1..))]
    clients: Vec<u16>,
    /// Changes per second while the lag is measured
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(100..))]
    rate: u32,
    /// Sets in each turn, with and without an index
    #[arg(long, default_value_t = 500_000, value_parser = value_parser!(u64).range(1..))]
    sets: u64,
    /// Where the data lies
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

impl Args {
    fn wants(&self, sections: &[Section]) -> bool {
        self.only.is_empty() || sections.iter().any(|section| self.only.contains(section))
    }
}

/// Prints the chosen sections.
pub async fn run(args: Args) -> Result<()> {
    println!("{}\n", machine(scratch(&args.dir)?.path())?);
    if args.wants(&[Section::Build, Section::Queries, Section::Typos, Section::Lag]) {
        descriptions(&args).await?;
    }
    if args.wants(&[Section::Cranfield]) {
        quality::cranfield(&args).await?;
    }
    if args.wants(&[Section::Sets]) {
        writes::sets(&args).await?;
    }
    Ok(())
}

async fn descriptions(args: &Args) -> Result<()> {
    let texts = texts::debian(&args.debian, args.rows as usize)?;
    if texts.is_empty() {
        println!(
            "Skipped build, queries, typos and lag: {} has no Translation-en. \
             Run `apt-get update -o Acquire::Languages=en`, or give --debian.\n",
            args.debian.display()
        );
        return Ok(());
    }
    let bytes: usize = texts.iter().map(|text| text.title.len() + text.body.len()).sum();
    println!("{} of Debian's descriptions, {} bytes on average\n", texts.len(), bytes / texts.len());
    let indexes = Indexes::build(args, &texts).await?;
    if args.wants(&[Section::Queries]) {
        indexes.queries(args, &texts::word_pairs(&texts)?).await?;
    }
    if args.wants(&[Section::Typos]) {
        quality::typos(&indexes.ebla, &texts).await?;
    }
    // Last, because it changes the rows.
    if args.wants(&[Section::Lag]) {
        writes::lag(args, &indexes.ebla, &texts).await?;
    }
    Ok(())
}
