//! Reads tables through the protocols of S3, PostgreSQL and Bigtable, in the event `upgrade`.

use crate::kinds::Files;
use crate::model::Entry;
use crate::rig::{ADMIN_SECRET, Rig, free_address};
use crate::shell::{Shell, ebla, eventually, text};
use crate::subject::Subject;
use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::process::Process;
use ebla_proto::codec::Whole;
use ebla_tiers::DEADLINE;
use std::path::Path;
use std::process::Command;
use tonic::client::Grpc;
use tonic::transport::Endpoint;

/// Where the gateways listen.
#[derive(Clone)]
pub struct Ports {
    /// On a tablet server.
    pub s3: String,
    /// On a worker.
    pub postgres: String,
    /// In a process of its own.
    bigtable: String,
}

impl Ports {
    pub fn reserve() -> Self {
        Self { s3: free_address(), postgres: free_address(), bigtable: free_address() }
    }
}

pub struct Gateways {
    ports: Ports,
    /// Has an S3 token.
    shell: Shell,
}

impl Gateways {
    pub fn new(rig: &Rig) -> Result<Self> {
        let ports = rig.ports.clone().context("the rig has no gateways")?;
        let secret = text(&ebla!(rig, "token create reader --s3 --allow read")?["secret"]);
        let cli = rig.cluster.cli().with_environment(&[("EBLA_TOKEN", secret)]);
        Ok(Self { ports, shell: Shell { cli, timeout: rig.shell.timeout } })
    }

    /// Starts `ebla bigtable`. The other gateways are ports of the rig's processes.
    pub fn start_bigtable(&self, rig: &Rig, program: &Path) -> Result<Process> {
        let (address, masters) = (self.ports.bigtable.as_str(), rig.cluster.master_endpoints());
        let args = ["bigtable", "--listen", address, "--endpoints", masters.as_str()].map(str::to_owned);
        let (environment, log) = ([("EBLA_TOKEN", ADMIN_SECRET.to_owned())], rig.path("bigtable.log"));
        let mut process = Process::start_program(program, &args, &environment, Path::new(&log))?;
        process.stdout_line(DEADLINE)?;
        Ok(process)
    }

    /// If a gateway serves this kind, its first answer must equal the model.
    pub fn check(&self, subject: &Subject) -> Result<()> {
        let (table, expected) = (subject.table.name.as_str(), subject.model.below(""));
        let found = match table {
            "files" => expected.iter().map(|(key, _)| self.get_object(table, key)).collect::<Result<_>>()?,
            "index" => self.select(table)?,
            "wide" => {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                eventually(|| runtime.block_on(self.read_rows(table)))?
            }
            _ => return Ok(()),
        };
        ensure!(found == expected, "the gateway differs\n  gateway: {found:?}\n  model: {expected:?}");
        Ok(())
    }

    fn get_object(&self, bucket: &str, key: &str) -> Result<Entry> {
        let url = text(&ebla!(self, "file link {bucket} {key} --s3 http://{}", self.ports.s3)?["url"]);
        let content =
            output(Command::new("curl").args(["-sSf", "--noproxy", "*", "--max-time", "60", &url]))?;
        Files::entry(key, &content)
    }

    pub fn postgres_url(&self) -> String {
        format!("postgresql://admin:{ADMIN_SECRET}@{}/ebla", self.ports.postgres)
    }

    fn select(&self, table: &str) -> Result<Vec<Entry>> {
        let url = self.postgres_url();
        let query = format!(r#"SELECT id, n FROM "{table}" WHERE n > 0 ORDER BY id"#);
        let rows = output(Command::new("psql").args(["-XAt", "-c", &query, &url]))?;
        let entry = |row: &str| -> Result<Entry> {
            let (key, number) = row.split_once('|').with_context(|| format!("psql printed {row:?}"))?;
            Ok((key.to_owned(), number.parse()?))
        };
        rows.lines().map(entry).collect()
    }

    /// Each row has one small cell, so each chunk is a row.
    async fn read_rows(&self, table: &str) -> Result<Vec<Entry>> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.ports.bigtable))?.timeout(DEADLINE);
        let mut grpc = Grpc::new(endpoint.connect().await?);
        grpc.ready().await?;
        let request = ReadRowsRequest { table_name: format!("projects/p/instances/ebla/tables/{table}") };
        let path = "/google.bigtable.v2.Bigtable/ReadRows".parse()?;
        let codec = Whole::<ReadRowsRequest, ReadRowsResponse>::default();
        let mut responses =
            grpc.server_streaming(tonic::Request::new(request), path, codec).await?.into_inner();
        let mut entries = Vec::new();
        while let Some(response) = responses.message().await? {
            for CellChunk { row_key, value } in response.chunks {
                entries.push((row_key, u64::from_be_bytes(value.as_slice().try_into()?)));
            }
        }
        Ok(entries)
    }
}

#[derive(Clone, prost::Message)]
struct ReadRowsRequest {
    #[prost(string, tag = "1")]
    table_name: String,
}

#[derive(Clone, prost::Message)]
struct ReadRowsResponse {
    #[prost(message, repeated, tag = "1")]
    chunks: Vec<CellChunk>,
}

#[derive(Clone, prost::Message)]
struct CellChunk {
    #[prost(string, tag = "1")]
    row_key: String,
    #[prost(bytes = "vec", tag = "6")]
    value: Vec<u8>,
}

/// Repeats a command until it succeeds, and returns its stdout.
fn output(command: &mut Command) -> Result<String> {
    eventually(|| {
        let output = command.output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    })
    .with_context(|| format!("run {}", command.get_program().display()))
}
