//! Compares a declared table with the cluster, and creates it and its schema. It changes neither if they exist.

use super::manifest::Declared;
use super::problems::Problems;
use super::report::TRIES;
use crate::operations::{Context, table_create};
use crate::output::{Notation, counted};
use clap::ValueEnum as _;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_files::keep_uploads;
use ebla_kernel::limits::REPLICAS_DEFAULT;
use ebla_kernel::meta::cut_ranges;
use ebla_proto::definition::{definitions, shape_name};
use ebla_proto::meta::table_spec;
use ebla_schema::{Schema, SetOptions, State, set_schema};
use ebla_wide::Families;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause in which another load may finish setting the same schema.
const SCHEMA_PAUSE: Duration = Duration::from_secs(1);

/// A table, and what it lacks.
pub struct Plan {
    pub table: Declared,
    pub is_new: bool,
    /// The schema that its rows must fit.
    pub schema: Option<Arc<Schema>>,
    sets_schema: bool,
}

/// A table of the cluster, if it exists.
pub async fn find(client: &Client, name: &str) -> Result<Option<Arc<v1::Table>>, Error> {
    match client.internal().current_table(name).await {
        Err(error) if error.reason() == Reason::TableNotFound => Ok(None),
        table => table.map(Some),
    }
}

impl Plan {
    pub async fn new(client: &Client, table: Declared, problems: &mut Problems) -> anyhow::Result<Self> {
        let (present, schema) = (find(client, &table.create.name).await?, table.schema.clone().map(Arc::new));
        let mut plan = Self { is_new: present.is_none(), sets_schema: schema.is_some(), schema, table };
        let Some(present) = present else {
            problems.take(plan.check_new(client).await.map_err(|why| plan.table.fields.problem("", why)));
            return Ok(plan);
        };
        let (name, others) = (&present.name, other_settings(&plan.table, &present));
        for field in &others {
            let what = format!(
                "table {name:?} exists with another {field:?}: compare it with `ebla table describe {name}`"
            );
            problems.add(plan.table.fields.problem(field, what));
        }
        if plan.table.rows.is_some() && definitions(&present).read_only().is_some() {
            problems.add(
                plan.table.fields.problem("rows", format!("table {name:?} is read-only: name another one")),
            );
        }
        if others.is_empty()
            && let Some(why) = plan.compare_schema(client, &present).await?
        {
            problems.add(plan.table.fields.problem("columns", why));
        }
        Ok(plan)
    }

    pub fn name(&self) -> &str {
        &self.table.create.name
    }

    /// Refuses what the masters would. The caller may lack the right to list servers.
    async fn check_new(&self, client: &Client) -> anyhow::Result<()> {
        let request = table_create::request(&self.table.create, Notation::default());
        cut_ranges(&request.split_keys)?;
        let up = client.admin().list_servers().await.ok().map(|servers| {
            servers
                .iter()
                .flat_map(|summary| &summary.server)
                .filter(|server| server.state() == v1::ServerState::Up)
                .count()
        });
        let spec = |servers| table_spec(request.spec.as_ref(), servers).map_err(Error::from);
        let default = spec(REPLICAS_DEFAULT.into())?;
        let replicas = up.map_or(Ok(default), spec)?.replicas;
        match up.filter(|up| *up < replicas.into()) {
            Some(up) => anyhow::bail!(
                "\"replicas\" is {replicas}, but {} up: lower it, or add servers",
                counted(up as u64, "server is", "servers are")
            ),
            None => Ok(()),
        }
    }

    /// Tells why an existing table cannot have the declared schema.
    async fn compare_schema(
        &mut self,
        client: &Client,
        present: &v1::Table,
    ) -> Result<Option<String>, Error> {
        let (name, old) = (&present.name, Schema::of(present)?);
        let Some(new) = self.table.schema.clone() else {
            self.schema = old.map(Arc::new);
            return Ok(None);
        };
        // An interrupted run leaves the state `checking`.
        self.sets_schema = old.as_ref().is_none_or(|old| old.state == State::Checking);
        let mut options = SetOptions::default();
        options.is_dry_run = true;
        let other = format!(
            "table {name:?} has another schema: see `ebla schema show {name}`, or change it with `ebla schema set`"
        );
        let checked = set_schema(client, name, new, options).await;
        if let Ok(report) = &checked {
            // Existing columns keep their types.
            self.schema = Some(Arc::new(report.schema.clone()));
        }
        Ok(match checked {
            Err(error) if error.reason() == Reason::SchemaConflict => Some(other),
            Ok(report) if old.is_some_and(|old| old.version != report.schema.version) => Some(other),
            report => report?.examples.first().filter(|_| self.sets_schema).map(|(key, misfit)| {
                format!(
                    "the row {:?} of table {name:?} does not fit the schema: {misfit}",
                    Notation::default().text(key)
                )
            }),
        })
    }

    /// Creates the table and sets its schema, as far as they are missing. Tells whether it has created the table.
    ///
    /// Several instances of an application may do this at once.
    pub async fn apply(&self, context: &Context) -> anyhow::Result<bool> {
        let created = self.is_new && self.create(context).await?;
        let Some(schema) = self.table.schema.as_ref().filter(|_| self.sets_schema) else {
            return Ok(created);
        };
        for _ in 0..TRIES {
            match set_schema(&context.client, self.name(), schema.clone(), SetOptions::default()).await {
                Err(error) if error.reason() == Reason::ConditionFailed => {
                    tokio::time::sleep(SCHEMA_PAUSE.mul_f64(rand::random())).await;
                }
                report => {
                    anyhow::ensure!(report?.is_set, "rows that do not fit the schema were written meanwhile");
                    return Ok(created);
                }
            }
        }
        anyhow::bail!("another writer keeps changing the schema")
    }

    async fn create(&self, context: &Context) -> anyhow::Result<bool> {
        match table_create::create(context, &self.table.create).await {
            Err(error) if error.downcast_ref().map(Error::reason) == Some(Reason::TableExists) => {
                let others = other_settings(&self.table, &context.admin().table(self.name()).await?);
                anyhow::ensure!(others.is_empty(), "the table was created meanwhile, with other settings");
                Ok(false)
            }
            created => created.map(|_| true),
        }
    }
}

/// The declared settings that an existing table does not have. Splits change by themselves, and are not compared.
fn other_settings(Declared { create, fields, .. }: &Declared, table: &v1::Table) -> Vec<&'static str> {
    let flags = &create.shape;
    if flags.shape.to_possible_value().is_some_and(|shape| shape.get_name() != shape_name(table)) {
        return vec!["shape"];
    }
    let wanted = table_create::request(create, Notation::default()).spec.unwrap_or_default();
    let found = table.spec.unwrap_or_default();
    let same = [
        ("replicas", wanted.replicas == found.replicas),
        ("min_in_sync", wanted.min_in_sync == found.min_in_sync),
        ("policy", wanted.policy == found.policy),
        ("kind", wanted.kind == found.kind),
        ("max_memory", wanted.memory_bytes_max == found.memory_bytes_max),
        ("eviction", wanted.eviction == found.eviction),
        ("ack", wanted.ack == found.ack),
        ("retention", wanted.retention_ms == found.retention_ms),
        ("split_size", wanted.split_bytes == found.split_bytes),
        ("split_load", wanted.split_load == found.split_load),
        ("together", create.together == definitions(table).groups().map(|groups| groups.count)),
        ("publish_changes", wanted.publish_changes == found.publish_changes),
        ("encrypt", wanted.encrypted == found.encrypted),
        ("lanes", wanted.lanes == found.lanes),
        ("keep", wanted.keep_ms == found.keep_ms),
        ("keep_lane", wanted.keep_lane_bytes == found.keep_lane_bytes),
        ("rejoin_within", wanted.rejoin_ms == found.rejoin_ms),
        ("spread", wanted.zones_apart == found.zones_apart),
        ("micros", flags.micros == Families::of(table).is_ok_and(|families| families.has_micros())),
        ("keep_uploads", flags.keep_uploads == Some(keep_uploads(table))),
        ("leader_zone", flags.leader_zone.as_ref() == Some(&table.leader_zone)),
    ];
    same.into_iter()
        .filter(|(field, is_same)| !is_same && fields.has(field))
        .map(|(field, _)| field)
        .collect()
}
