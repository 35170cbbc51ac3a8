//! `consumer`, `publisher`, `relay`, `room`, `watch`, `watch_piece`.

pub(crate) mod consumer;
pub(crate) mod publisher;
pub(crate) mod relay;
pub(crate) mod room;
pub(crate) mod watch;
pub(crate) mod watch_piece;
