//! Every bound of this crate, each with its reason.

use std::time::Duration;

/// Time between two looks at the files. An operator who replaces a certificate sees the effect at once, and
/// reading three small files costs nothing.
pub const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How long a certificate may still be valid when people are told that it ends.
pub const ENDS_SOON: Duration = Duration::from_secs(14 * 24 * 3600);

/// Largest file of certificates or keys: a bundle of several hundred CAs. A path may name a device that
/// never ends.
pub const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// How long a new connection may take until it can carry requests: two round trips on the slowest line.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Silence after which the kernel probes an outgoing connection. A live server pings every ten seconds, so it is not
/// probed.
pub const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(12);

/// Time between two probes.
pub const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Unanswered probes that close the connection: a few may be lost.
pub const TCP_KEEPALIVE_PROBES: u32 = 5;

/// Silence after which the kernel probes an accepted connection. There may be 100,000 of them.
pub const ACCEPTED_KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// Time between two of its probes. A client on a mobile network may be out of reach for some seconds.
pub const ACCEPTED_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(12);

/// How long a connection may make no call before one is allowed on it: clients call right after they have
/// connected, and health checks come every few seconds. One that is closed connects again with its next call.
pub const FIRST_CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection has that has sent as much as it may before an answer: longer than a server looks for
/// a new access token.
pub const FULL_PATIENCE: Duration = Duration::from_millis(if cfg!(test) { 500 } else { 2_000 });

/// HTTP/2 streams that a connection may cancel before they are accepted. More end the connection. Many callers share
/// one, and hundreds of their deadlines may pass while a server stalls.
pub const EARLY_RESETS_MAX: usize = 1_024;

/// Accepted connections of a process. Gateways get 100,000 of them, which is twice the number of WebSockets that a
/// machine with two cores is meant for.
pub const CONNECTIONS_MAX: usize = 125_000;

/// File descriptors that connections leave free under a low limit. The stores of a tablet server keep up to 416 open.
pub const OTHER_FILES_MIN: usize = 512;

/// Connections that are ready and not yet taken by the gRPC server, which takes them at once.
pub const CONNECTIONS_READY_MAX: usize = 64;

/// Pause after the system refused to accept: too many files are open.
pub const REFUSED_PAUSE: Duration = Duration::from_millis(50);

/// Least time between two equal log lines about the same address: those that are refused come back several
/// times a second.
pub const SAID_EVERY: Duration = Duration::from_secs(60);

/// Addresses that are remembered for this. Above it all are forgotten, and may be told of again.
pub const SAID_ABOUT_MAX: usize = 1_024;

/// How far a new certificate reaches into the past: for machines whose clocks are behind.
pub const BEGINS_BEFORE: Duration = Duration::from_secs(24 * 3600);

/// Turns in which the task of a connection polls what its own futures have woken, before other tasks run.
/// A message needs two or three.
pub const CONNECTION_TURNS_MAX: usize = 32;

/// Bytes that each direction of a pipe buffers, about as much as a TCP socket on loopback.
pub const PIPE_BYTES: usize = 256 * 1024;
