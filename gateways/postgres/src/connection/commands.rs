//! The statements that need their connection. A cursor is a portal, and `PREPARE` does what `Parse` does.

use super::{Call, Connection, Parsed, Portal, check_new, no_portal, no_statement};
use crate::copy;
use crate::limits::TREE_BYTES_PER_BYTE;
use crate::results::{Formats, complete, describe_rows, send_row, send_warnings};
use crate::wire::refusal;
use ebla_client::Error;
use ebla_pgtypes::types::oid_of;
use ebla_schema::{Column, Type};
use ebla_sql::{Answer, Command, Declaration, Motion, Prepared};
use std::pin::pin;
use std::sync::Arc;

impl Connection<'_> {
    /// None unless it returns rows.
    pub(super) fn columns_of(&self, parsed: &Parsed) -> Option<Arc<[Column]>> {
        let own = parsed.prepared.as_ref()?;
        let prepared = match own.statement.command() {
            Command::Fetch { name, returns_rows: true, .. } => {
                return self.portals.get(name)?.columns.clone();
            }
            Command::Execute(name, _) => self.statements.get(name)?.prepared.as_ref()?,
            _ => own,
        };
        prepared.returns_rows().then(|| Arc::clone(&prepared.columns))
    }

    /// None if it has sent its result itself.
    pub(super) async fn command(
        &mut self,
        command: &Command,
        call: Call<'_>,
    ) -> Result<Option<Answer>, Error> {
        self.check_not_failed()?;
        let tag = match command {
            Command::Declare(declaration, _) => {
                self.declare(declaration, call).await.map(|()| "DECLARE CURSOR")?
            }
            Command::Fetch { name, motion, returns_rows } => {
                self.session.keep_locks().await;
                self.start(name).await?;
                let rows = self.fetch(name, *motion, *returns_rows, call).await?;
                &format!("{} {rows}", if *returns_rows { "FETCH" } else { "MOVE" })
            }
            Command::Close(Some(name)) => {
                self.portals.remove(name).map(|_| "CLOSE CURSOR").ok_or_else(no_portal)?
            }
            Command::Close(None) => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
            Command::Deallocate(Some(name)) => {
                self.statements.remove(name).map(|_| "DEALLOCATE").ok_or_else(no_statement)?
            }
            Command::Deallocate(None) => {
                self.deallocate_all();
                "DEALLOCATE ALL"
            }
            Command::Prepare { name, types, body } => {
                self.prepare(name, types, body, call).await.map(|()| "PREPARE")?
            }
            Command::Execute(name, _) => return self.execute_named(name, call).await.map(Some),
            Command::CopyTo(body, options) => {
                let query = call.prepared.statement.inner(body);
                let query = self.wire.attend(self.session.copy_query(query, options)).await?;
                let writer = copy::Writer::new(options, result_of(&query)?)?;
                let answer = self.run(&query, &[]).await?;
                &format!("COPY {}", copy::send(self.wire, &self.session, writer, answer).await?)
            }
            Command::CopyFrom { options, .. } => {
                let answer = copy::receive(self.wire, &mut self.session, call.prepared, options).await?;
                self.note_committed(&answer);
                return Ok(Some(answer));
            }
            _ => return self.run(call.prepared, call.values).await.map(Some),
        };
        complete(self.wire, tag);
        Ok(None)
    }

    async fn declare(&mut self, declaration: &Declaration, call: Call<'_>) -> Result<(), Error> {
        check_new(&self.portals, &declaration.name, "42P03")?;
        let _memory = self.wire.reserve(TREE_BYTES_PER_BYTE * call.sql.len())?;
        let cursor = self
            .wire
            .attend(self.session.declare((call.prepared, call.values), declaration, call.sql))
            .await?;
        let portal = Portal {
            columns: Some(Arc::clone(&cursor.answer.columns)),
            formats: Formats::all(declaration.is_binary),
            depth: self.session.savepoint_count(),
            cursor: Some(cursor),
            _memory,
            ..Portal::default()
        };
        self.portals.insert(declaration.name.clone(), portal);
        Ok(())
    }

    /// Runs the query of a portal that was only bound.
    async fn start(&mut self, name: &str) -> Result<(), Error> {
        if let Some(Portal { parsed: Some(parsed), values, cursor: cursor @ None, .. }) =
            self.portals.get_mut(name)
            && let Some(query) = parsed.prepared.as_ref().filter(|it| it.returns_rows())
        {
            *cursor = Some(self.wire.attend(self.session.execute(query, values)).await?.into());
        }
        Ok(())
    }

    /// Gives the number of rows. An error while it reads closes the cursor.
    async fn fetch(
        &mut self,
        name: &str,
        motion: Motion,
        returns_rows: bool,
        call: Call<'_>,
    ) -> Result<u64, Error> {
        let Portal { cursor: Some(cursor), columns, formats, .. } =
            self.portals.get_mut(name).ok_or_else(no_portal)?
        else {
            return Err(refusal("0A000", "the portal has no query: send Execute"));
        };
        let (skipped, wanted) = cursor.steps(motion)?;
        match call.formats {
            _ if !returns_rows => {}
            None => describe_rows(self.wire, columns.as_deref(), formats),
            Some(_) if call.columns == columns.as_deref() && !(1..wanted).contains(&call.rows_max.into()) => {
            }
            Some(_) => {
                return Err(refusal("0A000", "the result of FETCH must be read at once: fetch fewer rows"));
            }
        }
        let (formats, wire) = (call.formats.unwrap_or(formats), &mut *self.wire);
        let (mut interruption, mut taken) = (pin!(self.session.interruption()), 0_u64);
        let read = async {
            while taken.saturating_sub(skipped) < wanted {
                let row = tokio::select! {
                    biased;
                    error = &mut interruption => return Err(error),
                    row = wire.attend(cursor.next_row()) => row?,
                };
                let Some(row) = row else {
                    send_warnings(wire, &self.session, &mut cursor.answer);
                    break;
                };
                taken += 1;
                if returns_rows && taken > skipped {
                    send_row(wire, &self.session, &mut cursor.answer, &row, formats)?;
                }
                if wire.is_full() {
                    wire.flush().await?;
                }
            }
            Ok(taken.saturating_sub(skipped))
        };
        read.await.inspect_err(|_| drop(self.portals.remove(name)))
    }

    async fn prepare(
        &mut self,
        name: &str,
        types: &[Option<Type>],
        body: &Arc<Command>,
        call: Call<'_>,
    ) -> Result<(), Error> {
        let _memory = self.wire.reserve(TREE_BYTES_PER_BYTE * call.sql.len())?;
        let prepared = self
            .wire
            .attend(self.session.prepare(call.prepared.statement.inner(body), types.to_vec()))
            .await?;
        check_new(&self.statements, name, "42P05")?;
        let (oids, sql): (Vec<_>, _) =
            (prepared.parameters.iter().map(oid_of).collect(), call.sql.to_owned());
        let _listed = self.session.list_statement(name, (&sql, true), &oids);
        self.statements.insert(
            name.to_owned(),
            Arc::new(Parsed { prepared: Some(prepared), oids, sql, _listed, _memory }),
        );
        Ok(())
    }

    async fn execute_named(&mut self, name: &str, call: Call<'_>) -> Result<Answer, Error> {
        let parsed = Arc::clone(self.statements.get(name).ok_or_else(no_statement)?);
        let Some(prepared) = parsed.prepared.as_ref().filter(|it| !it.statement.command().is_served()) else {
            return Err(refusal("0A000", "EXECUTE takes only a query or a write: send Bind and Execute"));
        };
        let values = self
            .wire
            .attend(self.session.arguments((call.prepared, call.values), &prepared.parameters))
            .await?;
        self.run(prepared, &values).await
    }
}

fn result_of(query: &Prepared) -> Result<Arc<[Column]>, Error> {
    let columns = query.returns_rows().then(|| Arc::clone(&query.columns));
    columns.ok_or_else(|| refusal("0A000", "the statement within COPY has no result: add RETURNING"))
}
