//! Promises between this server and others, out of which leases are made.
//!
//! `kernel::lease` decides, and [`crate::tablet::leases`] keeps the state. Here are the two ends of the wire:
//! [`asking`] asks every server that shares tablets, [`answering`] promises in return. Both run on one thread
//! with a runtime of its own, so that a busy server loses no lease. A promise is for all tablets of two
//! servers, and names the exceptions.
//!
//! | File | What it holds |
//! |---|---|
//! | `asking.rs` | the side of leaders: asks for promises, and notices silent servers |
//! | `answering.rs` | the side of followers: promises to servers that ask |
//! | `delays.rs`, `limits.rs` | measures stalls and round trips for the masters; its bounds |

pub mod answering;
pub mod asking;
pub mod delays;
mod limits;

use self::answering::Answering;
use self::asking::Asking;
use self::delays::DelayMeter;
use crate::host::front_door::{FrontDoor, PromiseConnections};
use crate::limits::KEEPALIVE_INTERVAL;
use crate::storage::error::Error;
use ebla_proto::v1::promise_service_server::PromiseServiceServer;

/// The thread of promises.
pub struct PromiseThread {
    /// Lets connections in, those of the main runtime too.
    pub door: FrontDoor,
    /// Connections of servers that ask.
    pub connections: PromiseConnections,
    /// The side of the leaders.
    pub asking: Asking,
    /// The side of the followers.
    pub answering: Answering,
}

impl PromiseThread {
    /// Runs until the server stops.
    ///
    /// # Errors
    /// When connections cannot be accepted or served any more.
    pub fn run(self) -> Result<(), Error> {
        let Self { door, connections, asking, answering } = self;
        let transport = answering.node.transport.clone();
        let delays = answering.node.extensions.get::<DelayMeter>();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("the system gives a runtime").block_on(async {
            let answering = tonic::transport::Server::builder()
                .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
                .layer(transport.guard())
                .layer(answering.node.access.gate.layer())
                .add_service(PromiseServiceServer::new(answering))
                .serve_with_incoming(transport.welcome(connections.into_stream()));
            tokio::select! {
                () = asking.run() => Ok(()),
                () = delays.probe() => Ok(()),
                served = answering => served.map_err(Error::from),
                accepted = door.run() => {
                    accepted.map_err(|error| Error::Fatal { what: format!("the listener ({error})") })
                }
            }
        })
    }
}
