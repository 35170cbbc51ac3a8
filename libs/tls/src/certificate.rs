//! The holder of a certificate. `reading.rs` finds it out, and `judge.rs` decides whether it counts.

use std::sync::Arc;

/// The use that a certificate is made for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// A master or a tablet server: the extended key usage has `serverAuth`.
    Node,
    /// A program or a person.
    Client,
}

/// The holder of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The common name, or else the first host name or IP address.
    pub name: Arc<str>,
    /// The use that it is made for.
    pub role: Role,
}
