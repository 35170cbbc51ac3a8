//! What both ends of `SubscriptionService.Multiplex` agree on.

/// The path of a subscription to rooms.
pub const ROOMS: &str = "/ebla.v1.RoomService/Subscribe";
/// The path of a watch.
pub const WATCH: &str = "/ebla.v1.WatchService/Watch";

/// Subscriptions of one stream. One task at each end serves them all, so a gateway with more opens another stream.
pub const SUBSCRIPTIONS_MAX: usize = 10_000;

/// A server sends no further response while so many bytes of a subscription are without credit.
pub const WINDOW_BYTES: u64 = 256 << 10;

/// What a message counts for flow control. An empty one takes memory too.
#[must_use]
pub fn cost(message: &[u8]) -> u64 {
    message.len() as u64 + 32
}
