//! Opens the sinks of indexes, materialized views and migrations.

use super::index::Index;
use super::materialized::Materialized;
use super::migration::Migration;
use super::settings;
use crate::engine::Engine;
use crate::run::Run;
use crate::table::Table;
use ebla_client::Error;
use ebla_feed::{Kind, Layout, Opener, Opening, Sink};
use futures::future::BoxFuture;
use std::sync::Arc;

/// Lets a worker maintain what SQL defines. It must run on the threads of its engine.
#[derive(Debug)]
pub struct Sinks(pub Arc<Engine>);

impl Opener for Sinks {
    fn opens(&self, sink: Kind) -> bool {
        matches!(sink, Kind::Index | Kind::View | Kind::Migration)
    }

    fn open<'a: 'f, 'f>(
        &'a self,
        Opening { client, feed, part, key, .. }: Opening,
    ) -> BoxFuture<'f, Result<Arc<dyn Sink>, Error>> {
        Box::pin(async move {
            let (table, layout) = (Arc::new(Table::of(feed.table)?), Arc::new(Layout::new(part.id, key)?));
            let run = Run::new(&self.0, client, Default::default());
            let sink: Arc<dyn Sink> = match feed.spec.sink {
                Kind::Index => Arc::new(settings::<Index>(&part.settings)?.sink(&run, &table, layout)?),
                Kind::View => Arc::new(settings::<Materialized>(&part.settings)?.sink(&run, &table, layout)?),
                _ => {
                    let migration: Migration = settings(&part.settings)?;
                    if part.id.generation > 1 && !part.progress.is_live {
                        migration.fence(&run.reading.client, &table.name).await?;
                    }
                    Arc::new(migration.sink(&run, &table, &layout).await?)
                }
            };
            Ok(sink)
        })
    }
}
