//! `gen_random_uuid`, and the functions of the extension `uuid-ossp`. They follow RFC 4122.

use super::text;
use crate::{Call, Error, Function, Result, Value, overloads};
use md5::Md5;
use sha1::{Digest, Sha1};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};
use uuid::timestamp::UUID_TICKS_BETWEEN_EPOCHS;
use uuid::{Builder, Uuid};

/// The unit of the time in version 1.
const TICK_NS: u128 = 100;

/// Stands for the machine in version 1. It is random, so it reveals no MAC address.
static NODE: LazyLock<[u8; 6]> = LazyLock::new(rand::random);

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("gen_random_uuid() uuid", random).volatile(),
        Function::scalar("uuid_generate_v1() uuid", |_| Ok(timed(*NODE))).volatile(),
        Function::scalar("uuid_generate_v1mc() uuid", |_| Ok(timed(rand::random()))).volatile(),
        Function::scalar("uuid_generate_v3(uuid, text) uuid", |call| {
            Ok(value(Builder::from_md5_bytes(hash::<Md5>(call)?).into_uuid()))
        }),
        Function::scalar("uuid_generate_v4() uuid", random).volatile(),
        Function::scalar("uuid_generate_v5(uuid, text) uuid", |call| {
            Ok(value(Builder::from_sha1_bytes(hash::<Sha1>(call)?).into_uuid()))
        }),
        Function::scalar("uuid_nil() uuid", |_| Ok(value(Uuid::nil()))),
        Function::scalar("uuid_ns_dns() uuid", |_| Ok(value(Uuid::NAMESPACE_DNS))),
        Function::scalar("uuid_ns_oid() uuid", |_| Ok(value(Uuid::NAMESPACE_OID))),
        Function::scalar("uuid_ns_url() uuid", |_| Ok(value(Uuid::NAMESPACE_URL))),
        Function::scalar("uuid_ns_x500() uuid", |_| Ok(value(Uuid::NAMESPACE_X500))),
    ]
}

/// Whether a function belongs to `uuid-ossp`, which PostgreSQL installs in the schema `public`.
#[must_use]
pub fn is_of_uuid_ossp(function: &str) -> bool {
    ["uuid_generate_", "uuid_n"].iter().any(|start| function.starts_with(start))
        && !overloads(function).is_empty()
}

fn value(uuid: Uuid) -> Value {
    text(uuid.to_string())
}

fn random(_: &Call<'_>) -> Result<Value> {
    Ok(value(Builder::from_random_bytes(rand::random()).into_uuid()))
}

/// Version 1. The clock sequence counts the calls, so those within one tick differ.
fn timed(mut node: [u8; 6]) -> Value {
    static CALLS: AtomicU16 = AtomicU16::new(0);
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let ticks = UUID_TICKS_BETWEEN_EPOCHS + (since_1970.as_nanos() / TICK_NS) as u64;
    // The multicast bit marks a node that is no MAC address.
    node[0] |= 1;
    value(Builder::from_gregorian_timestamp(ticks, CALLS.fetch_add(1, Ordering::Relaxed), &node).into_uuid())
}

/// The start of the hash of a namespace and a name.
fn hash<D: Digest>(call: &Call<'_>) -> Result<[u8; 16]> {
    let namespace = Uuid::try_parse(call.text(0)?).map_err(|_| Error::mistyped())?;
    let digest = D::new().chain_update(namespace.as_bytes()).chain_update(call.text(1)?).finalize();
    digest.first_chunk().copied().ok_or_else(Error::mistyped)
}
