//! Views and defaults that earlier releases have stored keep their answers, although no statement may now have their text.

use super::{in_session, run};
use ebla_client::{Client, v1};
use ebla_sql::Session;
use serde_json::{Value, json};

const TABLE: &str = r#"CREATE TABLE t (id bigint PRIMARY KEY, n int, s text, u numeric, j json, tags text[]);
    INSERT INTO t VALUES (1, 5, '5', 1.25, '{"a": 1}', '{a,b}'), (2, 7, '8', 2.5, '{"a": 2}', '{c}')"#;

/// The query of a view that was created with `ebla.lenient`, and its rows as text.
const VIEWS: &[(&str, &[&str])] = &[
    ("SELECT count(*) FROM t GROUP BY 'a' ORDER BY NULL", &["2"]),
    (
        "SELECT to_date('2020-03-0' || s, '%F'), date_bin('2 months', timestamp '2020-04-04', '2000-01-01')
        FROM t WHERE s <=> 4 + 4",
        &["2020-03-08|2020-03-01 00:00:00"],
    ),
    (
        "SELECT 1700000000000001::timestamp, n::date, u::bool, true::bigint, tags::json, (j -> 'a')::int, '[1,2]'::int[]
        FROM t WHERE id = 1",
        &[r#"2023-11-14 22:13:20.000001|1970-01-06|true|1|["a","b"]|1|{1,2}"#],
    ),
    (
        "SELECT n <=> NULL, n!=-1, n>-1, n == 5, n XOR 1, 1_000, j -> 'a' > 0, tags ->> 0 FROM t WHERE id = 1",
        &["false|true|true|true|4|1000|true|a"],
    ),
    (
        "SELECT s IN (SELECT n FROM t), s IS DISTINCT FROM n, n = ANY (ARRAY['5']), n = ANY (ARRAY[]), nullif(s, 5),
        CASE s WHEN 5 THEN n ELSE 'none' END FROM t ORDER BY id",
        &["true|false|true|false|NULL|5", "false|true|false|false|8|none"],
    ),
    ("SELECT n FROM t UNION SELECT 'all' ORDER BY 1", &["5", "7", "all"]),
    (
        "SELECT power(s, 2), extract(year FROM '2020-03-04'), to_json('a'), lag(n, id - 1) OVER (ORDER BY id)
        FROM t ORDER BY id",
        &[r#"25|2020|"a"|5"#, r#"64|2020|"a"|5"#],
    ),
    ("SELECT array_agg(tags ORDER BY id) FROM t", &["{{a,b},{c}}"]),
    ("SELECT s, sum(n) AS n FROM t GROUP BY s ORDER BY -n", &["8|7", "5|5"]),
    (
        "WITH RECURSIVE r(a) AS (SELECT 0 UNION ALL SELECT a + id FROM r, t WHERE a < 2 AND id = 2)
        SELECT a FROM r ORDER BY a",
        &["0", "2"],
    ),
    (
        "SELECT g, id FROM generate_series(4, 8, 2) g ASOF JOIN t MATCH_CONDITION (g >= n) ORDER BY g",
        &["4|NULL", "6|1", "8|2"],
    ),
    (
        r"SELECT 86400 * 1000 * 365, s ~ '\p{N}', round(u::float8 + 1, 0), extract(hour FROM n::date), +n::date,
        public.upper(s), CASE WHEN n THEN s END FROM t WHERE id = 1",
        &["31536000000|true|2|0|1970-01-06|5|5"],
    ),
];

/// Changes the stored definition of a table that contains `text`.
async fn rewrite(client: &Client, table: &str, text: &str, change: impl FnOnce(&str) -> String) {
    let stored = client.admin().table(table).await.unwrap();
    let has_text = |it: &&v1::Definition| String::from_utf8_lossy(&it.content).contains(text);
    let mut definition = stored.definitions.iter().find(has_text).unwrap().clone();
    definition.content = change(str::from_utf8(&definition.content).unwrap()).into();
    let request = v1::DefineRequest { table: table.to_owned(), definition: Some(definition), remove: false };
    client.admin().define(request).await.unwrap();
}

async fn fault(session: &mut Session, sql: &str, wanted: &[&str]) -> Option<String> {
    let got = run(session, sql).await;
    (!got.as_ref().is_ok_and(|rows| rows == wanted)).then(|| format!("got {got:?}\n  expected {wanted:?}"))
}

#[test]
fn views_keep_their_answers() {
    in_session(|mut session, client| async move {
        run(&mut session, TABLE).await.unwrap();
        let mut faults = Vec::new();
        for (sql, rows) in VIEWS {
            let columns = (0..rows[0].split('|').count()).map(|place| format!("s AS column_{place}"));
            let create = format!("CREATE VIEW v AS SELECT {} FROM t", Vec::from_iter(columns).join(", "));
            run(&mut session, &create).await.unwrap();
            rewrite(&client, "t", "column_0", |stored| {
                let mut view: Value = serde_json::from_str(stored).unwrap();
                (view["sql"], view["is_lenient"]) = (json!(sql), json!(true));
                view.to_string()
            })
            .await;
            faults.extend(
                fault(&mut session, "SELECT * FROM v", rows).await.map(|it| format!("{sql}\n  {it}")),
            );
            run(&mut session, "DROP VIEW v").await.unwrap();
        }
        faults
    });
}

#[test]
fn defaults_keep_their_values() {
    in_session(|mut session, client| async move {
        let create = "CREATE TABLE d (id int PRIMARY KEY, f float8 DEFAULT pi(), j json DEFAULT to_json(2))";
        run(&mut session, create).await.unwrap();
        let released =
            |rules: &str| rules.replace("pi()", "round(1.26::float8, 1)").replace("to_json(2)", "1 + 2");
        rewrite(&client, "d", "pi()", released).await;
        let mut faults = Vec::new();
        for write in [
            "INSERT INTO d (id) VALUES (1)",
            "INSERT INTO d VALUES (2, DEFAULT, DEFAULT)",
            "INSERT INTO d (id) SELECT 3",
            "UPDATE d SET f = DEFAULT, j = DEFAULT WHERE id = 1",
        ] {
            let got = fault(&mut session, &format!("{write} RETURNING f, j"), &["1.3|3"]).await;
            faults.extend(got.map(|it| format!("{write}\n  {it}")));
        }
        faults
    });
}
