//! Tests of what the gateway decides itself. `cluster-tests/clients/test_bigtable.py` runs Google's client against it.

use crate::caller::table_name;
use crate::chunks::Chunks;
use crate::filter::{filter, row_bounds};
use crate::limits::{LONG_SCAN_BYTES, SHORT_BYTES};
use crate::mutation::{mutations, row_write, row_writes};
use crate::plain_entry;
use crate::reading::Permit;
use crate::wire::data::row_filter::Filter as Wire;
use crate::wire::data::row_range::{End, Start};
use crate::wire::data::{Entry, Filters, Mutation, RowFilter, RowRange, SetCell, mutation};
use bytes::Bytes;
use ebla_wide::Filter;
use ebla_wide::limits::MUTATIONS_MAX;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::Code;

fn encoded(wire: Wire) -> Bytes {
    RowFilter { filter: Some(wire) }.encode_to_vec().into()
}

fn nested(levels: usize, inner: Bytes) -> Bytes {
    (0..levels).fold(inner, |inner, _| encoded(Wire::Chain(Filters { filters: vec![inner] })))
}

#[test]
fn unknown_fields_and_deep_filters_are_refused() {
    // Field 21, with the value 1.
    let unknown = Bytes::from_static(&[0xA8, 0x01, 0x01]);
    let beside_known = Bytes::from([encoded(Wire::PassAll(true)), unknown.clone()].concat());
    let too_long = encoded(Wire::ValueRegex(vec![b'a'; 20_480].into()));
    for bad in [unknown.clone(), beside_known, nested(3, unknown.clone()), nested(21, Bytes::new()), too_long]
    {
        assert_eq!(filter(&bad).unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(mutations(&[unknown]).unwrap_err().code(), Code::InvalidArgument);
    assert!(filter(&nested(20, encoded(Wire::PassAll(true)))).is_ok());
    assert_eq!(filter(&Bytes::new()).unwrap(), Filter::Pass);
}

#[test]
fn ranges_of_rows_become_half_open() {
    let bounds = |start, end| row_bounds(RowRange { start: Some(start), end: Some(end) }).ok();
    assert_eq!(
        bounds(Start::StartOpen("a".into()), End::EndClosed("b".into())),
        Some(("a\0".into(), Some("b\0".into())))
    );
    assert_eq!(bounds(Start::StartClosed("a".into()), End::EndOpen(Bytes::new())), Some(("a".into(), None)));
    assert_eq!(bounds(Start::StartClosed("b".into()), End::EndOpen("a".into())), None);
}

#[test]
fn no_two_instances_share_a_table() {
    let name = |instance: &str, table: &str| {
        table_name(&format!("projects/p/instances/{instance}/tables/{table}")).ok()
    };
    assert_eq!(name("shop", "a.b").as_deref(), Some("shop.a.b"));
    assert_eq!(name("ebla", "shop.a.b").as_deref(), Some("shop.a.b"));
    for (instance, table) in
        [("shop.a", "b"), ("", "b"), ("shop", ""), ("shop", "a/b"), ("shop", &"t".repeat(51))]
    {
        assert_eq!(name(instance, table), None);
    }
}

#[test]
fn a_reset_between_rows_sends_nothing() {
    let mut chunks = Chunks::default();
    chunks.reset();
    assert!(chunks.take().unwrap().is_empty());
}

#[test]
fn a_scan_that_buffers_a_long_row_counts_as_several() {
    let long_scans = Arc::new(Semaphore::new(3));
    let [mut first, mut second] = [(); 2].map(|()| Permit::among(&long_scans));
    first.cover(3 * LONG_SCAN_BYTES).unwrap();
    second.cover(SHORT_BYTES).unwrap();
    assert_eq!(second.cover(SHORT_BYTES + 1).unwrap_err().code(), Code::Unavailable);
    first.cover(0).unwrap();
    assert_eq!(long_scans.available_permits(), 2);
    second.cover(2 * LONG_SCAN_BYTES).unwrap();
    assert_eq!(first.cover(LONG_SCAN_BYTES + 1).unwrap_err().code(), Code::Unavailable);
    drop((first, second));
    assert_eq!(long_scans.available_permits(), 3);
}

fn entry(mutations: Vec<Bytes>) -> Vec<u8> {
    Entry { row_key: "r".into(), mutations, idempotency: None }.encode_to_vec()
}

fn set_cell(cell: SetCell, timestamp_origin: i32) -> Bytes {
    Mutation { mutation: Some(mutation::Mutation::SetCell(cell)), timestamp_origin }.encode_to_vec().into()
}

#[test]
fn the_mutations_of_all_entries_count_together() {
    let set = set_cell(SetCell { family_name: "f".into(), ..SetCell::default() }, 0);
    let (plain, bad) = (entry(vec![set; MUTATIONS_MAX - 2]), entry(vec![Bytes::new(); 2]));
    let entries = [plain, bad, entry(Vec::new())].map(Bytes::from);
    assert_eq!(
        Vec::from_iter(row_writes(&entries[..2], None).unwrap().iter().map(Result::is_ok)),
        [true, false]
    );
    assert_eq!(row_writes(&entries, None).unwrap_err().code(), Code::InvalidArgument);
}

fn any_set_cell() -> impl Strategy<Value = Bytes> {
    let bytes = |most| vec(any::<u8>(), 0..most).prop_map(Bytes::from);
    let time = prop_oneof![-1..2_i64, any::<i64>()];
    ("[fä]{1,2}", bytes(2), time, prop_oneof![bytes(2), bytes(200)], 0..3).prop_map(
        |(family_name, qualifier, timestamp_micros, value, origin)| {
            set_cell(SetCell { family_name, qualifier, timestamp_micros, value }, origin)
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_fast_path_reads_what_the_generated_decoder_reads(
        cells in vec(any_set_cell(), 0..3),
        changes in vec((0..30_usize, prop_oneof![0..64_u8, any::<u8>()]), 0..3),
    ) {
        let mut bytes = entry(cells);
        for &(at, byte) in &changes {
            match bytes.get_mut(at) {
                Some(old) => *old = byte,
                None => bytes.push(byte),
            }
        }
        let bytes = Bytes::from(bytes);
        let Some((write, count)) = plain_entry::read(&bytes) else {
            prop_assert!(!changes.is_empty());
            return Ok(());
        };
        let entry = Entry::decode(bytes).unwrap();
        prop_assert_eq!((count, write), (entry.mutations.len(), row_write(entry, None).unwrap()));
    }

    #[test]
    fn random_bytes_are_decoded_or_refused(bytes in vec(prop_oneof![0..32_u8, any::<u8>()], 0..24), levels in 0..3_usize) {
        let bytes = Bytes::from(bytes);
        let codes = [filter(&nested(levels, bytes.clone())).err(), mutations(&[bytes]).err()];
        prop_assert!(codes.iter().flatten().all(|status| status.code() == Code::InvalidArgument));
    }
}
