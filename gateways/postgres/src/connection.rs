//! Simple and extended queries of one connection. `commands.rs` has cursors, `COPY` and `PREPARE`.

mod commands;

use crate::binary::{Room, text_of};
use crate::limits::{BUFFER_BYTES, DISMISSAL_PAUSE, MESSAGE_BYTES_MAX, NAMED_MAX, TREE_BYTES_PER_BYTE};
use crate::results::{Formats, describe_rows, send_rows};
use crate::wire::{Body, FATAL, Wire, malformed, put_text, refusal, utf8};
use bytes::{BufMut as _, Bytes};
use ebla_client::Error;
use ebla_gateway::{Reservation, StopSignal};
use ebla_pgtypes::enums::element_oid;
use ebla_pgtypes::types::{oid_of, type_of_oid};
use ebla_schema::Column;
use ebla_sql::{Answer, Command, Cursor, NamedStatement, Prepared, Session, Status, blocking_if};
use std::collections::HashMap;
use std::sync::Arc;

/// The OID by which a client leaves a type open, as 0 does.
const UNKNOWN: u32 = 705;

struct Parsed {
    /// None for an empty statement.
    prepared: Option<Prepared>,
    /// The types of its parameters.
    oids: Vec<u32>,
    sql: String,
    _listed: Option<Arc<NamedStatement>>,
    _memory: Reservation,
}

/// A statement with its parameters, or a cursor.
#[derive(Default)]
struct Portal {
    /// None for a declared cursor.
    parsed: Option<Arc<Parsed>>,
    values: Vec<Option<String>>,
    /// None unless it returns rows.
    columns: Option<Arc<[Column]>>,
    formats: Formats,
    /// How many savepoints are older than it. A rollback to one of them closes it.
    depth: usize,
    /// Whether it is `WITH HOLD`, and its transaction has committed.
    is_held: bool,
    /// Once it has begun to run.
    cursor: Option<Cursor>,
    _memory: Reservation,
}

/// One execution of a statement.
#[derive(Clone, Copy)]
struct Call<'a> {
    prepared: &'a Prepared,
    values: &'a [Option<String>],
    sql: &'a str,
    /// None for a simple query, which describes its rows.
    formats: Option<&'a Formats>,
    /// Those that its portal has described.
    columns: Option<&'a [Column]>,
    /// 0 for all.
    rows_max: u32,
}

struct Connection<'a> {
    wire: &'a mut Wire,
    session: Session,
    statements: HashMap<String, Arc<Parsed>>,
    portals: HashMap<String, Portal>,
    /// Rows that statements have committed by themselves since it was last ready.
    committed: u64,
}

/// Serves until the client leaves, or until the port stops and no transaction or pipeline is open.
pub(crate) async fn serve(wire: &mut Wire, session: Session, mut stop: StopSignal) -> Result<(), Error> {
    let mut connection =
        Connection { wire, session, statements: HashMap::new(), portals: HashMap::new(), committed: 0 };
    let (mut stopped, mut awaits_sync) = (std::pin::pin!(stop.requested()), false);
    connection.ready().await;
    let mut is_ready = true;
    loop {
        let is_idle = is_ready && connection.session.status() == Status::Idle;
        if is_idle && connection.wire.next_tag().is_none() {
            // A stop must not interrupt the last answer.
            connection.wire.flush().await?;
        }
        let (tag, message) = tokio::select! {
            biased;
            () = &mut stopped, if is_idle => return Err(dismiss(connection.wire).await),
            received = receive(connection.wire, &connection.session, is_ready) => received?,
            error = idle(&connection.session), if is_ready => return Err(error),
        };
        let body = &mut Body(&message);
        let done = match tag {
            b'X' => return Ok(()),
            b'S' | b'H' => Ok(()),
            // The rest of a `COPY` that has failed.
            b'd' | b'c' | b'f' => continue,
            _ if awaits_sync => continue,
            b'Q' => connection.simple(body).await,
            b'P' => connection.parse(body).await,
            b'B' => connection.bind(body).await,
            b'D' => connection.describe(body),
            b'E' => connection.execute(body).await,
            b'C' => connection.close(body),
            _ => return Err(malformed()),
        };
        if let Err(error) = done {
            connection.fail(error).await?;
            awaits_sync = true;
        }
        is_ready = matches!(tag, b'S' | b'Q');
        if is_ready {
            if connection.session.has_implicit_writes()
                && let Err(error) = connection.commit().await
            {
                connection.fail(error).await?;
            }
            awaits_sync = false;
            connection.ready().await;
        }
    }
}

/// The next message. Between transactions, it sends notifications meanwhile.
async fn receive(wire: &mut Wire, session: &Session, is_ready: bool) -> Result<(u8, Bytes), Error> {
    while is_ready && session.status() == Status::Idle && session.listens() {
        wire.flush().await?;
        tokio::select! {
            heard = Box::pin(session.notification()) => {
                let texts = heard?;
                // A room does not tell the sender.
                wire.send(b'A', |out| {
                    out.put_u32(0);
                    texts.iter().for_each(|text| put_text(out, text));
                });
            }
            _ = wire.readable() => break,
        }
    }
    wire.receive(MESSAGE_BYTES_MAX).await
}

/// The error for an idle connection of a stopping port.
async fn dismiss(wire: &mut Wire) -> Error {
    tokio::time::timeout(DISMISSAL_PAUSE, wire.readable()).await.ok();
    refusal("57P01", "the worker is stopping: connect again")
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
    refusal("34000", "the cursor or portal does not exist: it ends with its transaction")
}

impl Connection<'_> {
    async fn ready(&mut self) {
        let status = match self.session.status() {
            Status::Open => b'T',
            Status::Failed => b'E',
            _ => b'I',
        };
        if status == b'I' {
            self.hold_portals();
        }
        self.committed = 0;
        if let Err(error) = self.session.sync().await {
            self.wire.report(
                "WARNING",
                &error.context("the transaction is committed, but its LISTEN or NOTIFY has failed"),
            );
        }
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
        for (statement, left) in statements.iter().cloned().zip((0..statements.len()).rev()) {
            // These need a transaction block, and a message of several statements is one.
            let needs_block = matches!(statement.command(), Command::Lock { .. } | Command::Declare(..));
            let is_last = left == 0 && (statements.len() == 1 || !needs_block);
            let call = Call {
                prepared: &Prepared::direct(statement)?,
                values: &[],
                sql,
                formats: None,
                columns: None,
                rows_max: 0,
            };
            self.respond(call, is_last).await.map_err(|error| placed(error, sql))?;
        }
        Ok(())
    }

    /// Runs a statement and sends its result. Gives the rest of that, unless it is a command that has none.
    async fn respond(&mut self, call: Call<'_>, is_last: bool) -> Result<Option<Cursor>, Error> {
        self.session.report(call.sql);
        let command = call.prepared.statement.command();
        let named = if let Command::Execute(name, _) = command { self.statements.get(name) } else { None };
        let executed = named.and_then(|it| it.prepared.as_ref()).unwrap_or(call.prepared);
        if !self.session.join(executed.statement.command(), is_last).await {
            self.commit().await?;
        }
        let answer = if command.is_served() {
            Box::pin(self.command(command, call)).await?
        } else {
            Some(self.run(call.prepared, call.values).await?)
        };
        let (Some(mut cursor), text) = (answer.map(Cursor::from), &Formats::default()) else {
            return Ok(None);
        };
        let Answer { columns, command, .. } = &cursor.answer;
        if call.formats.is_none() && (!columns.is_empty() || *command == "SELECT") {
            describe_rows(self.wire, Some(columns), text);
        }
        let formats = call.formats.unwrap_or(text);
        send_rows(self.wire, &self.session, &mut cursor, formats, call.rows_max).await?;
        Ok(Some(cursor))
    }

    /// Commits the implicit transaction.
    async fn commit(&mut self) -> Result<(), Error> {
        for statement in ebla_sql::parse("COMMIT")? {
            Box::pin(self.run(&Prepared::direct(statement)?, &[])).await?;
        }
        Ok(())
    }

    /// Reports an error, or returns it if the connection is lost.
    async fn fail(&mut self, error: Error) -> Result<(), Error> {
        if error.fact(FATAL).is_some() {
            return Err(error);
        }
        self.wire.report("ERROR", &with_committed(error, self.committed));
        self.session.fail().await;
        if self.session.status() == Status::Idle {
            self.portals.retain(|_, portal| portal.is_held);
        }
        Ok(())
    }

    fn check_not_failed(&self) -> Result<(), Error> {
        match self.session.status() {
            Status::Failed => Err(refusal("25P02", "the transaction has failed: end it with ROLLBACK")),
            _ => Ok(()),
        }
    }

    /// After a commit, only the cursors `WITH HOLD` stay.
    fn hold_portals(&mut self) {
        self.portals.retain(|_, portal| {
            portal.is_held =
                portal.cursor.as_ref().and_then(Cursor::declaration).is_some_and(|it| it.is_holdable);
            portal.is_held
        });
    }

    /// The unnamed statement stays.
    fn deallocate_all(&mut self) {
        self.statements.retain(|name, _| name.is_empty());
    }

    fn note_committed(&mut self, answer: &Answer) {
        if self.session.status() == Status::Idle {
            self.committed += answer.changed.unwrap_or(0);
        }
    }

    async fn run(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<Answer, Error> {
        let answer = self.wire.attend(self.session.execute(prepared, values)).await?;
        self.note_committed(&answer);
        let depth = self.session.savepoint_count();
        match answer.command {
            "COMMIT" => self.hold_portals(),
            "DISCARD ALL" => {
                self.portals.clear();
                self.deallocate_all();
            }
            "ROLLBACK" => self.portals.retain(|_, portal| portal.is_held || portal.depth < depth),
            "RELEASE" => self.portals.values_mut().for_each(|portal| portal.depth = portal.depth.min(depth)),
            _ => {}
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
            self.wire.attend(self.session.types_of(&given)).await?,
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
        let oids: Vec<_> =
            prepared.iter().flat_map(|prepared| &prepared.parameters).enumerate().map(oid).collect();
        let _listed = self.session.list_statement(name, (sql, false), &oids);
        self.statements.insert(
            name.to_owned(),
            Arc::new(Parsed { prepared, oids, sql: sql.to_owned(), _listed, _memory }),
        );
        self.wire.send(b'1', |_| {});
        Ok(())
    }

    async fn bind(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let (length, name) = (body.0.len(), body.text()?);
        check_new(&self.portals, name, "42P03")?;
        let portal = blocking_if(length > BUFFER_BYTES, || self.read_portal(body, length))?;
        if let Some(Parsed { prepared: Some(prepared), .. }) = portal.parsed.as_deref() {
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
            if type_of_oid(oid).is_none() && element_oid(oid).is_none() {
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
        let columns = self.columns_of(&parsed);
        let formats = Formats::read(body, columns.as_deref().unwrap_or_default().len())?;
        let _memory = self.wire.reserve(length + room.used)?;
        Ok(Portal {
            parsed: Some(parsed),
            values,
            columns,
            formats,
            depth: self.session.savepoint_count(),
            _memory,
            ..Portal::default()
        })
    }

    fn describe(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let (columns, formats) = match (body.take()?, body.text()?) {
            ([b'S'], name) => {
                let parsed = self.statements.get(name).ok_or_else(no_statement)?;
                self.wire.send(b't', |out| {
                    out.put_u16(parsed.oids.len() as u16);
                    parsed.oids.iter().for_each(|oid| out.put_u32(*oid));
                });
                (self.columns_of(parsed), &Formats::default())
            }
            (_, name) => self
                .portals
                .get(name)
                .map(|portal| (portal.columns.clone(), &portal.formats))
                .ok_or_else(no_portal)?,
        };
        describe_rows(self.wire, columns.as_deref(), formats);
        Ok(())
    }

    async fn execute(&mut self, body: &mut Body<'_>) -> Result<(), Error> {
        let ((name, mut portal), rows_max) =
            (self.portals.remove_entry(body.text()?).ok_or_else(no_portal)?, body.u32()?);
        if let Some(cursor) = &mut portal.cursor {
            self.check_not_failed()?;
            send_rows(self.wire, &self.session, cursor, &portal.formats, rows_max).await?;
        } else if let Some(Parsed { prepared: Some(prepared), sql, .. }) = portal.parsed.as_deref() {
            let (formats, columns) = (Some(&portal.formats), portal.columns.as_deref());
            portal.cursor = self
                .respond(
                    Call { prepared, values: &portal.values, sql, formats, columns, rows_max },
                    self.wire.next_tag() == Some(b'S'),
                )
                .await?;
        } else {
            self.wire.send(b'I', |_| {});
        }
        if portal.cursor.is_some() {
            self.portals.insert(name, portal);
        }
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
