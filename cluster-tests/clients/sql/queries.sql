SELECT * FROM orders
SELECT id, id, o.*, 1, 1 FROM orders o WHERE id < 0
SELECT 7 / 2, -7 / 2, -7 % 3, 7 / 2.0, 1.0 / 3, 2 / 3.0, 2 ^ 10, 0.1 + 0.2 = 0.3, 1e3 + 1, - - 1, NULL + 1
SELECT 1>-1, -2>=-1, 1<>-1, 1>+1, 1<-1, 2*-1
SELECT interval '02:00:01.5', interval '1 day -02:30', '-1 day +23:00:00'::interval
SELECT 'A0EEBC999C0B4EF8BB6D6BB9BD380A11'::uuid::text
SELECT 9223372036854775807 + 1
SELECT id * 9223372036854775807 FROM orders
SELECT -(-9223372036854775807 - 1)
SELECT abs(-9223372036854775807 - 1)
SELECT qty + 2147483647::int FROM orders
SELECT 1 / 0
SELECT weight / 0 FROM orders
SELECT total % 0 FROM orders
SELECT 1e30::float8 ^ 20
SELECT 'x'::int
SELECT 3000000000::int
SELECT 1000::numeric(3, 1)
SELECT '2026-02-30'::date
SELECT sqrt(-1)
SELECT ln(0)
SELECT (SELECT id FROM orders)
SELECT nothing FROM orders
SELECT id, count(*) FROM orders
SELECT 2.5::int, -2.5::int, 2.5::float8::int, 3.7::float8::bigint, 1.005::numeric(5, 2), ' 12 '::int, true::int
SELECT round(2.5), round(-2.345, 2), ceil(1.2), floor(-1.2), trunc(1.99), abs(-1.5), mod(7, 3), sign(-3), power(2, 3), power(2, -1), log(100), round(2.5::float8)
SELECT sum(9223372036854775807) FROM orders
SELECT sum(qty) / 7, sum(id) / 7, sum(qty * 2) / 7, avg(qty), avg(total), avg(weight ORDER BY id), sum(total * total * total) FROM orders
SELECT count(*), count(qty), sum(qty), avg(qty), min(note), max(day) FROM orders WHERE id > 100000
SELECT region, count(DISTINCT qty), sum(DISTINCT qty), avg(DISTINCT qty), count(*) FILTER (WHERE paid) FROM orders GROUP BY 1
SELECT region, sum(total) FILTER (WHERE qty > 2), count(*) FROM orders GROUP BY region HAVING sum(total) > 0 ORDER BY sum(total) DESC
SELECT region, count(*) FROM orders GROUP BY 1 ORDER BY count DESC, 1
SELECT region, sum(total) AS total FROM orders GROUP BY 1 HAVING sum(total) > 0 ORDER BY total
SELECT region, paid, count(*) FROM orders GROUP BY ROLLUP (region, paid)
SELECT region, string_agg(note, ',' ORDER BY id), array_agg(qty ORDER BY id), bool_or(paid), stddev(weight ORDER BY id) FROM orders GROUP BY 1
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY qty) FROM orders
SELECT qty + 1, qty::text, count(*) FROM orders GROUP BY qty + 1, qty
SELECT DISTINCT qty % 3, paid FROM orders
SELECT DISTINCT ON (region) region, id FROM orders ORDER BY region, id DESC
SELECT id FROM orders ORDER BY qty DESC, id OFFSET 3 FETCH FIRST 4 ROWS ONLY
SELECT id FROM orders ORDER BY region, id LIMIT 70
SELECT id::text FROM orders ORDER BY id LIMIT 20
SELECT id, CASE WHEN qty <> 0 THEN 10 / qty END, CASE qty WHEN 1 THEN 1 ELSE 2.5 END / 2, coalesce(qty, 0.5) * 3, nullif(qty, 1), greatest(qty, 2) FROM orders
SELECT CASE WHEN false THEN 1 / 0 ELSE 1 END, coalesce(1, 1 / 0)
SELECT x / 2 FROM (SELECT 1 AS x UNION ALL SELECT 2.5) t
SELECT id, row_number() OVER w - 100, rank() OVER w, lag(qty) OVER w, sum(total) OVER w, avg(qty) OVER w FROM orders WINDOW w AS (PARTITION BY region ORDER BY id)
SELECT id, sum(qty) OVER (ORDER BY id ROWS BETWEEN 2 PRECEDING AND CURRENT ROW), ntile(4) OVER (ORDER BY id), count(*) OVER (ORDER BY qty) FROM orders
SELECT region, sum(total) / sum(sum(total)) OVER () FROM orders GROUP BY 1
SELECT * FROM orders o JOIN people p ON p.id = o.qty
SELECT p.name, count(o.id) FROM people p LEFT JOIN orders o ON p.id = o.qty AND o.paid GROUP BY 1
SELECT * FROM people FULL JOIN (SELECT id, qty FROM orders WHERE id < 3) o USING (id)
SELECT id FROM people RIGHT JOIN orders USING (id)
SELECT * FROM (SELECT qty, id FROM orders) o JOIN people USING (id)
SELECT a.id, b.id FROM people a, people b WHERE a.boss IS NOT DISTINCT FROM b.boss
SELECT id FROM people WHERE id NOT IN (SELECT boss FROM people)
SELECT id FROM people WHERE id NOT IN (SELECT boss FROM people) OR id = 2
SELECT id FROM people WHERE boss NOT IN (SELECT id FROM people WHERE id > 1)
SELECT id FROM people p WHERE id NOT IN (SELECT boss FROM people q WHERE q.id <= p.id)
SELECT id, boss IN (SELECT boss FROM people WHERE id < 3) FROM people
SELECT id FROM people WHERE id NOT IN (1, NULL) OR boss IN (2, NULL)
SELECT id FROM people WHERE id > ALL (SELECT boss FROM people) OR id < ANY (SELECT boss FROM people)
SELECT id FROM people p WHERE NOT EXISTS (SELECT 1 FROM people q WHERE q.boss = p.id)
SELECT id, (SELECT count(*) FROM orders o WHERE o.qty = p.id), (SELECT avg(total) FROM orders o WHERE o.qty = p.id) FROM people p
SELECT id FROM orders WHERE total > (SELECT avg(total) FROM orders)
SELECT id FROM people WHERE (boss, id) > (1, 2)
SELECT qty FROM orders INTERSECT SELECT boss FROM people
SELECT qty FROM orders EXCEPT SELECT boss FROM people
WITH RECURSIVE up AS (SELECT id, 0 AS depth FROM people WHERE boss IS NULL UNION ALL SELECT p.id, depth + 1 FROM people p JOIN up ON p.boss = up.id) SELECT * FROM up
WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 5) SELECT sum(n) FROM t
SELECT n, n * n FROM generate_series(1, 5) n
SELECT * FROM (VALUES (1, 'a'), (2.5, NULL)) t (x, y)
SELECT id, upper(region), md5(note), length(note), note || id, substr(note, 2, 2), replace(note, 'a', 'bb'), lpad(note, 6, '*'), position('a' IN note), concat(note, qty), split_part(note, ' ', 2) FROM orders
SELECT id FROM orders WHERE note ILIKE 'A%' OR note ~ '^b.*%' OR note LIKE '%\%'
SELECT 'abc' SIMILAR TO 'a%', 'abc' SIMILAR TO 'b', 'abcdef'::varchar(2), trim(both 'x' FROM 'xax'), '\x00ff'::bytea
SELECT id, day + 1, day - DATE '2026-01-01', day + interval '36 hours', placed - interval '1 month', placed - TIMESTAMP '2026-01-01' FROM orders
SELECT id, extract(year FROM day), extract(dow FROM day), extract(isodow FROM day), floor(extract(epoch FROM placed)), extract(second FROM placed), extract(month FROM day) / 2, date_trunc('week', placed), placed::date FROM orders
SELECT id, placed::text, paid::text, total::text, weight::text, to_char(placed, 'YYYY-MM-DD HH24:MI'), 'at ' || placed, 'w' || weight FROM orders
SELECT TIMESTAMP '9999-12-31 23:59:59' > '0001-01-01', TIMESTAMPTZ '2026-01-01 10:00+02', TIME '10:30', interval '1 day 2 hours'
SELECT id FROM orders WHERE placed BETWEEN '2026-01-03' AND now() + interval '100 years' AND day <> '2026-01-05' AND qty < '10' AND weight > 0.1
SELECT id, doc -> 'a', doc ->> 'b', doc -> 'a' ->> 0, (doc ->> 'n')::int + 1, tags[1], tags[0], tags[-1], cardinality(tags), 'x' = ANY (tags) FROM orders
SELECT id, unnest(tags) FROM orders WHERE id = ANY ('{1,2,3,4}') OR tags @> ARRAY['y z']
SELECT json_build_object('a', 1, 'b', 'x'), to_json('x'::text), ARRAY[1, NULL]
SELECT count(*) FROM orders WHERE -weight * 0 = 0
SELECT * FROM people LEFT JOIN (SELECT id, qty FROM orders WHERE id < 3) o USING (id) WHERE id > 1 ORDER BY id
SELECT id, o.id, qty FROM people LEFT JOIN (SELECT id, qty FROM orders WHERE id < 3) o USING (id)
SELECT o.*, name FROM people p JOIN orders o USING (id)
SELECT p.*, qty FROM people p JOIN orders o USING (id)
SELECT id, count(*) FROM people FULL JOIN orders USING (id) GROUP BY id
SELECT id, (boss, id) <= (1, 2), (boss, id) NOT IN ((1, 2), (2, NULL)) FROM people
SELECT placed::date, count(*) FROM orders GROUP BY 1 ORDER BY placed
SELECT regexp_replace(note, 'a(.)', '\1', 'g'), array_length(tags, 1), TIMESTAMP '2026-01-01 10:00+02' FROM orders
SELECT id, (SELECT upper(name) FROM people q WHERE q.id = p.boss) FROM people p
SELECT (SELECT name FROM people q WHERE q.boss = p.id) FROM people p
SELECT (SELECT name FROM people q WHERE q.boss = p.id) FROM people p WHERE id > 1
SELECT id, CASE WHEN qty > 0 THEN 10 / qty END, CASE WHEN qty > 1 THEN 10 / qty + 1 END FROM orders
SELECT sum(10 / qty) FILTER (WHERE qty > 0) FROM orders
SELECT count(*) FROM orders WHERE weight::int = 2 OR total::int = 12 OR placed::date = '2026-01-04' OR qty::text = '01'
SELECT id FROM orders WHERE total::numeric(12, 1) = round(total, 1) AND qty::bool
SELECT 1e300::float8, 1.5e-300::float8, 1e10, 12345678901234567890 + 1
SELECT qty FROM orders INTERSECT ALL SELECT boss FROM people
SELECT id, (SELECT name FROM people q WHERE q.id = p.boss) FROM people p
SELECT id, (SELECT count(*) FROM people q WHERE q.id < p.id) FROM people p
SELECT id, (SELECT id FROM orders WHERE qty = p.id ORDER BY 1 LIMIT 1) FROM people p
SELECT id FROM people p WHERE EXISTS (SELECT count(*) FROM people q WHERE q.boss = p.id)
SELECT id FROM people p WHERE EXISTS (SELECT 1 FROM people q WHERE q.boss = p.id OFFSET 1)
SELECT id FROM people p WHERE 0 IN (SELECT count(*) FROM people q WHERE q.boss = p.id)
SELECT p.id, n FROM people p, LATERAL (SELECT count(*) AS n FROM people q WHERE q.boss = p.id) l
SELECT id, tag FROM orders, unnest(tags) tag
SELECT id FROM people WHERE (boss, id) IN ((1, 2), (NULL, 1))
SELECT id, day + qty * interval '1 day' FROM orders
SELECT substring('abc' FROM 'b.')
WITH r AS (SELECT random() AS x) SELECT a.x = b.x FROM r a, r b
SELECT ARRAY[[1, NULL, 3], [4, 5, 6]], '{{{a}},{{b}}}'::text[], (ARRAY[[1.5]])[2:]
