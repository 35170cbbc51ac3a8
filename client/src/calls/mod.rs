//! `changes`, `edit`, `edit_wait`, `fragment`, `get`, `outcome`, `position`, `query`, `row`, `session`, `spans`, `undated`, `workers`, `write`.

pub(crate) mod changes;
pub(crate) mod edit;
pub(crate) mod edit_wait;
pub(crate) mod fragment;
pub(crate) mod get;
pub(crate) mod outcome;
pub(crate) mod position;
pub(crate) mod query;
pub(crate) mod row;
pub(crate) mod session;
pub(crate) mod spans;
pub(crate) mod undated;
pub(crate) mod workers;
pub(crate) mod write;
