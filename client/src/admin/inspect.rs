//! Metrics, logs and profiles of all processes, for people who look for the cause of a fault.

use crate::admin::answered;
use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{INSPECT_TIMEOUT, MESSAGE_BYTES_MAX, PROFILE_SLACK};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1::InspectRequest;
use ebla_proto::v1::debug_service_client::DebugServiceClient;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

/// Files by their names, such as `log.txt`.
pub type Files = BTreeMap<String, Vec<u8>>;

/// What to ask of each process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InspectOptions {
    /// How long each process records a profile; none: no profile.
    pub profile: Option<Duration>,
    /// Whether logs may name keys of rows.
    pub keys: bool,
    /// Whether `process.json` is enough.
    pub facts: bool,
}

/// The answer of one process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InspectedProcess {
    /// HOST:PORT of the servers that run in it, at least one.
    pub servers: Vec<String>,
    /// `process.json`, `metrics.txt`, `log.txt` and, with a profile, `profile.folded`.
    pub files: Files,
}

/// The answers of all processes, and the servers that did not answer.
#[derive(Debug)]
pub struct Inspected {
    /// Each process once.
    pub processes: Vec<InspectedProcess>,
    /// Servers that did not answer, or have no profile, and why.
    pub missing: Vec<(String, Error)>,
}

impl Client {
    /// Asks every master and every tablet server for metrics, its last log lines and, if wanted, a profile.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `PERMISSION_DENIED`; `UNAVAILABLE` when no server answers.
    pub async fn inspect(&self, options: InspectOptions) -> Result<Inspected, Error> {
        let servers = self.all_servers().await?;
        let request = InspectRequest { profile_ms: 0, keys: options.keys, facts: options.facts };
        let answers =
            join_all(servers.iter().map(|server| self.files(server, request, INSPECT_TIMEOUT))).await;
        let (mut processes, mut missing) = (BTreeMap::new(), Vec::new());
        for (server, answer) in servers.into_iter().zip(answers) {
            match answer {
                Ok((process, files)) => {
                    let new = || InspectedProcess { servers: Vec::new(), files };
                    processes.entry(process).or_insert_with(new).servers.push(server);
                }
                Err(error) if error.reason() == Reason::PermissionDenied => return Err(error),
                Err(error) => missing.push((server, error)),
            }
        }
        if processes.is_empty()
            && let Some((_, error)) = missing.pop()
        {
            return Err(error);
        }
        let mut inspected = Inspected { processes: processes.into_values().collect(), missing };
        if let Some(time) = options.profile {
            self.add_profiles(&mut inspected, time).await;
        }
        Ok(inspected)
    }

    /// Asks all processes at the same time, so that their profiles show the same minute.
    async fn add_profiles(&self, inspected: &mut Inspected, time: Duration) {
        let request = InspectRequest { profile_ms: whole_ms(time), ..InspectRequest::default() };
        let within = time.saturating_add(PROFILE_SLACK);
        let servers: Vec<String> =
            inspected.processes.iter().filter_map(|process| process.servers.first().cloned()).collect();
        let profiles = join_all(servers.iter().map(|server| self.files(server, request, within))).await;
        for ((process, server), profile) in inspected.processes.iter_mut().zip(servers).zip(profiles) {
            match profile {
                Ok((_, files)) => process.files.extend(files),
                Err(error) => inspected.missing.push((server, error.context("no profile"))),
            }
        }
    }

    /// The files of the process in which a server runs, and the number of the process.
    async fn files(
        &self,
        server: &str,
        request: InspectRequest,
        within: Duration,
    ) -> Result<(u64, Files), Error> {
        let debug = DebugServiceClient::new(self.channels().get(server, Lane::Watches)?);
        let mut debug = debug.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let read = async {
            let mut pieces = debug.inspect(request).await?.into_inner();
            let (mut process, mut files) = (0, Files::new());
            while let Some(piece) = pieces.message().await? {
                process = piece.process;
                files.entry(piece.file).or_default().extend_from_slice(&piece.data);
            }
            Ok::<_, Status>((process, files))
        };
        answered(within, read).await
    }
}
