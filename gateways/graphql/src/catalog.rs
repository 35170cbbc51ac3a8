//! The cached model, and what a token sees of it. Rights only narrow a request here. The servers enforce them.

use crate::limits::SCHEMAS_MAX;
use crate::model::{Entity, EnumNames, Model};
use crate::{Result, sdl};
use apollo_compiler::Schema;
use apollo_compiler::validation::Valid;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_kernel::meta::namespaces_of;
use ebla_kernel::range::KeyRange;
use ebla_sql::{Confinement, Outline};
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::Mutex;

/// What a caller may do with at least some rows of an entity.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Access {
    None,
    Read,
    Write,
}

#[derive(Default)]
pub(crate) struct Catalog(Mutex<Option<Cached>>);

struct Cached {
    /// That of the metadata.
    version: u64,
    model: Arc<Model>,
    schemas: HashMap<Vec<Access>, (Arc<Valid<Schema>>, LazySchema)>,
}

type LazySchema = Arc<OnceLock<Option<Valid<Schema>>>>;

/// What one caller sees.
#[derive(Clone)]
pub(crate) struct Api {
    pub model: Arc<Model>,
    pub schema: Arc<Valid<Schema>>,
    /// The tables of which it may read only a part.
    pub confinement: Confinement,
    pub reads_everything: bool,
    access: Vec<Access>,
    opaque: LazySchema,
}

/// The keys of one action, by table. None for all.
struct Granted(Option<HashMap<String, Vec<KeyRange>>>);

impl Granted {
    fn new(keys: Option<v1::GrantedKeys>) -> Result<Self> {
        let (keys, mut tables) = (keys.unwrap_or_default(), HashMap::<_, Vec<_>>::new());
        for v1::GrantedRange { table, from, to } in keys.ranges {
            tables.entry(table).or_default().push(ebla_proto::convert::range(from, to)?);
        }
        Ok(Self((!keys.everywhere).then_some(tables)))
    }

    /// Those of the innermost place around a table, which include those of the outer ones.
    fn keys(&self, name: &str) -> Option<&Vec<KeyRange>> {
        [name].into_iter().chain(namespaces_of(name)).find_map(|place| self.0.as_ref()?.get(place))
    }

    fn has_part_of(&self, name: &str) -> bool {
        self.0.is_none() || self.keys(name).is_some()
    }

    fn has_all_of(&self, name: &str) -> bool {
        self.0.is_none() || self.keys(name).is_some_and(|keys| *keys == [KeyRange::all()])
    }
}

fn access(entity @ Entity { outline, .. }: &Entity, read: &Granted, write: &Granted) -> Access {
    let reads = outline.tables.iter().all(|name| read.has_part_of(name))
        && outline.materialized.iter().all(|name| read.has_all_of(name))
        && outline.tables.len() + outline.materialized.len() > 0;
    match reads {
        false => Access::None,
        true if entity.is_table() && write.has_part_of(&outline.name) => Access::Write,
        true => Access::Read,
    }
}

impl Catalog {
    /// It lists the tables with the worker's `own` client, after each change of the metadata.
    pub(crate) async fn api(&self, own: &Client, caller: &Client) -> Result<Api> {
        let (rights, version) =
            tokio::try_join!(caller.internal().rights(), own.internal().metadata_version())?;
        let (read, write) = (Granted::new(rights.read)?, Granted::new(rights.write)?);
        let mut cached = self.0.lock().await;
        let Cached { model, schemas, .. } = match &mut *cached {
            Some(cached) if cached.version >= version => cached,
            outdated => {
                let tables = own.admin().list_tables(Default::default()).await?;
                let model = Arc::new(blocking(move || Model::new(Outline::all(&tables))).await?);
                outdated.insert(Cached { version, model, schemas: HashMap::new() })
            }
        };
        let access: Vec<_> = model.entities.iter().map(|entity| access(entity, &read, &write)).collect();
        if !schemas.contains_key(&access) {
            if schemas.len() >= SCHEMAS_MAX {
                schemas.clear();
            }
            let text = sdl::schema(model, &access, &model.enums);
            let schema = blocking(|| Schema::parse_and_validate(text, "schema").map_err(|it| bug(it.errors)))
                .await??;
            schemas.insert(access.clone(), (Arc::new(schema), LazySchema::default()));
        }
        let reads_everything = read.0.is_none();
        let tables = model.entities.iter().flat_map(|entity| &entity.outline.tables);
        let parts = tables.filter(|name| !read.has_all_of(name));
        let confinement =
            Arc::new(parts.filter_map(|name| Some((name.clone(), read.keys(name)?.clone()))).collect());
        let (schema, opaque) = schemas[&access].clone();
        Ok(Api { model: Arc::clone(model), schema, confinement, reads_everything, access, opaque })
    }
}

impl Api {
    /// The schema in which enums are `Opaque`, for documents that quote their labels. It may block.
    pub(crate) fn opaque_schema(&self) -> Option<&Valid<Schema>> {
        if self.model.enums.is_empty() {
            return None;
        }
        let text = || sdl::schema(&self.model, &self.access, &EnumNames::new());
        self.opaque.get_or_init(|| Schema::parse_and_validate(text(), "schema").ok()).as_ref()
    }

    /// The keys of a table that the caller may read.
    pub(crate) fn ranges(&self, entity: &Entity) -> Vec<KeyRange> {
        self.confinement.get(&entity.outline.name).cloned().unwrap_or_else(|| vec![KeyRange::all()])
    }

    /// None if the caller may not read it.
    pub(crate) fn table(&self, name: &str) -> Option<&Entity> {
        let found = self.model.entities.iter().find(|it| it.outline.name == name);
        found.filter(|it| it.is_table() && self.schema.types.contains_key(&it.name[..]))
    }
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(bug)
}

pub(crate) fn bug(cause: impl std::fmt::Display) -> Error {
    Error::new(Reason::Internal, format!("{cause}: report this as a bug"))
}
