//! What edits count, and what they can report of their table.

/// What a server counts for the objects of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Counter {
    /// Reads that found their object.
    Hits,
    /// Reads that did not.
    Misses,
    /// Objects that were deleted after their expiry.
    Expired,
    /// Objects that were deleted to free space.
    Evicted,
}

impl Counter {
    /// How many there are.
    pub const COUNT: usize = 4;
}

/// What the edits of a call have counted. The server drops it unless it answers the call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// For each [`Counter`].
    pub counts: [u32; Counter::COUNT],
    /// The client will send the remaining edits again, so they count nothing now.
    pub is_closed: bool,
}

impl Tally {
    /// Adds one.
    pub fn count(&mut self, counter: Counter) {
        self.counts[counter as usize] += u32::from(!self.is_closed);
    }

    /// Adds the counts of further edits.
    pub fn append(&mut self, later: Self) {
        self.counts.iter_mut().zip(later.counts).for_each(|(count, more)| *count += more);
    }
}

/// The statistics of a table at one server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Names this run of the server. Its counts never fall.
    pub run: u64,
    /// For each [`Counter`].
    pub counts: [u64; Counter::COUNT],
    /// The memory of the live rows; 0 for a table on disk.
    pub memory_bytes: u64,
    /// Its limit, if it has one.
    pub memory_limit_bytes: Option<u64>,
}
