//! `backoff`, `channel`, `endpoints`, `pipe`, `remembered`, `subscriptions`.

pub(crate) mod backoff;
pub(crate) mod channel;
pub(crate) mod endpoints;
pub(crate) mod pipe;
pub(crate) mod remembered;
pub(crate) mod subscriptions;
