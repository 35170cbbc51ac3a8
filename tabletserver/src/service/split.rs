//! `SplitService`: where a tablet could be split.

use super::rights::table_name;
use crate::request::{Node, store_error};
use crate::storage::store::split_points::split_points;
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::SPLIT_CHILDREN_MAX;
use ebla_kernel::plan::{LoadCut, cut_load, uncrossed};
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::cut::{CutRule, cuts};
use ebla_kernel::shape::series_cut::cut_load_by_slot;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::split_service_server::SplitService;
use ebla_proto::v1::{SplitFinding, SuggestSplitRequest, SuggestSplitResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub struct Split {
    /// The server behind it.
    pub node: Arc<Node>,
}

#[ebla_service::service]
impl SplitService for Split {
    async fn suggest_split(
        &self,
        request: Request<SuggestSplitRequest>,
    ) -> Result<Response<SuggestSplitResponse>, Status> {
        let caller = Caller::of(&request)?;
        let SuggestSplitRequest { tablet_id, parts, by_load } = request.into_inner();
        let parts = usize::try_from(parts).unwrap_or(usize::MAX);
        if !(2..=SPLIT_CHILDREN_MAX).contains(&parts) {
            let hint = format!("one split makes 2 to {SPLIT_CHILDREN_MAX} tablets: give parts in that range");
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        let tablet = self.node.directory.load().tablet(TabletId(tablet_id)).map(Arc::clone);
        let Some(tablet) = tablet.filter(|tablet| tablet.serving().is_some()) else {
            let hint = format!("this server no longer serves tablet {tablet_id}: fetch the route again");
            return Err(ApiError::new(Reason::NotLeader, hint).with("tablet", tablet_id).into());
        };
        let routes = self.node.routes.now();
        let shape = routes.table_of(tablet.table).map(|info| info.shape).unwrap_or_default();
        let definitions =
            routes.table_of(tablet.table).map(|info| info.definitions.clone()).unwrap_or_default();
        let table = Object::Table(table_name(&routes, tablet.table), Keys::Range(&tablet.range));
        caller.check(Action::Operate, table)?;
        if by_load {
            let mut sample = tablet.load.sampler().map(|sampler| sampler.sample()).unwrap_or_default();
            if let Some(groups) = definitions.groups() {
                for key in sample.older.iter_mut().chain(&mut sample.younger) {
                    key.truncate(groups.group_of(key).len());
                }
            }
            let cut = match shape {
                Shape::Series { .. } => cut_load_by_slot(sample, &tablet.range, parts),
                Shape::Rows | Shape::Log { .. } | Shape::Crdt { .. } | Shape::Dialect => {
                    cut_load(sample, &tablet.range, parts)
                }
            };
            let cut = match cut {
                LoadCut::At(keys) => match cuts(CutRule::of(shape, &definitions), &tablet.range, &keys) {
                    // All of them lie in what stays together.
                    keys if keys.is_empty() => LoadCut::Wandering,
                    keys => uncrossed(
                        keys,
                        &tablet.load.sampler().map(|sampler| sampler.spans()).unwrap_or_default(),
                    ),
                },
                LoadCut::HotKey { key, percent } => LoadCut::HotKey { key: shape.name_in(&key), percent },
                nowhere @ (LoadCut::Wandering | LoadCut::Crossed | LoadCut::TooFew) => nowhere,
            };
            let has_one_sequencer = self.node.sequencers.count() == 1;
            return Ok(Response::new(SuggestSplitResponse { has_one_sequencer, ..load_cut_to_wire(cut) }));
        }
        let store = Arc::clone(&self.node.reader.store);
        let has_groups = definitions.groups().is_some();
        let find = move || {
            let points = split_points(&*store, tablet.table, &tablet.range, parts);
            points.map(|points| (cuts(CutRule::of(shape, &definitions), &tablet.range, &points), points))
        };
        let found = tokio::task::spawn_blocking(find).await;
        let found = found.map_err(|error| {
            ApiError::new(Reason::Internal, format!("the search for split points failed: {error}"))
        })?;
        let (split_keys, wanted) = found.map_err(store_error)?;
        let finding = match split_keys[..] {
            [] if has_groups && !wanted.is_empty() => SplitFinding::OneGroup,
            [] => SplitFinding::TooFewRows,
            _ => SplitFinding::Cut,
        };
        Ok(Response::new(SuggestSplitResponse { split_keys, ..found_nothing(finding) }))
    }
}

fn found_nothing(finding: SplitFinding) -> SuggestSplitResponse {
    SuggestSplitResponse { finding: finding.into(), ..SuggestSplitResponse::default() }
}

fn load_cut_to_wire(cut: LoadCut) -> SuggestSplitResponse {
    match cut {
        LoadCut::At(split_keys) => SuggestSplitResponse { split_keys, ..found_nothing(SplitFinding::Cut) },
        LoadCut::HotKey { key, percent } => SuggestSplitResponse {
            hot_key: key,
            hot_key_percent: percent,
            ..found_nothing(SplitFinding::HotKey)
        },
        LoadCut::Wandering => found_nothing(SplitFinding::Wandering),
        LoadCut::Crossed => found_nothing(SplitFinding::Crossed),
        LoadCut::TooFew => found_nothing(SplitFinding::TooFewSamples),
    }
}
