//! `ebla-wide`.

use ebla_client::{Bytes, Client, Error, Hlc, Watch, WatchChange, WatchToken, v1};
use ebla_kernel::range::KeyRange;
use ebla_wide::*;
use futures::Stream;
use std::fmt::Debug;
use std::sync::Arc;

type Result<T> = std::result::Result<T, Error>;

calls! {
    Cells::len(&Cells) -> usize;
    Cells::is_empty(&Cells) -> bool;
    Cells::iter(&Cells) -> CellIter;
    Cells::newest(&Cells, &str, &str) -> Option<CellRef>;
    Cells::to_vec(&Cells) -> Vec<Cell>;
    ReadRows::all() -> ReadRows;
    ReadRows::key(ReadRows, &str) -> ReadRows;
    ReadRows::range(ReadRows, &str, Option<Bytes>) -> ReadRows;
    ReadRows::prefix(ReadRows, &str) -> ReadRows;
    ReadRows::filter(ReadRows, Filter) -> ReadRows;
    ReadRows::limit(ReadRows, u64) -> ReadRows;
    ReadRows::reversed(ReadRows) -> ReadRows;
    ReadRows::at(ReadRows, Hlc) -> ReadRows;
    WideTable::create(&WideTable, v1::CreateTableRequest, &Families, &str).await -> Result<v1::Table>;
    WideTable::families(&WideTable).await -> Result<Families>;
    WideTable::change_families(&WideTable, fn(&mut Families) -> Result<()>).await -> Result<v1::Table>;
    WideTable::tablet_ranges(&WideTable, &KeyRange).await -> Result<Vec<KeyRange>>;
    WideTable::first_page(&WideTable, ReadRows) -> Option<v1::EditRequest>;
    whole_rows(&Bytes) -> Result<(Vec<Row>, Option<Bytes>)>;
    WideTable::name(&WideTable) -> &str;
    RowWrite::new(&str, Vec<Mutation>) -> RowWrite;
    RowWrite::with_capacity(&str, usize) -> RowWrite;
    RowWrite::set(&mut RowWrite, &str, &[u8], Time, &[u8]) -> ();
    RowWrite::token(RowWrite, &str) -> RowWrite;
    WideTable::get(&WideTable, &str, Filter).await -> Result<Cells>;
    WideTable::mutate(&WideTable, &str, Vec<Mutation>).await -> Result<Hlc>;
    WideTable::write(&WideTable, RowWrite).await -> Result<Hlc>;
    WideTable::write_all(&WideTable, Vec<RowWrite>).await -> Vec<Result<()>>;
    WideTable::check_and_mutate(&WideTable, &str, Filter, Vec<Mutation>, Vec<Mutation>).await -> Result<bool>;
    WideTable::modify(&WideTable, &str, Vec<Modify>).await -> Result<(Cells, Hlc)>;
    WideTable::increment(&WideTable, &str, &str, &str, i64).await -> Result<(i64, Hlc)>;
    WideTable::delete_range(&WideTable, &str, Option<Bytes>).await -> Result<()>;
    WideTable::delete_prefix(&WideTable, &str).await -> Result<()>;
    WideTable::tablets(&WideTable, &str, Option<Bytes>).await -> Result<Vec<(Option<Bytes>, u64)>>;
    WideTable::scan(&WideTable, ReadRows) -> Result<RowScan>;
    RowScan::next_row(&mut RowScan).await -> Result<Option<Row>>;
    RowScan::next_piece(&mut RowScan).await -> Result<Option<Piece>>;
    RowScan::ready_piece(&mut RowScan) -> Option<Piece>;
    RowScan::has_all_pages(&RowScan) -> bool;
    RowScan::timestamp(&RowScan) -> Option<Hlc>;
    RowScan::stats(&RowScan) -> ReadStats;
    Families::new(bool) -> Families;
    Families::of(&v1::Table) -> Result<Families>;
    Families::has_micros(&Families) -> bool;
    Families::get(&Families, &str) -> Option<&Family>;
    Families::create(&mut Families, &str, Rule, Option<Aggregate>) -> Result<()>;
    Families::set_rule(&mut Families, &str, Rule) -> Result<()>;
    Families::remove(&mut Families, &str) -> Result<()>;
    Filter::column(&str, &str) -> Filter;
    Filter::family(&str) -> Filter;
    Mutation::set(&str, &str, &str) -> Mutation;
    Mutation::delete(&str, &str) -> Mutation;
    WideClient::wide(&Client, &str) -> WideTable;
    Cells::into_iter(Cells) -> std::vec::IntoIter<Cell>;
    CellIter::next(&mut CellIter) -> Option<CellRef>;
    Rule::to_string(&Rule) -> String;
    str::parse(&str) -> std::result::Result<Rule, _>;
}

fields! {
    Cell { family: Arc<str>, qualifier: Bytes, time_us: i64, value: Bytes, label: Option<Arc<str>> }
    CellRef { family: &str, qualifier: &[u8], time_us: i64, value: &[u8], label: Option<&str> }
    Row { key: Bytes, cells: Cells }
    WideEvent { change: WideChange, token: WatchToken }
    Family { name: String, rule: Rule, aggregate: Option<Aggregate> }
    ReadStats { rows_seen: u64, rows_returned: u64, cells_seen: u64, cells_returned: u64 }
}

cases! {
    Piece { Cells(Row, bool), Reset, Scanned(Bytes) } else _;
    WideChange { Cells { key: Bytes, mutations: Vec<Mutation>, ts: Hlc }, Other(WatchChange) };
    Aggregate { Sum, Min, Max } else _;
    Filter { Pass, Block, Chain(Vec<Filter>), Interleave(Vec<Filter>), Condition(Box<[Filter; 3]>), Sink,
        RowKey(Bytes), Sample(f64), Family(String), Qualifier(Bytes), Columns { family: String, from:
        Bytes, to: Option<Bytes> }, Times { from_us: i64, to_us: Option<i64> }, Value(Bytes), Values {
        from: Bytes, to: Option<Bytes> }, Bits(Bytes), SkipCells(u32), CellsPerRow(u32),
        CellsPerColumn(u32), StripValue, Label(String) } else _;
    Time { Server, Exact(i64), About(i64) } else _;
    Mutation { Set { family: String, qualifier: Bytes, time: Time, value: Bytes }, Aggregate { family:
        String, qualifier: Bytes, time: Time, input: i64 }, DeleteColumn { family: String, qualifier:
        Bytes, from_us: i64, to_us: Option<i64> }, DeleteFamily(String), DeleteRow } else _;
    Modify { Append { family: String, qualifier: Bytes, value: Bytes }, Increment { family: String,
        qualifier: Bytes, amount: i64 } } else _;
    Rule { Never, Versions(u32), AgeUs(i64), Union(Vec<Rule>), Intersection(Vec<Rule>) } else _;
}

implements! {
    Cell, Row, Piece, RowWrite, WideEvent, WideChange, Family, Mutation, Modify: [Clone + Eq + Debug];
    CellRef, Aggregate, Time: [Copy + Eq + Debug];
    Cells: [Clone + Default];
    CellIter, WideTable: [Clone + Debug];
    ReadRows: [Clone + Debug + Default];
    Families, Rule: [Clone + Eq + Debug + Default];
    Filter: [Clone + PartialEq + Debug + Default];
    ReadStats: [Copy + Eq + Debug + Default];
}

limits! {
    ROW_KEY_BYTES_MAX, QUALIFIER_BYTES_MAX, VALUE_BYTES_MAX, MUTATIONS_MAX, FAMILY_NAME_BYTES_MAX,
        FAMILIES_MAX, RULE_PARTS_MAX, DEPTH_MAX, FILTER_PARTS_MAX, PATTERN_BYTES_MAX,
        PATTERN_MEMORY_BYTES_MAX, LABEL_BYTES_MAX, COPIES_OF_CELL_MAX, COPIES_BYTES_MAX: usize;
    TOKEN_KEPT_MS: u64;
}

fn watch(table: WideTable, watch: Watch) -> Result<impl Stream<Item = Result<WideEvent>> + Unpin + Send> {
    table.watch(watch)
}

fn families(families: &Families) -> impl Iterator<Item = &Family> {
    families.iter()
}
