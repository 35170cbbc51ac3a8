//! Tables and queries derived from TPC-H, a benchmark of the Transaction Processing Performance Council. The crate
//! `tpchgen` has the generator and the texts. The results are not comparable to published TPC-H results.

use std::fmt::Display;
use std::io::{self, Write};
use tpchgen::generators as rows;

/// Name, prefix of its columns, columns of its key, and all columns. One without a type is text.
const TABLES: [(&str, &str, &str, &str); 8] = [
    ("region", "r", "regionkey", "regionkey:int name comment"),
    ("nation", "n", "nationkey", "nationkey:int name regionkey:int comment"),
    ("supplier", "s", "suppkey", "suppkey:int name address nationkey:int phone acctbal:money comment"),
    (
        "customer",
        "c",
        "custkey",
        "custkey:int name address nationkey:int phone acctbal:money mktsegment comment",
    ),
    ("part", "p", "partkey", "partkey:int name mfgr brand type size:int container retailprice:money comment"),
    ("partsupp", "ps", "partkey suppkey", "partkey:int suppkey:int availqty:int supplycost:money comment"),
    (
        "orders",
        "o",
        "orderkey",
        "orderkey:int custkey:int orderstatus totalprice:money orderdate:date orderpriority clerk shippriority:int comment",
    ),
    (
        "lineitem",
        "l",
        "orderkey linenumber",
        "orderkey:int partkey:int suppkey:int linenumber:int quantity:money extendedprice:money discount:money tax:money \
         returnflag linestatus shipdate:date commitdate:date receiptdate:date shipinstruct shipmode comment",
    ),
];

/// The values with which the specification validates each query.
const PARAMETERS: [&str; 22] = [
    "90",
    "15,BRASS,EUROPE",
    "BUILDING,1995-03-15",
    "1993-07-01",
    "ASIA,1994-01-01",
    "1994-01-01,0.06,24",
    "FRANCE,GERMANY",
    "BRAZIL,AMERICA,ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY,0.0001",
    "MAIL,SHIP,1994-01-01",
    "special,requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45,MEDIUM POLISHED,49,14,23,45,19,3,36,9",
    "Brand#23,MED BOX",
    "300",
    "Brand#12,Brand#23,Brand#34,1,10,20",
    "forest,1994-01-01,CANADA",
    "SAUDI ARABIA",
    "13,31,23,29,30,18,17",
];

/// The text of each query.
pub fn queries() -> impl Iterator<Item = (i32, String)> {
    (1..).zip(PARAMETERS).map(|(number, values)| {
        let template = tpchgen::q_and_a::queries::query(number)
            .unwrap_or_default()
            .replace("day (3)", "day")
            .replace(":s", "");
        let values: Vec<_> = (1..).zip(values.split(',')).collect();
        let sql = values
            .iter()
            .rev()
            .fold(template, |sql, (place, value)| sql.replace(&format!(":{place}"), value));
        // Q15 compares two sums. Those of doubles depend on the order of the rows.
        (number, if number == 15 { sql.replace("l_discount))", "l_discount))::decimal(20,4)") } else { sql })
    })
}

pub struct Table {
    pub name: &'static str,
    pub key: Vec<String>,
    columns: Vec<(String, &'static str)>,
}

pub fn tables() -> [Table; 8] {
    TABLES.map(|(name, prefix, key, columns)| {
        let columns = columns.split(' ').map(|column| column.split_once(':').unwrap_or((column, "text")));
        let key = key.split(' ').map(|name| format!("{prefix}_{name}")).collect();
        Table { name, key, columns: columns.map(|(name, kind)| (format!("{prefix}_{name}"), kind)).collect() }
    })
}

impl Table {
    /// Its columns in SQL. Amounts have the type `money`.
    pub fn declaration(&self, money: &str) -> String {
        self.columns
            .iter()
            .map(|(name, kind)| format!("{name} {}", kind.replace("money", money)))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// A file that declares it as the message `google.type.Row`.
    pub fn proto(&self) -> String {
        let kind = |kind: &str| {
            kind.replace("int", "int64")
                .replace("money", "double")
                .replace("text", "string")
                .replace("date", "Date")
        };
        let fields: String = self
            .columns
            .iter()
            .zip(1..)
            .map(|((name, of), number)| format!("{} {name} = {number}; ", kind(of)))
            .collect();
        format!(
            r#"syntax = "proto3"; package google.type; message Date {{ int32 year = 1; int32 month = 2; int32 day = 3; }} message Row {{ {fields}}}"#
        )
    }

    /// Writes its rows, below a header and with `|` between cells.
    pub fn generate(&self, scale: f64, out: &mut impl Write) -> io::Result<()> {
        fn write(out: &mut impl Write, mut rows: impl Iterator<Item = impl Display>) -> io::Result<()> {
            rows.try_for_each(|row| writeln!(out, "{}", row.to_string().trim_end_matches('|')))?;
            out.flush()
        }
        writeln!(
            out,
            "{}",
            self.columns.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join("|")
        )?;
        match self.name {
            "region" => write(out, rows::RegionGenerator::new(scale, 1, 1).iter()),
            "nation" => write(out, rows::NationGenerator::new(scale, 1, 1).iter()),
            "supplier" => write(out, rows::SupplierGenerator::new(scale, 1, 1).iter()),
            "customer" => write(out, rows::CustomerGenerator::new(scale, 1, 1).iter()),
            "part" => write(out, rows::PartGenerator::new(scale, 1, 1).iter()),
            "partsupp" => write(out, rows::PartSuppGenerator::new(scale, 1, 1).iter()),
            "orders" => write(out, rows::OrderGenerator::new(scale, 1, 1).iter()),
            _ => write(out, rows::LineItemGenerator::new(scale, 1, 1).iter()),
        }
    }
}
