"""Queries, mutations, names and limits."""

import json
import random
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote
from urllib.request import urlopen

import graphql
import pytest

from harness import ROOT, Dev, meanwhile, shared, size, wait

from . import Api, column

TABLES = """
CREATE TABLE owners (id int PRIMARY KEY, name text NOT NULL);
CREATE TABLE items (id int PRIMARY KEY, owner bigint REFERENCES owners, n int, word text, price numeric);
INSERT INTO owners SELECT i, 'o' || i FROM generate_series(0, 4) i;
INSERT INTO items SELECT i, nullif(abs(i) % 4, 0), nullif(i % 3, 2), (ARRAY['a', 'ab', 'B''%'])[abs(i) % 5], i % 7 * .5
FROM generate_series(-9, 30) i;
CREATE VIEW cheap AS SELECT n, word FROM items WHERE price < 1
"""
VALUES = {"id": [-3, 4, 20], "n": [-1, 0, 1], "word": ["a", "ab", "B'%"], "price": ["0.50", "1", "-1.5"]}
SIGNS = {"eq": "=", "neq": "<>", "lt": "<", "lte": "<=", "gt": ">", "gte": ">="}


def start():
    dev = Dev()
    dev.sql = dev.connect().execute
    dev.sql(TABLES)
    return dev


@pytest.fixture
def sql():
    return shared(start).sql


@pytest.fixture
def api():
    return Api(shared(start).web)


def condition(rng, depth):
    """A filter and its SQL."""
    name = rng.choice(list(VALUES))
    value = rng.choice(VALUES[name])
    literal = "'" + str(value).replace("'", "''") + "'"
    match rng.choice([*SIGNS, "in", "is", "text", *["and", "or", "or", "not"] * 2 * depth]):
        case "and" | "or" as op:
            (a, left), (b, right) = condition(rng, depth - 1), condition(rng, depth - 1)
            return {op: [a, b, {}]}, f"({left} {op} {right})"
        case "not":
            inner, text = condition(rng, depth - 1)
            return {"not": inner}, f"NOT ({text})"
        case "in":
            return {name: {"in": [value, VALUES[name][0]]}}, f"{name} IN ({literal}, '{VALUES[name][0]}')"
        case "is":
            return {name: {"is": "NOT_NULL"}}, f"{name} IS NOT NULL"
        case "text":
            tests = {"startsWith": "a", "like": "a%", "ilike": "A%", "regex": "^a", "iregex": "^A"}
            return {"word": dict([rng.choice(list(tests.items()))])}, "left(word, 1) = 'a'"
        case op:
            return {name: {op: value}}, f"{name} {SIGNS[op]} {literal}"


@pytest.mark.parametrize("seed", range(size(12, 24)))
def test_generated_pages_equal_their_sql(api, sql, seed):
    rng, is_nested, is_backward = random.Random(seed), seed & 1, seed & 2
    where, text = condition(rng, 2)
    keys = [
        (it, rng.choice(["Asc", "Desc"]), rng.choice(["First", "Last"])) for it in rng.sample(list(VALUES), seed % 3)
    ]
    order = "".join(f"{name} {way} NULLS {nulls}, " for name, way, nulls in keys)
    expected = [
        row[0] for row in sql(f"SELECT id FROM items WHERE {text} {'AND owner = 1' * is_nested} ORDER BY {order}id")
    ]
    count, start, cursor, ahead, behind = (
        ("last", "before", "startCursor", "hasPreviousPage", "hasNextPage")
        if is_backward
        else ("first", "after", "endCursor", "hasNextPage", "hasPreviousPage")
    )
    field = f"""itemsCollection(filter: $f, orderBy: $o, {count}: {3 if is_nested else 7}, {start}: $c)
        {{ totalCount pageInfo {{ {cursor} {ahead} {behind} }} edges {{ node {{ id }} }} }}"""
    if is_nested:
        field = f"ownersCollection {{ edges {{ node {{ {field} }} }} }}"
    variables, found = {"f": where, "o": [{name: f"{way}Nulls{nulls}"} for name, way, nulls in keys]}, []
    while True:
        page = api.one(f"query ($f: itemsFilter, $o: [itemsOrderBy!], $c: Cursor) {{ {field} }}", **variables)
        page = column(page, "itemsCollection")[1] if is_nested else page
        assert (page["totalCount"], page["pageInfo"][behind]) == (len(expected), bool(found))
        found = column(page, "id") + found if is_backward else found + column(page, "id")
        assert page["pageInfo"][ahead] == (len(found) < len(expected))
        if not page["pageInfo"][ahead]:
            break
        variables["c"] = page["pageInfo"][cursor]
    assert found == expected


def test_statements_depend_only_on_the_shape(api):
    def statements():
        with urlopen(f"http://{api.web}/metrics") as page:
            return int(re.search(rb"^ebla_sql_statements_total (\d+)", page.read(), re.MULTILINE)[1])

    for first in 1, 40:
        before = statements()
        nested = "owner owners { id itemsCollection(first: 2, offset: 1) { edges { node { owner } } } }"
        page = api.one(f"{{ itemsCollection(first: {first}) {{ edges {{ node {{ {nested} }} }} }} }}")
        assert statements() - before == 3
        for key, parent in zip(column(page, "owner"), column(page, "owners"), strict=True):
            assert column(parent["itemsCollection"], "owner") == [key] * 2 if key else parent is None


def test_fragments_directives_and_node_ids(api):
    node = api.one("{ ownersByPk(id: 1) { nodeId } }")["nodeId"]
    query = """query ($id: ID!, $no: Boolean = false) { node(nodeId: $id) { __typename ...A ... on items { n } } }
        fragment A on Node { ... on owners { name @include(if: $no) k: id c: itemsCollection { a: totalCount } } ...B }
        fragment B on owners { c: itemsCollection { __typename } }"""
    merged = {"a": 11, "__typename": "itemsConnection"}
    assert list(api.one(query, id=node).items()) == [("__typename", "owners"), ("k", 1), ("c", merged)]
    assert api.column(f'ownersCollection(filter: {{nodeId: {{eq: "{node}"}}}})', "id") == [1]
    assert api.one("{ ownersByPk(id: 9) { id } }") is None
    query = "query ($n: Int) { ownersCollection(filter: {id: {eq: $n}}) { totalCount } }"
    assert [api.one(query, **given)["totalCount"] for given in ({}, {"n": None}, {"n": 1})] == [5, 0, 1]


def test_long_filters(api):
    query = "query ($f: itemsFilter) { itemsCollection(filter: $f) { totalCount } }"
    for long in {"id": {"in": list(range(3000))}}, {"or": [{"id": {"eq": n}} for n in range(100)]}:
        assert api.one(query, f=long) == {"totalCount": 31}


def test_views_have_pages(api, sql):
    cursor = api.one("{ cheapCollection(first: 3) { pageInfo { endCursor } } }")["pageInfo"]["endCursor"]
    expected = [row[0] for row in sql("SELECT word FROM cheap ORDER BY n, word OFFSET 3")]
    assert api.column(f'cheapCollection(after: "{cursor}")', "word") == expected
    sql("CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM items")
    wait(lambda: api.column("countedCollection", "n") == ["40"])


TYPES = {
    "bigint": "9223372036854775807",
    "numeric": "12345678901234567890.123456789012",
    "numeric(6,2)": "1.50",
    "smallint": -3,
    "real": 0.1,
    "float8": 1e300,
    "bool": True,
    "text": "'); DROP TABLE typed; -- \\ \" é $1",
    "char(3)": "a  ",
    "uuid": "0190f0c2-1111-7222-8333-444455556666",
    "date": "2026-02-28",
    "time": "10:00:00.25",
    "timestamptz": "2026-02-28T10:00:00.000001Z",
    "bytea": "AP8=",
    "inet": "10.0.0.0/8",
    "text[]": ["a,b", "NULL", '"{'],
    "bigint[]": ["9007199254740993"],
    "bytea[]": ["AP8=", None],
    "jsonb": "[9007199254740993]",
    "jsonb[]": ['"a"', "[1]"],
}


def test_values_stay_exact(api, sql):
    row = {f"c{n}": value for n, value in enumerate(TYPES.values())}
    sql(f"CREATE TABLE typed ({', '.join(f'c{n} {kind}' for n, kind in enumerate(TYPES))})")
    fields = " ".join(row)
    insert = (
        f"mutation ($o: [typedInsertInput!]!) {{ insertIntotypedCollection(objects: $o) {{ records {{ {fields} }} }} }}"
    )
    with api.subscribe("typed", f"node {{ {fields} }}", "filter: {c6: {eq: true}}") as receive:
        assert api.one(insert, o=[row, {}, row])["records"] == [row, dict.fromkeys(row), row]
        assert receive()["node"] == row
    query = """query ($f: typedFilter, $o: [typedOrderBy!], $c: Cursor)
        { typedCollection(filter: $f, orderBy: $o, after: $c) { edges { cursor } } }"""
    for name, value in list(row.items())[:-3]:
        given = {"f": {name: {"eq": value}}, "o": None if isinstance(value, list) else {name: "AscNullsLast"}}
        first, second = api.one(query, **given)["edges"]
        assert api.one(query, c=first["cursor"], **given)["edges"] == [second], name
    assert (
        api.column(f'typedCollection(filter: {{c1: {{eq: {row["c1"]}}}, c15: {{contains: "a,b"}}}})', "c3") == [-3] * 2
    )


def test_a_table_in_memory_with_a_struct(api):
    shared(start).typed("cached", "id int, s struct<a bigint>", "{id}", "--kind", "memory")
    row = {"id": 1, "s": {"a": "9007199254740993"}}
    insert = "mutation ($o: cachedInsertInput!) { insertIntocachedCollection(objects: [$o]) { affectedCount } }"
    with api.subscribe("cached", "node { id s } oldNode { id s }") as receive:
        assert api.one(insert, o=row, key="k") == api.one(insert, o=row, key="k")
        api.one("mutation { deleteFromcachedCollection { affectedCount } }")
        assert [receive(), receive()] == [{"node": row, "oldNode": None}, {"node": None, "oldNode": row}]


def test_odd_names_break_nothing(api, sql):
    sql("""CREATE TABLE "2-a" ("ü ""x" int PRIMARY KEY, __b int, "nodeId" int, "or" int);
        COMMENT ON TABLE "2-a" IS '\"\"\" \\';
        CREATE VIEW "Query" AS SELECT '1'::json AS j FROM owners; CREATE VIEW "itemsEdge" AS SELECT id FROM owners;
        CREATE TABLE gifts (a int UNIQUE REFERENCES owners, b int REFERENCES owners); INSERT INTO gifts VALUES (1, 2)""")
    row = "{_x00FC__x0020__x0022_x: 1, _x005F__b: 2, nodeId_: 3, or: 4}"
    api.one(f"mutation {{ insertInto_x0032__x002D_aCollection(objects: {row}) {{ affectedCount }} }}")
    assert api.column("_x0032__x002D_aCollection(filter: {or: {eq: 4}})", "nodeId_") == [3]
    assert api.column("query_Collection(first: 1)", "j") == ["1"]
    gift = api.one("{ ownersByPk(id: 1) { gifts { owners { id } owners_by_b { id } } } }")["gifts"]
    assert gift == {"owners": {"id": 1}, "owners_by_b": {"id": 2}}
    schema = graphql.build_client_schema(api.post(graphql.get_introspection_query())["data"])
    assert not graphql.validate_schema(schema) and "itemsEdge_" in schema.type_map
    sql("ALTER TABLE gifts ADD c int DEFAULT 7")
    assert api.column("giftsCollection", "c") == [7]


def test_mutations_are_one_transaction(api, sql):
    sql("CREATE TABLE a (x int, y text, n int CHECK (n >= 0), PRIMARY KEY (x, y))")
    sql("CREATE TABLE b (id serial PRIMARY KEY, x int, y text, n int, FOREIGN KEY (x, y) REFERENCES a)")
    inserts = """insertIntoaCollection(objects: [{x: 1, y: "p", n: 0}, {x: 1, y: "q", n: 0}]) { affectedCount }
        b: insertIntobCollection(objects: {x: 1, y: "q", n: 0}) { records { a { y } } }"""
    for failing, message in [
        ("updateaCollection(set: {n: 1})", "update impacts too many records"),
        ("updateaCollection(set: {n: -1}, atMost: 2)", "a_n_check"),
        ("deleteFromaCollection(atMost: 2)", "foreign key"),
    ]:
        assert message in api.error(f"mutation {{ {inserts} {failing} {{ affectedCount }} }}")
        assert api.column("aCollection", "x") == []
    assert api.post(f"mutation {{ {inserts} }}")["data"]["b"] == {"records": [{"a": {"y": "q"}}]}

    def write():
        fields = [
            f"update{it}Collection(set: {{n: $n}}, atMost: 2) {{ affectedCount }}" for it in random.sample("ab", 2)
        ]
        assert "errors" not in api.post(f"mutation ($n: Int) {{ {' '.join(fields)} }}", n=random.randrange(1000))

    with meanwhile(write), meanwhile(write):
        for _ in range(size(8, 30)):
            (edge,) = api.one("{ bCollection { edges { node { n a { n } } } } }")["edges"]
            assert edge["node"]["n"] == edge["node"]["a"]["n"]


def test_a_missing_value_never_widens_a_mutation(api, sql):
    sql("CREATE TABLE kept (id int PRIMARY KEY, n int); INSERT INTO kept VALUES (1, 0), (2, 0), (3, 0)")

    def mutation(kind, where, head="deleteFromkeptCollection("):
        return f"mutation ($v: {kind}) {{ {head} filter: {where}, atMost: 9) {{ affectedCount }} }}"

    for kind, where in [
        ("[Int!]", "{id: {in: $v}}"),
        ("Int", "{id: {gt: 0, lt: $v}}"),
        ("Int", "{or: [{id: {eq: $v}}]}"),
        ("Int", "{not: {or: [{id: {eq: 1}}, {id: {eq: $v}}]}}"),
        ("ID", "{nodeId: {eq: $v}}"),
        ("IntFilter", "{n: {eq: 0}, id: $v}"),
        ("[keptFilter!]", "{and: $v}"),
        ("keptFilter", "{not: $v}"),
        ("keptFilter", "$v"),
        ("keptFilter = {}", "$v"),
        ("keptFilter = {}", "{n: {eq: 0}, or: [$v]}"),
    ]:
        assert "widen" in api.error(mutation(kind, where)), where
    assert api.one(mutation("[keptFilter!]", "{or: $v}"), v=[]) == {"affectedCount": 0}
    assert "widen" in api.error(mutation("keptFilter", "$v", "updatekeptCollection(set: {n: 1}"), v={"id": {}})
    assert api.one(mutation("Int", "{or: [{id: {eq: 1}}, {id: {eq: $v}}]}")) == {"affectedCount": 1}
    assert api.one(mutation("Int = 2", "{id: {eq: $v}}")) == {"affectedCount": 1}


def test_enums(api, sql):
    sql("CREATE TYPE state AS ENUM ('todo', 'doing', 'done')")
    sql("CREATE TYPE odd AS ENUM ('', 'null', 'a b')")
    sql("CREATE TABLE cards (s state PRIMARY KEY, o odd, l state[])")
    rows = '[{s: todo, o: "a b", l: [done]}, {s: doing}, {s: done}]'
    made = api.one(f"mutation {{ insertIntocardsCollection(objects: {rows}) {{ records {{ s o l }} }} }}")
    assert {"s": "todo", "o": "a b", "l": ["done"]} in made["records"]
    labels = api.one('{ __type(name: "state") { enumValues { name } } }')["enumValues"]
    assert [it["name"] for it in labels] == ["todo", "doing", "done"]
    for declared, where, value, count in [
        ("", "s: {neq: done}", None, 2),
        ("($v: [state!])", "s: {in: $v}", ["todo", "doing"], 2),
        ("($v: odd!)", "o: {in: [$v]}", "a b", 1),
        ("", "l: {contains: [done], eq: [done]}", None, 1),
        ("($v: [state!])", "l: {overlaps: $v, containedBy: $v}", ["todo", "done"], 1),
        ("($v: stateListFilter)", "l: $v", {"contains": ["todo"]}, 0),
        # As release 0.4.0 has them.
        ("", 's: {eq: "done"}', None, 1),
        ("($v: Opaque)", "s: {eq: $v}", "done", 1),
        ("($v: OpaqueFilter)", "o: $v", {"eq": "a b"}, 1),
    ]:
        query = f"query {declared} {{ cardsCollection(filter: {{{where}}}) {{ totalCount }} }}"
        assert api.one(query, v=value) == {"totalCount": count}


def test_a_retry_gets_the_first_response(api, sql):
    sql("CREATE TABLE once (id serial PRIMARY KEY)")
    delete = "mutation { deleteFromonceCollection(atMost: 9) { affectedCount } }"
    assert api.one(delete, key="k") == {"affectedCount": 0}
    for row in "{}", "{id: 9000}":
        query = f"mutation {{ insertIntoonceCollection(objects: {row}) {{ records {{ id }} }} }}"
        with ThreadPoolExecutor(4) as pool:
            responses = list(pool.map(lambda query: api.one(query, key="k"), [query] * 6))
        assert responses == responses[:1] * 6
    assert [api.one(delete, key=key)["affectedCount"] for key in "kllm"] == [0, 2, 2, 0]


def test_only_a_post_of_json_writes(api):
    query = "mutation { deleteFromownersCollection(filter: {id: {eq: 0}}) { affectedCount } }"
    assert api.send("GET", f"?query={quote(query)}")[0] == 405
    for headers, status in ({"content-type": "text/plain"}, 415), ({"origin": "http://other.test"}, 403):
        assert api.send("POST", "", json.dumps({"query": query}), headers)[0] == status
    assert api.one("{ ownersByPk(id: 0) { id } }") == {"id": 0}


def test_limits(api):
    def nested(levels):
        return "{" + "itemsCollection { edges { node { owners {" * levels + "id" + "}" * (4 * levels + 1)

    step = "itemsCollection { edges { node { owners { ...F%d } } } }"
    doubling = "".join(f"fragment F{n} on owners {{ a: {step % (n + 1)} b: {step % (n + 1)} }}" for n in range(9))
    for query, message in [
        (nested(2000), "levels"),
        (nested(9), "bytes in the response"),
        ("{" + " ".join(f"a{n}: __typename" for n in range(201)) + "}", "aliases"),
        ("{" + "__typename " * 6000 + "}", "fields"),
        (f"{{ ownersByPk(id: 1) {{ ...F0 }} }} {doubling} fragment F9 on owners {{ id }}", "aliases"),
        ("{ itemsCollection(filter: {id: {gt: 1}, id: {lt: 5}}) { totalCount } }", "multiple times"),
        (
            "query ($f: [IntFilter] = [{eq: 1}]) { itemsCollection(filter: {id: $f}) { totalCount } }",
            "cannot be used for input field `id`",
        ),
        ("{ ...F } fragment F on Query { ...F }", "itself"),
        ("{ itemsCollection(first: 1001) { totalCount } }", "rows in a page"),
        ("{ itemsCollection(first: -1) { totalCount } }", "negative"),
        ('{ itemsCollection(after: "x") { edges { cursor } } }', "cursor"),
    ]:
        assert message in api.error(query)
    null_in_list = "query ($n: Int = 1) { itemsCollection(filter: {id: {in: [$n]}}) { totalCount } }"
    assert "does not fit" in api.error(null_in_list, n=None)


def test_the_manual(api, sql):
    shared(start).run("module", "load", ROOT / "examples/shop").check_returncode()
    blocks = re.findall(r"```(sql|graphql|json)\n(.*?)```", (ROOT / "docs/graphql.md").read_text(), re.DOTALL)
    assert [language for language, _ in blocks] == ["sql", *["graphql", "json"] * 2]
    sql(blocks[0][1])
    for (_, query), (_, result) in zip(blocks[1::2], blocks[2::2], strict=True):
        assert api.post(query) == json.loads(result)
