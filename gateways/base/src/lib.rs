//! What every port for a protocol of others needs.
