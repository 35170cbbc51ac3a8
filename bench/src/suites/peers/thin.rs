//! A thin client for Ebla, as `resp.rs` is for Redis: it writes a call to a socket, and reads the answer.
//! It has no retries, deadlines or batching, and never updates its routes.

use super::cluster::TABLE;
use super::data::{Data, Row};
use crate::brokers::{Reading, Writing, connect};
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::v1::{pipe_answer::Answer, pipe_call::Call};
use ebla_client::{AckLevel, Client, v1};
use ebla_proto::{convert, line};
use prost::Message as _;
use std::collections::BTreeMap;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// A line to each leader. The servers issue the write tokens.
pub struct Link {
    /// The line of each tablet, by its first key.
    tablets: BTreeMap<Bytes, usize>,
    lines: Vec<(String, Reading, Writing)>,
    level: AckLevel,
}

impl Link {
    pub async fn connect(client: &Client, data: Data, level: AckLevel) -> Result<Self> {
        let mut link = Self { tablets: BTreeMap::new(), lines: Vec::new(), level };
        for start in data.split_keys().into_iter().chain([Bytes::new()]) {
            let leader = client.route(TABLE, &start).await?.leader.context("a tablet has no leader")?;
            let known = link.lines.iter().position(|(address, ..)| *address == leader);
            link.tablets.insert(start, known.unwrap_or(link.lines.len()));
            if known.is_none() {
                let opened = KvServiceClient::new(client.internal().line_to(&leader)?)
                    .open_line(v1::OpenLineRequest {})
                    .await?;
                let (read, mut write) = connect(&leader).await?;
                write.write_all(&[&line::PREFACE[..], &opened.get_ref().ticket].concat()).await?;
                write.flush().await?;
                link.lines.push((leader, read, write));
            }
        }
        Ok(link)
    }

    pub async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        let get = v1::GetRequest { table: TABLE.to_owned(), key: key.clone(), ..Default::default() };
        match self.call(&key, Call::Get(get)).await? {
            Answer::Get(row) => Ok(row.found.then_some(row.value)),
            other => bail!("a get has failed: {other:?}"),
        }
    }

    pub async fn set(&mut self, (key, value): Row) -> Result<()> {
        let set = v1::write_op::Op::Set(v1::SetOp { key: key.clone(), value, ttl_ms: 0 });
        let (ops, ack) =
            (vec![v1::WriteOp { op: Some(set), condition: None }], Some(convert::ack_to_wire(self.level)));
        let write = v1::WriteRequest { table: TABLE.to_owned(), ops, ack, ..Default::default() };
        match self.call(&key, Call::Write(write)).await? {
            Answer::Write(write) if write.outcome() == v1::WriteOutcome::Committed => Ok(()),
            other => bail!("a set has failed: {other:?}"),
        }
    }

    async fn call(&mut self, key: &Bytes, call: Call) -> Result<Answer> {
        let (_, line) = self.tablets.range::<Bytes, _>(..=key).next_back().context("a key has no tablet")?;
        let (_, read, write) = &mut self.lines[*line];
        let calls = vec![v1::PipeCall { id: 0, call: Some(call) }];
        let mut frame = v1::PipeRequest { calls, ..Default::default() }.encode_to_vec();
        write.write_u32_le(frame.len().try_into()?).await?;
        write.write_all(&frame).await?;
        write.flush().await?;
        // Heartbeats are empty frames.
        loop {
            frame.resize(read.read_u32_le().await? as usize, 0);
            read.read_exact(&mut frame).await?;
            if let Some(answer) = v1::PipeResponse::decode(&frame[..])?.answers.pop() {
                return answer.answer.context("an answer is empty");
            }
        }
    }
}
