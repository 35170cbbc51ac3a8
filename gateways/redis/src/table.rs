//! Calls to the leaders of a Redis table.

use bytes::Bytes;
use ebla_client::internal::{AsInternal as _, ReadPin};
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_proto::definition::{definitions, to_wire};
use ebla_redis::protocol::{Refusal, Reply, err};
use ebla_redis::{Call, DIALECT, Events, Outcome, Pipeline, Receipts, Request, Settings};
use std::sync::{Arc, Weak};

/// A Redis table, with the rights of a client.
#[derive(Clone, Debug)]
pub struct RedisTable {
    pub(crate) client: Client,
    pub(crate) name: String,
    pub(crate) has_slots: bool,
    pub(crate) is_in_memory: bool,
    pub(crate) receipts: Receipts,
    record: Weak<v1::Table>,
    /// It only reads, at this timestamp.
    snapshot: Option<(Hlc, Arc<ReadPin>)>,
}

impl RedisTable {
    /// Creates a table. An empty `zone` leaves the place of leaders open.
    ///
    /// # Errors
    /// As [`ebla_client::Admin::create_table`].
    pub async fn create(
        client: &Client,
        mut request: v1::CreateTableRequest,
        has_slots: bool,
    ) -> Result<v1::Table, Error> {
        let spec = request.spec.get_or_insert_default();
        if spec.encrypted {
            let hint =
                "a Redis table cannot be encrypted, because its members stand in keys: leave --encrypt out";
            return Err(Error::new(Reason::BadRequest, hint));
        }
        spec.set_shape(v1::TableShape::Dialect);
        if spec.retention_ms == 0 {
            spec.retention_ms = Settings::RETENTION_MS;
        }
        request.definitions.extend(Settings::definitions(has_slots).iter().map(to_wire));
        client.admin().create_table(request).await
    }

    /// Finds a table.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE`.
    pub async fn open(client: Client, name: &str) -> Result<Self, Error> {
        let none = |reason| {
            Error::new(
                reason,
                format!(
                    "there is no Redis table {name:?}: create one with `ebla table create --shape redis`"
                ),
            )
        };
        let table = client.internal().cached_table(name).await;
        let table = table.map_err(|error| {
            if error.reason() == Reason::TableNotFound { none(error.reason()) } else { error }
        })?;
        let Settings { has_slots, .. } =
            Settings::of(&definitions(&table)).ok_or_else(|| none(Reason::WrongShape))?;
        let is_in_memory = table.spec.is_some_and(|spec| spec.kind() == v1::TableKind::Memory);
        let (receipts, record) = (receipts(&table.spec.unwrap_or_default()), Arc::downgrade(&table));
        Ok(Self { client, name: name.to_owned(), has_slots, is_in_memory, receipts, record, snapshot: None })
    }

    /// The table as it is now, for reads of any duration.
    pub(crate) async fn snapshot(self) -> Result<Self, Error> {
        let at = self.client.now(&self.name).await?;
        let pin = Arc::new(ReadPin::new(&self.client, &self.name, at));
        Ok(Self { snapshot: Some((at, pin)), ..self })
    }

    /// False once the client has dropped its record, as when the table is changed or created again. It takes no lock.
    pub(crate) fn is_current(&self) -> bool {
        self.record.strong_count() > 0
    }

    /// Runs one command that needs no connection. It does not block.
    ///
    /// # Errors
    /// Those of the cluster, and an error reply.
    pub async fn call(&self, db: u8, words: &[Bytes]) -> Result<Reply, Error> {
        let reply = match Request::of(words) {
            Ok(request) if request.command.is_local() => {
                Reply::Error(err("this command needs a connection: use a Redis client"))
            }
            Ok(request) => self.ask(db, request).await?,
            Err(refusal) => Reply::Error(refusal),
        };
        let Reply::Error(Refusal(text)) = reply else { return Ok(reply) };
        let reason = match text.split(' ').next() {
            Some("NOPERM") => Reason::PermissionDenied,
            Some("OOM") if self.is_in_memory => Reason::MemoryLimit,
            Some("OOM") => Reason::DiskFull,
            Some("READONLY") => Reason::Standby,
            Some("LOADING") => Reason::Unavailable,
            _ => Reason::BadRequest,
        };
        Err(Error::new(reason, text))
    }

    pub(crate) async fn ask(&self, db: u8, request: Request) -> Result<Reply, Error> {
        Ok(self.run(db, vec![request]).await?.pop().into())
    }

    /// Runs commands in order, and gives their replies in RESP2.
    pub(crate) async fn run(&self, db: u8, requests: Vec<Request>) -> Result<Vec<Reply>, Error> {
        let (mut pipeline, mut out) = (Pipeline::default(), Vec::new());
        pipeline.db = db;
        requests.into_iter().for_each(|request| pipeline.push(request, self.has_slots));
        while let Some(call) = pipeline.next_call() {
            pipeline
                .take(self.send(call).await?, &mut out)
                .expect("an unknown outcome is an error of the call");
        }
        let mut rest = &out[..];
        Ok(std::iter::from_fn(|| Reply::read(&mut rest).ok()).collect())
    }

    pub(crate) async fn send(&self, call: Call) -> Result<Outcome, Error> {
        if let Some((at, pin)) = &self.snapshot {
            pin.progress.note();
            let request = v1::EditRequest { snapshot: true, at_ts: at.0, ..self.request(call) };
            return Box::pin(self.client.internal().edit(request)).await.map(ran);
        }
        if let ([edit], true) = (&call.edits[..], call.is_read) {
            let (answer, _) =
                self.client.internal().edit_one((&self.name, &call.key), (DIALECT.name, edit), true).await?;
            return Ok(Outcome::Ran(vec![Ok(answer)], Vec::new()));
        }
        self.client.internal().edit(self.request(call)).await.map(ran)
    }

    /// As [`ebla_client::internal::Internal::edit_waiting`].
    pub(crate) async fn wait(
        &self,
        call: Call,
        give_up: impl Future<Output = ()>,
        waits: impl FnMut(),
    ) -> Result<Outcome, Error> {
        self.client.internal().edit_waiting(self.request(call), give_up, waits).await.map(ran)
    }

    fn request(&self, Call { key, edits, is_read, .. }: Call) -> v1::EditRequest {
        let (table, dialect) = (self.name.clone(), DIALECT.name.to_owned());
        v1::EditRequest { table, dialect, key, edits, reads_only: is_read, ..Default::default() }
    }

    pub(crate) async fn set_events(&self, events: Events) -> Result<(), Error> {
        let admin = self.client.admin();
        let definition = Some(to_wire(&events.definition(&definitions(&admin.table(&self.name).await?))));
        admin
            .define(v1::DefineRequest { table: self.name.clone(), definition, remove: false })
            .await
            .map(drop)
    }
}

fn receipts(spec: &v1::TableSpec) -> Receipts {
    match spec.kind() == v1::TableKind::Memory {
        false => Receipts::Full,
        // A single copy loses its receipts when it fails.
        true if spec.replicas == 1 => Receipts::OnlyPops,
        true => Receipts::Small,
    }
}

fn ran(response: v1::EditResponse) -> Outcome {
    let answer =
        |result: v1::EditResult| result.error.map_or(Ok(result.answer), |error| Err(refusal(error.into())));
    Outcome::Ran(response.results.into_iter().map(answer).collect(), response.delivered)
}

/// Libraries retry after `LOADING`. Other errors end some workers.
pub(crate) fn refusal(error: Error) -> Refusal {
    let code = match error.reason() {
        Reason::MemoryLimit | Reason::DiskFull => "OOM ",
        Reason::PermissionDenied => "NOPERM ",
        Reason::Standby => "READONLY ",
        Reason::TimedOut | Reason::TableRestoring => "LOADING ",
        _ if error.is_retryable() => "LOADING ",
        // The dialect has given it a code.
        _ if error.message().bytes().take(3).all(|byte| byte.is_ascii_uppercase()) => "",
        _ => "ERR ",
    };
    Refusal(format!("{code}{}", error.message()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_table_in_memory_has_receipts_if_it_can_fail_over() {
        let (kind, memory_bytes_max) = (v1::TableKind::Memory as i32, Some(1 << 20));
        for (replicas, expected) in [(1, Receipts::OnlyPops), (2, Receipts::Small)] {
            let spec = v1::TableSpec { kind, replicas, memory_bytes_max, ..Default::default() };
            assert_eq!(receipts(&spec), expected);
        }
    }
}
