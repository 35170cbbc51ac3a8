-- Each line is one message, with an answer that depends on no clock and no plan. A release keeps those that it answers.
CREATE TABLE t (id bigint PRIMARY KEY, i int, f float8, n decimal(12,2), b boolean, s text, y bytea, d date, ts timestamp, tz timestamptz, j json, a int[], w text, sa text[])
INSERT INTO t VALUES (2, 3, 2.5, 1.25, true, '4', 'ab', '2020-03-04', '2020-03-04 05:06:07.5', '2020-03-04 05:06:07+00', '5', '{1,2}', 'héllo World', '{a,b}')
CREATE TABLE people (id int PRIMARY KEY, name varchar(20) NOT NULL, boss int)
INSERT INTO people VALUES (1,'a',NULL),(2,'b',1)

-- Since 0.3.0.
SELECT * FROM t
SELECT id + 1, f * 2, n + n, -i, id / 2, id % 2 FROM t
SELECT upper(w), length(w), md5(s), substr(w, 2, 3), w || s, w LIKE 'h%', w ~ 'l+' FROM t
SELECT d + interval '36 hours', date_trunc('day', ts), to_char(ts, 'YYYY-MM-DD'), ts::date FROM t
SELECT a[1], cardinality(a), 2 = ANY (a), j ->> 'a', to_json(w) FROM t
SELECT count(*), sum(i), sum(n), min(d), string_agg(s, ','), array_agg(i) FROM t
SELECT i + 1 FROM t
SELECT n / 3 FROM t
SELECT extract(year FROM d) FROM t
SELECT w ~ '\bWorld' FROM t
SELECT p.name, count(q.id) FROM people p LEFT JOIN people q ON q.boss = p.id GROUP BY 1 ORDER BY 1
SELECT id, rank() OVER w, lag(name) OVER w FROM people WINDOW w AS (ORDER BY id) ORDER BY id
SELECT id FROM people WHERE id NOT IN (SELECT boss FROM people)
INSERT INTO people VALUES (2, 'c', 1) ON CONFLICT (id) DO UPDATE SET name = excluded.name RETURNING *
BEGIN; DELETE FROM people WHERE id = 2; ROLLBACK; SELECT count(*) FROM people
SELECT column_name::text FROM information_schema.columns WHERE table_name = 'people' ORDER BY ordinal_position

-- Since 0.4.0.
CREATE TYPE mood AS ENUM ('sad', 'glad')
CREATE TABLE pets (id serial PRIMARY KEY, owner int REFERENCES people ON DELETE CASCADE, mood mood DEFAULT 'glad', legs smallint CHECK (legs >= 0))
INSERT INTO pets (owner, legs) VALUES (1, 4), (2, 2) RETURNING id, mood::text, legs
WITH gone AS (DELETE FROM people WHERE id = 2 RETURNING name) SELECT * FROM gone
SELECT id, mood > 'sad' FROM pets FOR UPDATE
SELECT jsonb_set('{"a": 1}', '{b}', j::jsonb), jsonb_path_query_first('[1, 2]', '$[last]') FROM t
SELECT tz AT TIME ZONE 'Asia/Tokyo', age(ts, '2000-01-01'), to_char(n, '990.0') FROM t
SELECT w ~ '\yWorld', regexp_split_to_array(w, '\s'), format('%I', w) FROM t

-- Since 0.5.0.
CREATE SCHEMA archive
CREATE TABLE archive.seasons (year int PRIMARY KEY, winner text UNIQUE, goals int)
CREATE INDEX by_goals ON archive.seasons (goals DESC) WHERE goals > 0
INSERT INTO archive.seasons VALUES (1, 'Mari', 7), (2, 'Ur', 0), (3, 'Kish', 9)
SET search_path = archive, public; SELECT year, current_schema() FROM seasons WHERE goals > 0 ORDER BY goals DESC
SELECT 'seasons'::regclass::text, has_table_privilege('seasons', 'SELECT'), pg_get_indexdef('by_goals'::regclass)
