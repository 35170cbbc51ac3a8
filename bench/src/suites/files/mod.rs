//! `ebla-bench files`: the S3 port beside MinIO, and what files cost in disk writes, latency and memory.
//!
//! | File | What it holds |
//! |---|---|
//! | `s3.rs`, `content.rs` | the client of both servers; the paths and bytes of files |
//! | `server.rs` | Ebla with one copy, and MinIO with one drive |
//! | `speed.rs` | puts, gets and lists |
//! | `writes.rs` | bytes written to disk; sets beside an upload |
//! | `memory.rs` | peak memory of the server and of `ebla file` |

mod content;
mod memory;
mod s3;
mod server;
mod speed;
mod writes;

use crate::brokers::find;
use crate::dev::scratch;
use crate::report::{machine, print_head, print_row};
use anyhow::Result;
use clap::value_parser;
use std::path::PathBuf;
use std::time::Duration;

const BUCKET: &str = "files";

const MIB: usize = 1 << 20;
const LARGE_BYTES: usize = 32 * MIB;
const SMALL_BYTES: usize = 4096;

/// Comparisons for each figure. The median counts.
const PAIRS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    Large,
    Small,
    List,
    Written,
    Sets,
    Memory,
}

#[derive(clap::Args)]
pub struct Args {
    /// The program to measure
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// MinIO's program; skipped if it is not there
    #[arg(long, default_value = "minio")]
    minio: String,
    /// Sections to run, with commas; default: all
    #[arg(long, value_delimiter = ',')]
    only: Vec<Section>,
    /// Files of 4 KiB to put, get and list
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(96..))]
    files: u32,
    /// Files of 32 MiB to put and get; the section `written` puts half as many
    #[arg(long, default_value_t = 72, value_parser = value_parser!(u32).range(24..))]
    large_files: u32,
    /// Size of the larger file in the section `memory`
    #[arg(long, default_value_t = 5120, value_parser = value_parser!(u32).range(1..=32_768))]
    huge_mib: u32,
    /// Ebla's memory for caches and buffers
    #[arg(long, default_value = "512MiB")]
    memory: String,
    /// Length of each turn of gets and lists; that of sets is twice as long
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Where the data lies
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

impl Args {
    fn wants(&self, section: Section) -> bool {
        self.only.is_empty() || self.only.contains(&section)
    }

    fn turn(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

/// Prints the chosen sections. Each deletes its data before the next one begins.
pub async fn run(args: Args) -> Result<()> {
    println!("{}", machine(scratch(&args.dir)?.path())?);
    match find(&args.minio) {
        Some(program) => println!("\n{}", server::minio_version(&program)?),
        None => println!("\nSkipped MinIO: {} is not installed; give --minio.", args.minio),
    }
    content::prepare();
    if args.wants(Section::Large) {
        speed::large(&args).await?;
    }
    if args.wants(Section::Small) || args.wants(Section::List) {
        speed::small(&args).await?;
    }
    if args.wants(Section::Written) {
        writes::written(&args).await?;
    }
    if args.wants(Section::Sets) {
        writes::sets(&args).await?;
    }
    if args.wants(Section::Memory) {
        memory::peaks(&args).await?;
    }
    Ok(())
}
