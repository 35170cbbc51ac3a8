//! What `ebla-client` gained.

use ebla_client::*;
use ebla_kernel::range::KeyRange;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use v1::{EditRequest, EditResponse};

type Result<T> = std::result::Result<T, Error>;

calls! {
    Admin::create_jwt_token(&Admin, v1::CreateTokenRequest, &str, &str, &str).await
        -> Result<v1::CreateJwtTokenResponse>;
    Admin::set_token_keys(&Admin, &str, &str).await -> Result<v1::SetTokenKeysResponse>;
    Admin::create_defined_table(&Admin, v1::CreateDefinedTableRequest).await -> Result<v1::Table>;
    Admin::create_table_together(&Admin, v1::CreateTableRequest, u8, &str).await -> Result<v1::Table>;
    Admin::table(&Admin, &str).await -> Result<v1::Table>;
    Admin::define(&Admin, v1::DefineRequest).await -> Result<v1::Table>;
    Admin::protect_table(&Admin, &str, bool).await -> Result<v1::Table>;
    Admin::reconfigure_table(&Admin, v1::ReconfigureTableRequest).await
        -> Result<v1::ReconfigureTableResponse>;
    Admin::forget_server_with_costs(&Admin, u64).await -> Result<Vec<v1::Cost>>;
    Admin::plan_declare_dead(&Admin, Vec<u64>).await -> Result<v1::DeclareDeadResponse>;
    Admin::declare_dead(&Admin, Vec<u64>).await -> Result<v1::DeclareDeadResponse>;
    Client::read_changes(&Client, &v1::ReadChangesRequest).await -> Result<v1::ReadChangesResponse>;
    Delivery::is_last_try(&Delivery) -> bool;
    Client::edit(&Client, EditRequest).await -> Result<EditResponse>;
    Client::edit_one(&Client, (&str, &Bytes), (&str, &[u8]), bool).await -> Result<(Bytes, Hlc)>;
    Client::route_below(&Client, &str, &Bytes).await -> Result<TabletRoute>;
    Error::with_fact(Error, &str, i64) -> Error;
    Client::cached_table(&Client, &str).await -> Result<Arc<v1::Table>>;
    Client::current_table(&Client, &str).await -> Result<Arc<v1::Table>>;
    Client::table_identity(&Client, &v1::Table) -> String;
    Client::tablet_ranges(&Client, &str, &KeyRange).await -> Result<Vec<KeyRange>>;
    Client::run_fragment(&Client, &v1::RunRequest).await -> Result<v1::RunResponse>;
    Client::confirm_definition(&Client, &str, u64).await -> Result<()>;
    Client::read_log_at(&Client, &str, &str, ReadLog, Hlc) -> LogStream;
    Client::log_groups_with_settings(&Client, &str, Option<Bytes>).await
        -> Result<Vec<(LogGroup, GroupSettings)>>;
    Client::move_log_group(&Client, &str, &str, &str, GroupPosition).await -> Result<bool>;
    Client::set_log_group_tries(&Client, &str, &str, &str, u8).await -> Result<bool>;
    Query::new(&str) -> Query;
    Query::param(Query, i64) -> Query;
    Query::null_param(Query) -> Query;
    Query::at(Query, Hlc) -> Query;
    Query::page_size(Query, u32) -> Query;
    Query::page(Query, &str) -> Query;
    Query::partial(Query) -> Query;
    Query::fresh(Query) -> Query;
    Query::bounded(Query) -> Query;
    Query::timeout(Query, Duration) -> Query;
    QueryRows::columns(&QueryRows) -> &[v1::QueryColumn];
    QueryRows::next_row(&mut QueryRows).await -> Result<Option<Vec<Option<String>>>>;
    QueryRows::summary(&QueryRows) -> Option<&v1::QuerySummary>;
    Client::query(&Client, &str).await -> Result<QueryRows>;
    Client::workers(&Client).await -> Result<Vec<v1::Worker>>;
    Client::authenticate(&Client).await -> Result<()>;
    Client::series_ranges(&Client, &str, &SeriesQuery).await -> Result<Vec<v1::SeriesRange>>;
    Watch::bounds(&Watch) -> Result<KeyRange>;
    Client::watch_edits(&Client, &str, &'static str, KeyRange, Since) -> Result<WatchStream>;
    Client::watch_commits(&Client, &str, KeyRange, Option<WatchToken>) -> Result<WatchStream>;
    Client::search(&Client, v1::SearchRequest).await -> Result<v1::SearchResponse>;
    Query::from(v1::SqlRequest) -> Query;
}

fields! {
    GroupSettings { tries_max: u8 }
}

cases! {
    GroupPosition { Start, End, At(Offset), After(Offset), Since(Hlc) } else _;
}

implements! {
    GroupSettings, GroupPosition: [Copy + Eq + Debug];
    Query: [Clone + PartialEq + Debug];
    QueryRows: [Debug];
}

limits! {
    OVERLOADED_TRY_MIN, ANNOUNCE_TIMEOUT: Duration;
    FRAGMENT_OUTPUT_BYTES_MAX: usize;
}
