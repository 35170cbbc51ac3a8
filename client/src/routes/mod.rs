//! `cache`, `distances`, `hedge`, `refresh`, `survey`, `users`.

pub(crate) mod cache;
pub(crate) mod distances;
pub(crate) mod hedge;
pub(crate) mod refresh;
pub(crate) mod survey;
pub(crate) mod users;
