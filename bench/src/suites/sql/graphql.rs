//! A page of orders with their lines, by GraphQL and as a join through `/v1/sql`.

use super::{Bench, median};
use crate::http::Connection;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::time::Instant;

const PAGE: u64 = 100;
const LINES: u64 = 5;
const PAIRS: u64 = 200;

const QUERY: &str = "query ($after: Int) { shop_ordersCollection(filter: {id: {gt: $after}}, first: 100) {
    edges { node { id customer shop_linesCollection { edges { node { line product price } } } } } } }";

const JOIN: &str = "SELECT id, customer, line, product, price
    FROM (SELECT * FROM shop_orders WHERE id > $1 ORDER BY id LIMIT 100) AS page
    LEFT JOIN shop_lines ON order_id = id ORDER BY id, line";

impl Bench<'_> {
    pub(super) async fn graphql(&self, web: &str) -> Result<()> {
        let orders = ((self.args.scale * 1e5) as u64).max(2 * PAGE);
        let script = format!(
            "CREATE TABLE shop_orders (id int PRIMARY KEY, customer text);
             CREATE TABLE shop_lines (order_id int, line int, product text, price numeric(8,2), PRIMARY KEY (order_id, line));
             INSERT INTO shop_orders SELECT n, md5(n::text) FROM generate_series(1, {orders}) n;
             INSERT INTO shop_lines SELECT n, l, md5((n * l)::text), n % 9999 / 100.0
                 FROM generate_series(1, {orders}) n, generate_series(1, {LINES}) l;
             ALTER TABLE shop_lines ADD FOREIGN KEY (order_id) REFERENCES shop_orders"
        );
        script
            .split(';')
            .try_for_each(|sql| self.ebla(&["sql", "--partial", "--timeout=10m", sql]).map(drop))?;
        self.dev.settle().await?;
        let (mut connection, mut pairs) = (Connection::open(web).await?, Vec::new());
        for pair in 0..PAIRS {
            let (after, mut millis) = (pair * (orders - PAGE) / PAIRS, [0.0; 2]);
            let requests = [
                ("POST /v1/graphql", json!({ "query": QUERY, "variables": { "after": after } })),
                ("POST /v1/sql", json!({ "sql": JOIN, "params": [after] })),
            ];
            // The second request finds the rows in the cache.
            for side in if pair % 2 == 0 { [0, 1] } else { [1, 0] } {
                let ((route, body), began) = (&requests[side], Instant::now());
                let result: Value = connection.call(route, &body.to_string()).await?;
                millis[side] = began.elapsed().as_secs_f64() * 1e3;
                let lines = result["rows"]
                    .as_array()
                    .map_or_else(|| result.to_string().matches("price").count(), Vec::len);
                ensure!(
                    lines as u64 == PAGE * LINES,
                    "{route} gives {lines} lines: {:.300}",
                    result.to_string()
                );
            }
            pairs.push(millis);
        }
        let [graphql, sql] = median(pairs);
        println!(
            "{PAGE} of {orders} orders with their lines: {graphql:.1} ms by GraphQL, {sql:.1} ms by SQL, ratio {:.2}",
            graphql / sql
        );
        Ok(())
    }
}
