//! Offline replicas.
