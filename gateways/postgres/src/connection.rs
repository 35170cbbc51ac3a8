//! Simple and extended queries of one connection.

use crate::binary::{Room, put_column, size_of_type, text_of};
use crate::limits::{BUFFER_BYTES, MESSAGE_BYTES_MAX, NAMED_MAX, TREE_BYTES_PER_BYTE};
use crate::wire::{Body, Wire, malformed, put_text, refusal, utf8};
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_gateway::{Reservation, StopSignal};
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::types::{column_oid, oid_of, type_of_oid};
use ebla_schema::Column;
use ebla_sql::{Answer, Prepared, Session, Status, blocking_if, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;

/// The OID by which a client leaves a type open, as 0 does.
const UNKNOWN: u32 = 705;

struct Parsed {
    /// None for an empty statement.
    prepared: Option<Prepared>,
    /// The types of its parameters.
    oids: Vec<u32>,
    _memory: Reservation,
}

impl Parsed {
    /// None unless it returns rows.
    fn columns(&self) -> Option<&[Column]> {
        self.prepared.as_ref().filter(|prepared| prepared.returns_rows()).map(|prepared| &*prepared.columns)
    }
}

/// A statement with its parameters.
struct Portal {
    parsed: Arc<Parsed>,
    values: Vec<Option<String>>,
    formats: Formats,
    /// How many savepoints are older than it. A rollback to one of them closes it.
    depth: usize,
    /// Once it has begun to run.
    answer: Option<Answer>,
    _memory: Reservation,
}

/// Text or binary: none for text, one for all values, or one for each.
#[derive(Default)]
struct Formats(Vec<u16>);

impl Formats {
    fn read(body: &mut Body<'_>, values: usize) -> Result<Self, Error> {
        let codes = body.list(Body::u16)?;
        if codes.iter().any(|code| *code > 1) {
            return Err(refusal("22023", "a format code is invalid: give 0 for text or 1 for binary"));
        }
        Some(codes).filter(|codes| codes.len() <= 1 || codes.len() == values).map(Self).ok_or_else(malformed)
    }

    fn is_binary(&self, place: usize) -> bool {
        self.0.get(place).or(self.0.first()) == Some(&1)
    }
}

struct Connection<'a> {
    wire: &'a mut Wire,
    session: Session,
    statements: HashMap<String, Arc<Parsed>>,
    portals: HashMap<String, Portal>,
    /// Rows that statements have committed by themselves since it was last ready.
    committed: u64,
}

/// Serves until the client leaves or the port stops.
pub(crate) async fn serve(wire: &mut Wire, session: Session, mut stop: StopSignal) -> Result<(), Error> {
    let mut connection =
        Connection { wire, session, statements: HashMap::new(), portals: HashMap::new(), committed: 0 };
    let (mut stopped, mut awaits_sync) = (std::pin::pin!(stop.requested()), false);
    connection.ready();
    let mut is_ready = true;
    loop {
        let (tag, message) = tokio::select! {
            biased;
            received = connection.wire.receive(MESSAGE_BYTES_MAX) => received?,
            () = &mut stopped => return Err(refusal("57P01", "the worker is stopping: connect again")),
            error = idle(&connection.session), if is_ready => return Err(error),
        };
        let body = &mut Body(&message);
        let done = match tag {
            b'X' => return Ok(()),
            b'S' | b'H' => Ok(()),
            _ if awaits_sync => continue,
            b'Q' => connection.simple(body).await,
            b'P' => connection.parse(body).await,
            b'B' => connection.bind(body).await,
            b'D' => connection.describe(body),
            b'E' => connection.execute(body).await,
            b'C' => connection.close(body),
            _ => return Err(malformed()),
        };
        match done {
            Err(error) if sqlstate(&error) == "08006" => return Err(error),
            Err(error) => {
                connection.wire.report("ERROR", &with_committed(error, connection.committed));
                connection.session.fail().await;
                awaits_sync = true;
            }
            Ok(()) => {}
        }
        is_ready = matches!(tag, b'S' | b'Q');
        if is_ready {
            awaits_sync = false;
            connection.ready();
        }
    }
}

/// Ends when the session has waited too long for a statement.
async fn idle(session: &Session) -> Error {
    let Some((setting, timeout)) = session.idle_timeout() else { return std::future::pending().await };
    tokio::time::sleep(timeout).await;
    let state = if session.status() == Status::Idle { "57P05" } else { "25P03" };
    refusal(state, format!("the connection was idle for longer than {setting}: connect again"))
}

pub(crate) fn report_settings(wire: &mut Wire, session: &mut Session) {
    for (name, value) in session.changed_settings() {
        wire.send(b'S', |out| [name, &value].into_iter().for_each(|text| put_text(out, text)));
    }
}

/// Adds the character at which a client shows the error.
fn placed(error: Error, sql: &str) -> Error {
    let [Some(line @ 1..), Some(column)] =
        ["line", "column"].map(|name| error.fact(name)?.parse::<usize>().ok())
    else {
        return error;
    };
    error
        .with_fact("position", sql.split_inclusive('\n').take(line - 1).flat_map(str::chars).count() + column)
}

/// PostgreSQL would roll back the earlier statements of a message or pipeline, and drivers assume that.
fn with_committed(error: Error, rows: u64) -> Error {
    if rows == 0 {
        return error;
    }
    error.context(format!(
        "earlier statements of this batch have committed {rows} rows (BEGIN makes it atomic)"
    ))
}

fn check_new<T>(named: &HashMap<String, T>, name: &str, state: &str) -> Result<(), Error> {
    if !name.is_empty() && named.contains_key(name) {
        return Err(refusal(state, format!("{name:?} exists already: close it first")));
    }
    if named.len() >= NAMED_MAX {
        return Err(refusal(
            "54000",
            format!("a connection has at most {NAMED_MAX} statements, and as many portals: close some"),
        ));
    }
    Ok(())
}

fn no_statement() -> Error {
    refusal("26000", "the prepared statement does not exist: prepare it again")
}

fn no_portal() -> Error {
    refusal("34000", "the portal does not exist: it ends with its transaction")
}

impl Connection<'_> {
    fn ready(&mut self) {
        let status = match self.session.status() {
            Status::Open => b'T',
            Status::Failed => b'E',
            _ => b'I',
        };
        if status == b'I' {
            self.portals.clear();
        }
        self.committed = 0;
        self.session.sync();
        report_settings(self.wire, &mut self.session);
        self.wire.send(b'Z', |out| out.push(status));
    }

    async fn simple(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let sql = body.text()?;
        let statements =
            self.wire.attend(self.session.parse(sql)).await.map_err(|error| placed(error, sql))?;
        if statements.is_empty() {
            self.wire.send(b'I', |_| {});
        }
        for statement in statements {
            let mut answer =
                self.run(&Prepared::direct(statement)?, &[]).await.map_err(|error| placed(error, sql))?;
            if !answer.columns.is_empty() || answer.command == "SELECT" {
                describe_rows(self.wire, Some(&answer.columns), &Formats::default());
            }
            send_rows(self.wire, &self.session, &mut answer, &Formats::default(), 0).await?;
        }
        Ok(())
    }

    async fn run(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<Answer, Error> {
        let answer = self.wire.attend(self.session.execute(prepared, values)).await?;
        if self.session.status() == Status::Idle {
            self.committed += answer.changed.unwrap_or(0);
        }
        let depth = self.session.savepoint_count();
        match answer.command {
            "COMMIT" | "CLOSE CURSOR ALL" | "DISCARD ALL" => self.portals.clear(),
            "ROLLBACK" => self.portals.retain(|_, portal| portal.depth < depth),
            "RELEASE" => self.portals.values_mut().for_each(|portal| portal.depth = portal.depth.min(depth)),
            _ => {}
        }
        if matches!(answer.command, "DEALLOCATE" | "DEALLOCATE ALL" | "DISCARD ALL") {
            let removed =
                self.statements.extract_if(|name, _| !name.is_empty() && prepared.deallocates(name)).count();
            if removed == 0 && answer.command == "DEALLOCATE" {
                return Err(no_statement());
            }
        }
        Ok(answer)
    }

    async fn parse(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let (name, sql, given) = (body.text()?, body.text()?, body.list(Body::u32)?);
        check_new(&self.statements, name, "42P05")?;
        self.statements.remove(name);
        let mut statements =
            self.wire.attend(self.session.parse(sql)).await.map_err(|error| placed(error, sql))?;
        let (_memory, types) = (
            self.wire.reserve(name.len() + TREE_BYTES_PER_BYTE * (sql.len() + given.len()))?,
            given.iter().copied().map(type_of_oid).collect(),
        );
        let prepared = match statements.pop() {
            Some(_) if !statements.is_empty() => {
                return Err(refusal(
                    "42601",
                    "only one statement can be prepared at once: send them one by one",
                ));
            }
            Some(statement) => Some(
                self.wire
                    .attend(self.session.prepare(statement, types))
                    .await
                    .map_err(|error| placed(error, sql))?,
            ),
            None => None,
        };
        let oid = |(place, kind)| {
            given
                .get::<usize>(place)
                .copied()
                .filter(|oid| ![0, UNKNOWN].contains(oid))
                .unwrap_or_else(|| oid_of(kind))
        };
        let oids = prepared.iter().flat_map(|prepared| &prepared.parameters).enumerate().map(oid).collect();
        self.statements.insert(name.to_owned(), Arc::new(Parsed { prepared, oids, _memory }));
        self.wire.send(b'1', |_| {});
        Ok(())
    }

    async fn bind(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let (length, name) = (body.0.len(), body.text()?);
        check_new(&self.portals, name, "42P03")?;
        let portal = blocking_if(length > BUFFER_BYTES, || self.read_portal(body, length))?;
        if let Some(prepared) = &portal.parsed.prepared {
            self.wire.attend(self.session.bind(prepared, &portal.values)).await?;
        }
        self.portals.insert(name.to_owned(), portal);
        self.wire.send(b'2', |_| {});
        Ok(())
    }

    fn read_portal(&mut self, body: &mut Body<'_>, length: usize) -> Result<Portal, Error> {
        let parsed = Arc::clone(self.statements.get(body.text()?).ok_or_else(no_statement)?);
        let (formats, given) = (Formats::read(body, parsed.oids.len())?, body.list(Body::value)?);
        if given.len() != parsed.oids.len() {
            return Err(refusal(
                "08P01",
                format!("the statement has {} parameters: give one value for each", parsed.oids.len()),
            ));
        }
        let text = |place: usize, bytes| {
            let oid = parsed.oids[place];
            if type_of_oid(oid).is_none() && !self.session.is_lenient() {
                Err(refusal(
                    "0A000",
                    format!("a parameter of type {oid} is not supported: leave its type open"),
                ))
            } else if formats.is_binary(place) {
                text_of(bytes, oid)
            } else {
                utf8(bytes).map(str::to_owned)
            }
        };
        let mut room = Room::default();
        let values = given
            .into_iter()
            .enumerate()
            .map(|(place, value)| value.map(|bytes| room.admit(text(place, bytes)?)).transpose())
            .collect::<Result<_, _>>()?;
        let formats = Formats::read(body, parsed.columns().unwrap_or_default().len())?;
        let _memory = self.wire.reserve(length + room.used)?;
        Ok(Portal { parsed, values, formats, depth: self.session.savepoint_count(), answer: None, _memory })
    }

    fn describe(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let (parsed, formats) = match (body.take()?, body.text()?) {
            ([b'S'], name) => {
                let parsed = self.statements.get(name).ok_or_else(no_statement)?;
                self.wire.send(b't', |out| {
                    out.put_u16(parsed.oids.len() as u16);
                    parsed.oids.iter().for_each(|oid| out.put_u32(*oid));
                });
                (parsed, &Formats::default())
            }
            (_, name) => self
                .portals
                .get(name)
                .map(|portal| (&portal.parsed, &portal.formats))
                .ok_or_else(no_portal)?,
        };
        describe_rows(self.wire, parsed.columns(), formats);
        Ok(())
    }

    async fn execute(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let ((name, mut portal), rows_max) =
            (self.portals.remove_entry(body.text()?).ok_or_else(no_portal)?, body.u32()?);
        let mut answer = match (portal.answer.take(), &portal.parsed.prepared) {
            (Some(_), _) if self.session.status() == Status::Failed => {
                return Err(refusal("25P02", "the transaction has failed: end it with ROLLBACK"));
            }
            (Some(answer), _) => answer,
            (None, Some(prepared)) => self.run(prepared, &portal.values).await?,
            (None, None) => {
                self.wire.send(b'I', |_| {});
                return Ok(());
            }
        };
        send_rows(self.wire, &self.session, &mut answer, &portal.formats, rows_max).await?;
        self.portals.insert(name, Portal { answer: Some(answer), ..portal });
        Ok(())
    }

    fn close(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        match (body.take()?, body.text()?) {
            ([b'S'], name) => drop(self.statements.remove(name)),
            (_, name) => drop(self.portals.remove(name)),
        }
        self.wire.send(b'3', |_| {});
        Ok(())
    }
}

fn describe_rows(wire: &mut Wire, columns: Option<&[Column]>, formats: &Formats) {
    let Some(columns) = columns else { return wire.send(b'n', |_| {}) };
    wire.send(b'T', |out| {
        out.put_u16(columns.len() as u16);
        for (place, column) in columns.iter().enumerate() {
            put_text(out, truncated(&column.name));
            // No table and column of origin.
            out.put_bytes(0, 6);
            out.put_u32(column_oid(column));
            out.put_i16(size_of_type(&column.kind));
            out.put_i32(column.modifier.unwrap_or(-1));
            out.put_u16(formats.is_binary(place).into());
        }
    });
}

/// Sends all rows, or suspends after `rows_max` unless that is 0.
async fn send_rows(
    wire: &mut Wire,
    session: &Session,
    answer: &mut Answer,
    formats: &Formats,
    rows_max: u32,
) -> Result<(), Error> {
    let (mut sent, columns) = (0, Arc::clone(&answer.columns));
    while let Some(row) = wire.attend(answer.next_row()).await? {
        let context = session.context_of(answer);
        Answer::printing(&row, || {
            wire.try_send(b'D', |out| {
                out.put_u16(row.len() as u16);
                for (place, (value, column)) in row.iter().zip(&*columns).enumerate() {
                    put_column(out, value, column, formats.is_binary(place), context)?;
                }
                Ok(())
            })
        })?;
        sent += 1;
        if sent == u64::from(rows_max) {
            wire.send(b's', |_| {});
            return Ok(());
        }
        if wire.is_full() {
            wire.flush().await?;
        }
    }
    let notes = answer.summary().notes.into_iter().map(|note| refusal("01000", note));
    for warning in notes.chain(answer.warning.take()) {
        if session.setting("client_min_messages").as_deref() != Some("error") {
            wire.report("WARNING", &warning);
        }
    }
    let tag = match (answer.command, answer.changed) {
        ("SELECT", _) => format!("SELECT {sent}"),
        ("INSERT", Some(rows)) => format!("INSERT 0 {rows}"),
        (command, Some(rows)) => format!("{command} {rows}"),
        (command, None) => command.to_owned(),
    };
    wire.send(b'C', |out| put_text(out, &tag));
    Ok(())
}
