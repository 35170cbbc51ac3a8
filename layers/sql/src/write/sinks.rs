//! Opens the sinks of indexes, materialized views and migrations.

use super::migration::Migration;
use crate::catalog::derived::index::Index;
use crate::catalog::derived::materialized::{Materialized, Stamp};
use crate::catalog::table::{Table, feed_settings};
use crate::plan::evaluator::feed_context;
use ebla_client::{Client, Error, Reason};
use ebla_feed::{Feed, Grouped, Kind, Layout, Opener, Opening, Part, Sink, control};
use ebla_kernel::range::KeyRange;
use futures::future::BoxFuture;
use std::sync::Arc;

/// Lets a worker maintain what SQL defines. Its threads need stacks of [`crate::limits::STACK_BYTES`].
#[derive(Debug)]
pub struct Sinks;

impl Opener for Sinks {
    fn opens(&self, sink: Kind) -> bool {
        matches!(sink, Kind::Index | Kind::View | Kind::Migration)
    }

    fn open<'a: 'f, 'f>(
        &'a self,
        Opening { client, feed, part, key, .. }: Opening,
    ) -> BoxFuture<'f, Result<Arc<dyn Sink>, Error>> {
        Box::pin(async move {
            let (table, layout) =
                (Arc::new(Table::of(Arc::clone(&feed.table))?), Arc::new(Layout::new(part.id, key)?));
            let sink: Arc<dyn Sink> = match feed.spec.sink {
                Kind::Index => Arc::new(feed_settings::<Index>(&part.settings)?.sink(&table, layout)?),
                Kind::View => {
                    let view: Materialized = feed_settings(&part.settings)?;
                    let parts = view.parts(&table, &feed.spec.fields, &feed_context())?;
                    check_stamp(&client, (&feed, &part), view, parts.stamp()).await?;
                    Arc::new(Grouped::new(layout, parts.derive(&table)?))
                }
                _ => {
                    let migration: Migration = feed_settings(&part.settings)?;
                    // A part clears its own range of the target, where other parts would write.
                    if migration.rekeys && part.range != KeyRange::all() {
                        let hint = "an older worker has divided this migration: upgrade it, and start the migration again";
                        return Err(Error::new(Reason::FeedBehind, hint));
                    }
                    if part.id.generation > 1 && !part.progress.is_live {
                        migration.fence(&client, &table.name).await?;
                    }
                    Arc::new(migration.sink(&client, &table, &layout).await?)
                }
            };
            Ok(sink)
        })
    }
}

/// Fails unless this worker can continue a generation of a view. Asks for a new one if the view is outdated.
async fn check_stamp(
    client: &Client,
    (feed, part): (&Feed, &Part),
    view: Materialized,
    own: Stamp,
) -> Result<(), Error> {
    if view.stamp.as_ref().is_some_and(|stored| stored.revision > own.revision) {
        return Err(Error::new(
            Reason::FeedBehind,
            "a newer release has built this view: upgrade this worker",
        ));
    }
    // Release 0.3.0 stopped within a batch if a row was too large, and has written a part of that row.
    let (fits, was_stuck) = (own.fits(&part.settings), view.stamp.is_none() && !part.error.is_empty());
    if (!fits || was_stuck) && feed.spec.generation == part.id.generation {
        let asked =
            control::rebuild_with(client, feed.clone(), &Materialized { stamp: Some(own), ..view }).await;
        // A view that can continue does not need the masters.
        asked.or_else(|error| if fits { Ok(()) } else { Err(error) })?;
    }
    if fits {
        Ok(())
    } else {
        Err(Error::new(Reason::ClaimEnded, "the plan of the view has changed: it is rebuilt"))
    }
}
