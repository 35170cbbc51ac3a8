//! Short statements by key, in each protocol mode of `pgbench`. Both databases have one copy, and sync each commit.

use super::postgres::Load;
use super::{Bench, median};
use anyhow::Result;

const COLUMNS: &str = "id bigint, balance integer, name text";
const MODES: [&str; 3] = ["simple", "extended", "prepared"];
const TABLETS: u64 = 1_000;
const PAIRS: usize = 3;

/// The distance between the keys of loaded rows. Inserted rows lie at random places between them.
const STEP: u64 = 1_000_000_000_000;

/// `{t}` is the table.
const STATEMENTS: [(&str, &str); 6] = [
    ("`SELECT`", "SELECT * FROM {t} WHERE id = :key"),
    ("ten rows of a range", "SELECT * FROM {t} WHERE id >= :key ORDER BY id LIMIT 10"),
    ("`UPDATE`", "UPDATE {t} SET balance = balance + :amount WHERE id = :key"),
    (
        "`ON CONFLICT`",
        "INSERT INTO {t} VALUES (:key, :amount) ON CONFLICT (id) DO UPDATE SET balance = excluded.balance",
    ),
    ("`INSERT`", "INSERT INTO {t} VALUES (:new, :amount, 'a new account')"),
    ("with `RETURNING`", "INSERT INTO {t} VALUES (:new, :amount, 'a new account') RETURNING id"),
];

impl Bench<'_> {
    pub(super) async fn statements(&self) -> Result<()> {
        self.load_accounts("accounts", 1)?;
        self.load_accounts("spread", TABLETS)?;
        self.theirs(&format!("CREATE TABLE accounts ({COLUMNS}, PRIMARY KEY (id))"))?;
        self.theirs(&self.filling("accounts"))?;
        self.theirs("VACUUM ANALYZE accounts")?;
        self.dev.settle().await?;
        println!("| Statement | Connections | {} | {TABLETS} tablets |", MODES.join(" | "));
        println!("|---|---:|---:|---:|---:|---:|");
        let (ours, theirs) = ((&*self.address, "accounts"), (&*self.postgres.address, "accounts"));
        for ((name, sql), clients) in STATEMENTS.into_iter().flat_map(|it| [(it, 1), (it, 16)]) {
            let mut cells = Vec::new();
            for mode in MODES {
                cells.push(self.compare(sql, Load { mode, clients }, [ours, theirs])?);
            }
            cells.push(self.compare(sql, Load { mode: MODES[0], clients }, [(ours.0, "spread"), ours])?);
            println!("| {name} | {clients} | {} |", cells.join(" | "));
        }
        println!(
            "\nStatements per second, and the ratio to PostgreSQL; in the last column, to one tablet.\n"
        );
        Ok(())
    }

    pub(super) fn accounts(&self) -> u64 {
        ((1e6 * self.args.scale) as u64).clamp(TABLETS, i64::MAX.cast_unsigned() / STEP - 1)
    }

    fn filling(&self, table: &str) -> String {
        format!(
            "INSERT INTO {table} SELECT n * {STEP}, 0, md5(n::text) FROM generate_series(1, {}) n",
            self.accounts()
        )
    }

    fn load_accounts(&self, table: &str, tablets: u64) -> Result<()> {
        let split = |tablet| format!("--split-at={:019}", self.accounts() * tablet / tablets * STEP);
        let splits: Vec<_> = (1..tablets).map(split).collect();
        let create = ["table", "create", table, "--split-load=0", "--timeout=60s"];
        self.ebla(&create.into_iter().chain(splits.iter().map(String::as_str)).collect::<Vec<_>>())?;
        self.ebla(&["schema", "set", table, "--columns", COLUMNS, "--key", "{id:19}"])?;
        self.ebla(&["sql", "--partial", "--timeout=1h", &self.filling(table)]).map(drop)
    }

    /// Each side has an address and a table.
    fn compare(&self, sql: &str, load: Load, sides: [(&str, &str); 2]) -> Result<String> {
        let (script, accounts) = (self.place.join("statement.sql"), self.accounts());
        let variables = format!(
            "\\set key random(1, {accounts}) * {STEP}\n\\set new :key + random(1, {STEP} - 1)\n\\set amount random(-99, 99)"
        );
        let rate = |(address, table)| {
            std::fs::write(&script, format!("{variables}\n{};\n", sql.replace("{t}", table)))?;
            self.postgres.rate(
                address,
                &[
                    "-T",
                    "1",
                    "-M",
                    load.mode,
                    "-c",
                    &load.clients.to_string(),
                    "-f",
                    &script.to_string_lossy(),
                ],
            )
        };
        let pairs = (0..PAIRS).map(|_| Ok([rate(sides[0])?, rate(sides[1])?]));
        let [first, second] = median(pairs.collect::<Result<_>>()?);
        Ok(format!("{first:.0} ({:.2})", first / second))
    }
}
