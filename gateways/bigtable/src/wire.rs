//! The code that is generated from `proto/`.
#![allow(missing_docs, unreachable_pub, dead_code, clippy::all, clippy::pedantic, reason = "generated code")]

pub mod data {
    tonic::include_proto!("google.bigtable.v2");
}

pub mod admin {
    tonic::include_proto!("google.bigtable.admin.v2");
}
