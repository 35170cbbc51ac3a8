//! Values, names and times of series come back unchanged: through export, InfluxDB line protocol and the remote
//! storage of Prometheus.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::Dev;
use prost::Message;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

/// 2024-05-01T10:00:00Z.
const START_MS: i64 = 1_714_557_600_000;

/// A `WriteRequest` or `QueryResult` of Prometheus.
#[derive(Clone, PartialEq, Message)]
struct SeriesList {
    #[prost(message, repeated, tag = "1")]
    series: Vec<Series>,
}

#[derive(Clone, PartialEq, Message)]
struct Series {
    #[prost(btree_map = "string, string", tag = "1")]
    labels: BTreeMap<String, String>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    /// A `double` has the same encoding.
    #[prost(fixed64, tag = "1")]
    bits: u64,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Query {
    #[prost(int64, tag = "2")]
    end_ms: i64,
    #[prost(message, repeated, tag = "3")]
    matchers: Vec<Matcher>,
}

#[derive(Clone, PartialEq, Message)]
struct Matcher {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    value: String,
}

#[derive(Clone, PartialEq, Message)]
struct ReadResponse {
    #[prost(message, optional, tag = "1")]
    result: Option<SeriesList>,
}

/// A series table in the shared cluster.
struct Rig {
    _cluster: Arc<Dev>,
    place: TempDir,
    table: &'static str,
    cli: Cli,
    web: String,
}

impl Rig {
    fn start(table: &'static str) -> Result<Self> {
        let cluster = Dev::shared()?;
        let web = cluster.node.pages.clone().context("the cluster serves HTTP")?;
        let cli = cluster.node.cli();
        let _ = cli.run(&["table", "create", table, "--shape", "series", "--replicas", "1"]).expect(exit::OK);
        Ok(Self { _cluster: cluster, place: tempfile::tempdir()?, table, cli, web })
    }

    /// The status and body of the answer. A request with a body is a POST.
    fn ask(&self, path: &str, body: Option<&[u8]>) -> Result<(u16, Vec<u8>)> {
        let (file, mut curl) = (self.place.path().join("body"), Command::new("curl"));
        curl.args(["--silent", "--show-error", "--write-out", "%{http_code}"]);
        if let Some(body) = body {
            fs::write(&file, body)?;
            curl.args(["--data-binary", &format!("@{}", file.display())]);
        }
        let mut ran = curl.arg(format!("http://{}/v1/tables/{path}", self.web)).output()?;
        ensure!(ran.status.success(), "{path}: {}", String::from_utf8_lossy(&ran.stderr));
        let status = ran.stdout.split_off(ran.stdout.len() - 3);
        Ok((String::from_utf8(status)?.parse()?, ran.stdout))
    }

    fn prometheus(&self, path: &str, message: &[u8]) -> Result<(u16, Vec<u8>)> {
        self.ask(path, Some(&snap::raw::Encoder::new().compress_vec(message)?))
    }

    fn write(&self, series: &[Series]) -> Result<()> {
        let request = SeriesList { series: series.to_vec() }.encode_to_vec();
        let (status, body) = self.prometheus(&format!("{}:remote-write", self.table), &request)?;
        ensure!(status == 204, "{}", body.escape_ascii());
        Ok(())
    }

    fn read(&self, table: &str, matchers: &[(&str, &str, &str)]) -> Result<Vec<Series>> {
        let matcher = |(name, how, value): &(&str, &str, &str)| Matcher {
            kind: ["=", "!=", "=~", "!~"].iter().position(|known| known == how).expect("an operator") as i32,
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        };
        let query = Query { end_ms: 2 * START_MS, matchers: matchers.iter().map(matcher).collect() };
        let mut request = Vec::new();
        prost::encoding::message::encode(1, &query, &mut request);
        let (status, body) = self.prometheus(&format!("{table}:remote-read"), &request)?;
        ensure!(status == 200, "{}", body.escape_ascii());
        let response = ReadResponse::decode(&snap::raw::Decoder::new().decompress_vec(&body)?[..])?;
        Ok(response.result.unwrap_or_default().series)
    }

    /// Creates a series table from lines of an export.
    fn load(&self, table: &str, lines: &str) {
        let _ = self.cli.run(&["table", "create", table, "--shape", "series"]).expect(exit::OK);
        let _ = self
            .cli
            .run_with_input(&["series", "write", table, "--file", "-"], lines.as_bytes())
            .expect(exit::OK);
    }
}

fn series(metric: &str, labels: &[(&str, &str)]) -> Series {
    let labels = labels.iter().copied().chain([("__name__", metric)]);
    let samples = vec![Sample { bits: 1_f64.to_bits(), time_ms: START_MS }];
    Series { labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), samples }
}

#[test]
fn every_float_survives_an_export_and_a_query() -> Result<()> {
    let (rig, mut random) = (Rig::start("floats")?, StdRng::seed_from_u64(1));
    let special =
        [-0.0, 0.0, f64::INFINITY, f64::NEG_INFINITY, f64::NAN, -f64::NAN, f64::MAX, f64::MIN_POSITIVE];
    // Prometheus' stale marker, and the least and the greatest subnormal.
    let mut bits = vec![0x7FF0_0000_0000_0002, 1, (1 << 52) - 1];
    bits.extend(special.map(f64::to_bits));
    bits.extend((0..500).flat_map(|_| [random.random(), (random.random::<f64>() * 100.0).to_bits()]));
    let samples = bits.into_iter().zip(START_MS..).map(|(bits, time_ms)| Sample { bits, time_ms }).collect();
    let written = [Series { samples, ..series("v", &[]) }];
    rig.write(&written)?;

    rig.load("floats_exported", &rig.cli.run(&["export", "floats"]).expect(exit::OK).text());
    let answer = String::from_utf8(rig.ask("floats/points", None)?.1)?;
    rig.load("floats_queried", &answer.trim_matches(['[', ']']).replace("},", "}\n"));
    for table in ["floats", "floats_exported", "floats_queried"] {
        ensure!(rig.read(table, &[("__name__", "=", "v")])? == written, "the values of {table} differ");
    }
    Ok(())
}

#[test]
fn prometheus_finds_every_series_under_its_name() -> Result<()> {
    let rig = Rig::start("labelled")?;
    let (dotted, odd) = (series("http.server", &[("k8s.pod", "ü")]), series("up", &[("a=\"b", "c")]));
    let (user, city) = (series("calls", &[("uri", "/users/{id}")]), series("calls", &[("uri", "zürich")]));
    let plain = series("cpu_host_1", &[]);
    rig.write(&[&dotted, &odd, &user, &city, &plain, &series("cpu/host-1", &[])].map(Series::clone))?;
    ensure!(rig.read("labelled", &[("__name__", "=", "http.server"), ("k8s.pod", "=", "ü")])? == [dotted]);
    ensure!(rig.read("labelled", &[("__name__", "=", "up")])? == [odd]);
    ensure!(rig.read("labelled", &[("uri", "=~", r"/users/{id}|[\w-.]+")])? == [user]);
    let renamed = series("cpu_host_1", &[("ebla_series", "cpu/host-1")]);
    ensure!(rig.read("labelled", &[("__name__", "=", "cpu_host_1")])? == [renamed, plain]);
    Ok(())
}

#[test]
fn names_have_up_to_4000_bytes() -> Result<()> {
    let rig = Rig::start("pods")?;
    // Together they are more than one answer of a server.
    let pod = |number| series("kube", &[("pod", &format!("{number:x>3988}"))]);
    let pods: Vec<Series> = (1_000..1_600).map(pod).collect();
    rig.write(&pods)?;
    ensure!(rig.read("pods", &[("pod", "=~", "x+159.")])? == pods[590..]);
    let names = rig.cli.json(&["series", "list", "pods"]);
    ensure!(names.as_array().map(Vec::len) == Some(pods.len()));
    let name = names[0]["series"].as_str().unwrap_or_default();
    ensure!(name.len() == 4_000 && rig.cli.json(&["series", "query", "pods", name])[0]["value"] == 1.0);
    let _ = rig
        .cli
        .run(&["series", "write", "pods", &format!("{name}x"), "1"])
        .expect(exit::USAGE)
        .saying(&["4000"]);
    Ok(())
}

#[test]
fn a_unix_time_means_that_time_in_every_unit() -> Result<()> {
    let rig = Rig::start("units")?;
    let values = |points: &Json| -> Vec<f64> {
        points.as_array().into_iter().flatten().filter_map(|point| point["value"].as_f64()).collect()
    };
    for zeros in ["", "000", "000000", "000000000"] {
        let (name, time) = (format!("a{zeros}_v"), format!("1714557601{zeros}"));
        let line = format!("a{zeros} v=1 1714557600{zeros}");
        ensure!(rig.ask("units/write?db=d&precision=", Some(line.as_bytes()))?.0 == 204);
        let _ = rig.cli.run(&["series", "write", "units", &name, "2", "--time", &time]).expect(exit::OK);
        let query =
            |flag, time: &str| values(&rig.cli.json(&["series", "query", "units", &name, flag, time]));
        ensure!(query("--since", &time) == [2.0] && query("--until", &time) == [1.0]);
        ensure!(query("--since", "2024-05-01T11:00:00.000001+0100") == [2.0]);
        let (_, answer) = rig
            .ask(&format!("units/points?series={name}&since=2024-05-01T11:00:00+01:00&until={time}"), None)?;
        ensure!(values(&serde_json::from_slice(&answer)?) == [1.0]);
    }
    let _ = rig.cli.run(&["table", "create", "units_rows"]).expect(exit::OK);
    let written = rig.cli.json(&["set", "units_rows", "k", "v"]);
    let ts: u64 = written["ts"].as_str().unwrap_or_default().parse()?;
    for at in [ts, ts >> 16, (ts >> 16) * 1_000] {
        ensure!(rig.cli.json(&["get", "units_rows", "k", "--at", &at.to_string()])["value"] == "v");
    }
    Ok(())
}

#[test]
fn senders_are_told_what_was_not_written() -> Result<()> {
    let rig = Rig::start("unsent")?;
    // 17 MiB of empty lines, in members of one MiB.
    let empty = rig.place.path().join("empty");
    fs::write(&empty, vec![b'\n'; 1 << 20])?;
    let zipped = Command::new("gzip").arg("--stdout").arg(&empty).output()?.stdout.repeat(17);
    for route in ["unsent:write-lines", "unsent/write", "unsent/api/v2/write"] {
        ensure!(rig.ask(route, Some(&zipped))?.0 == 413, "{route}");
        for (line, hint) in
            [(r"a,drive=D:\,host=a v=1", "backslash"), ("a v=1 1714557600000000", "precision")]
        {
            let (status, body) = rig.ask(&format!("{route}?precision=ns"), Some(line.as_bytes()))?;
            ensure!(status == 400 && String::from_utf8(body)?.contains(hint), "{route}: {line}");
        }
    }
    // Some senders write the whole body before they read the status.
    let lines = vec![b'\n'; 32 << 20];
    let chunked = format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n", lines.len());
    for framing in [format!("content-length: {}\r\n\r\n", lines.len()), chunked] {
        let (mut socket, mut status) = (TcpStream::connect(&rig.web)?, [0_u8; 12]);
        write!(socket, "POST /v1/tables/unsent/write HTTP/1.1\r\nhost: {}\r\n{framing}", rig.web)?;
        socket.write_all(&lines)?;
        socket.read_exact(&mut status)?;
        ensure!(&status == b"HTTP/1.1 413", "{}", status.escape_ascii());
    }
    ensure!(rig.prometheus("unsent:remote-write", &vec![0; 17 << 20])?.0 == 413);
    ensure!(rig.cli.json(&["series", "list", "unsent"]) == Json::Array(Vec::new()));
    Ok(())
}
