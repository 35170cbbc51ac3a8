//! The golden scripts of `tests/scripts`, and small simulations of the cores.

mod ddl_world;
mod group_scripts;
mod identity_world;
mod journal_scripts;
mod log_world;
mod message_world;
mod meta_scripts;
mod room_world;
mod seeds;
mod series_world;
mod split_world;
mod standby_world;
mod tablet_scripts;
