"""What a token sees."""

import json
import re
import uuid

import graphql
import psycopg
import pytest
from websockets.exceptions import ConnectionClosed

from harness import TIMEOUT_S, Dev, master_key, shared, wait

from . import Api, column

TABLES = """
CREATE TABLE topics (id int PRIMARY KEY);
CREATE TABLE notes (owner text, id serial, topic int REFERENCES topics, body text UNIQUE, PRIMARY KEY (owner, id));
CREATE TABLE stars (id int PRIMARY KEY, body text REFERENCES notes (body));
CREATE TABLE secrets (id int PRIMARY KEY, body text REFERENCES notes (body));
CREATE INDEX ON notes (topic);
INSERT INTO topics VALUES (1);
INSERT INTO notes (owner, topic, body) SELECT it, 1, 'clay ' || it FROM unnest('{ann,anna,bob,team}'::text[]) it;
INSERT INTO stars VALUES (1, 'clay ann'), (2, 'clay bob');
INSERT INTO secrets VALUES (1, 'clay team');
CREATE VIEW totals AS SELECT count(*)::int AS n FROM notes;
CREATE VIEW secret_notes AS SELECT body FROM notes JOIN secrets USING (body)
"""
RIGHTS = "read,write notes/ann/", "read,write notes/team/", "write notes/anna/", "read topics", "read stars"


def start():
    dev = Dev("--auth", "required", *master_key())
    dev.connect(password=dev.token_file.read_text().strip()).execute(TABLES)
    return dev


def user(name, rights=RIGHTS):
    dev = shared(start)
    return Api(dev.web, dev.ebla("token", "create", name, *[f"--allow={it}" for it in rights])["secret"])


def test_rows_counts_and_relations_stay_within_prefixes():
    api = user("reader")
    assert api.column("notesCollection", "owner") == ["ann", "team"]
    assert api.column("notesCollection(filter: {topic: {eq: 1}}, last: 1)", "owner") == ["team"]
    for hidden in 'owner: {eq: "bob"}', 'body: {eq: "clay bob"}':
        assert api.one(f"{{ notesCollection(filter: {{{hidden}}}) {{ totalCount }} }}") == {"totalCount": 0}
    assert api.one('{ notesByPk(owner: "bob", id: 3) { body } }') is None
    assert api.one("{ topicsByPk(id: 1) { it: notesCollection { totalCount } } }") == {"it": {"totalCount": 2}}
    stars = api.one("{ starsCollection { edges { node { notes { owner } } } } }")
    assert column(stars, "notes") == [{"owner": "ann"}, None]
    assert api.column("totalsCollection", "n") == [2]
    shared(start).ebla("search", "set", "notes", "--text", "body")
    wait(lambda: sorted(api.column('notesCollection(search: "clay")', "owner")) == ["ann", "team"])
    query = 'query ($c: Cursor) { topicsByPk(id: 1) { it: notesCollection(search: "clay", after: $c) { edges { cursor } } } }'
    first, second = api.one(query)["it"]["edges"]
    assert api.one(query, c=first["cursor"])["it"]["edges"] == [second]
    assert user("bob", ["read notes/bob/"]).column('notesCollection(search: "clay")', "owner") == ["bob"]


def test_the_schema_and_errors_name_no_other_table():
    api = user("writer")
    schema = json.dumps(api.post(graphql.get_introspection_query()))
    assert "secret" not in schema and "updatenotes" in schema and "updatetopics" not in schema
    message = api.error('mutation { deleteFromnotesCollection(filter: {owner: {eq: "team"}}) { affectedCount } }')
    assert "secret" not in message
    assert "rights" in api.error('mutation { insertIntonotesCollection(objects: {owner: "bob"}) { affectedCount } }')
    assert (
        api.one("mutation { updatenotesCollection(set: {topic: 1}, atMost: 2) { affectedCount } }")["affectedCount"]
        == 2
    )
    status, refusal = Api(api.web).send("GET", "?query={__typename}")
    assert (status, refusal["errors"][0]["extensions"]["reason"]) == (401, "UNAUTHENTICATED")


def test_receipts_are_private_and_encrypted():
    dev = shared(start)
    dev.typed("vault", "id int", "{id}", "--encrypt")
    one, other = (user(name, ["read,write vault"]) for name in ("one", "other"))
    query = "mutation { insertIntovaultCollection(objects: {id: 1}) { affectedCount } }"
    assert one.one(query, key="k") == one.one(query, key="k")
    assert "duplicate" in other.error(query, key="k")
    assert b"receipt." in dev.output("range", "ebla.redo.encrypted")


def test_a_subscription_has_the_rights_and_the_life_of_its_token():
    dev, api = shared(start), user("watcher", ["read,write notes/eve/"])
    with api.subscribe("notes", "node { owner }") as receive:
        dev.ebla("sql", "INSERT INTO notes (owner) VALUES ('evelyn')")
        api.one('mutation { insertIntonotesCollection(objects: {owner: "eve"}) { affectedCount } }')
        assert receive() == {"node": {"owner": "eve"}}
        dev.ebla("token", "revoke", "watcher")
        with pytest.raises(ConnectionClosed, match="4403"):
            receive()
    for first, code in ("connection_init", "4403"), ("subscribe", "4401"), ("start", "4400"):
        with api.socket() as socket, pytest.raises(ConnectionClosed, match=code):
            socket.send(json.dumps({"type": first}))
            socket.recv(TIMEOUT_S)


def sign_in(rights, *flags):
    """A JWT of `ann`, and the name of its access token."""
    made = shared(start).ebla("dev", "token", "ann", *[f"--allow={it}" for it in rights], *flags)
    return made["jwt"], made["name"]


def admin():
    return shared(start).connect(password=shared(start).token_file.read_text().strip())


def test_a_subscription_continues_with_the_next_token():
    dev, sql = shared(start), admin().execute
    sql("CREATE TABLE ticks (id int PRIMARY KEY)")
    tokens = [sign_in(["read ticks"]) for _ in range(3)]
    now = Api(dev.web, tokens[0][0]).post("{ readTimestamp ticksCollection { totalCount } }")["data"]["readTimestamp"]
    query = f'subscription {{ it: ticksChanges(since: "{now}") {{ node {{ id }} }} }}'
    for number, (token, name) in enumerate(tokens):
        sql(f"INSERT INTO ticks VALUES ({number})")
        with Api(dev.web, token).follow(query) as receive:
            assert receive() == {"node": {"id": number}}
            dev.ebla("token", "revoke", name)
            with pytest.raises(ConnectionClosed, match="4403"):
                receive()


def recorded():
    """The subscriptions that were open shortly before their JWT expired."""
    return set(re.findall(r"subscription\.\w+", str(shared(start).run("range", "ebla.redo").stdout)))


def test_a_port_without_the_bookmark_sends_a_reset():
    subscription, before = ("subscription { it: topicsChanges { type } }", str(uuid.uuid4())), recorded()
    dev = shared(start)
    old, new = (Api(dev.web, sign_in(["read topics"], "--ttl", ttl)[0]) for ttl in ("60s", "1h"))
    # The first socket stays open, so its port has saved nothing.
    with old.follow(*subscription):
        wait(lambda: recorded() - before)
        with new.follow(*subscription) as receive:
            assert receive() == {"type": "RESET"}
            admin().execute("INSERT INTO topics VALUES (2)")
            assert receive() == {"type": "INSERT"}


def test_a_room_reports_the_gap_of_a_renewal():
    dev, subscription = shared(start), ('subscription { it: room(name: "hall") { reset message } }', str(uuid.uuid4()))
    (old, _), (new, name), (last, _) = (sign_in(["room hall"], "--ttl", ttl) for ttl in ("60s", "1h", "1h"))
    before = recorded()
    with Api(dev.web, old).follow(*subscription):
        wait(lambda: recorded() - before)
        with Api(dev.web, new).follow(*subscription) as receive:
            assert receive() == {"reset": True, "message": None}
            dev.ebla("token", "revoke", name)
            with pytest.raises(ConnectionClosed, match="4403"):
                receive()
        with Api(dev.web, last).follow(*subscription) as receive:
            assert receive() == {"reset": True, "message": None}
            dev.ebla("room", "publish", "hall", "hello")
            assert receive() == {"reset": False, "message": "hello"}


def test_rights_name_padded_integers_and_whole_keys():
    admin().execute("""CREATE TABLE docs (team int, id int, PRIMARY KEY (team, id));
        CREATE TABLE profiles (id text PRIMARY KEY, n int);
        INSERT INTO docs VALUES (-7, 1), (7, 1), (70, 1); INSERT INTO profiles VALUES ('anna', 0), ('ann/a', 0)""")
    rights = ["read docs/{teams:10}/", "read,write profiles/{sub}"]
    token, name = sign_in(rights, "--claim=teams=7", "--claim=teams=-7")
    api = Api(shared(start).web, token)
    assert shared(start).ebla("token", "describe", name)["rights"] == rights
    assert api.column("docsCollection", "team") == [-7, 7]
    insert = "mutation ($id: String) { insertIntoprofilesCollection(objects: {id: $id}) { affectedCount } }"
    assert "rights" in api.error(insert, id="anne")
    api.one(insert, id="ann")
    assert api.one("mutation { updateprofilesCollection(set: {n: 1}) { affectedCount } }") == {"affectedCount": 1}
    assert api.column("profilesCollection", "id") == ["ann"]


@pytest.mark.parametrize("reads_names", [False, True])
def test_channels_need_the_right_to_their_room(reads_names):
    if reads_names:
        # A JWT cannot have a right to a system table.
        rights = "room chat/ann/", "read,write topics", "read ebla.rooms"
        secret = shared(start).ebla("token", "create", "lister", *[f"--allow={it}" for it in rights])["secret"]
    else:
        secret, _ = sign_in(["room chat/{sub}", "read,write topics"])
    own = "chat/ann/1" if reads_names else "chat/ann"
    with shared(start).connect(password=secret) as db:
        for statement in "LISTEN jobs", 'LISTEN "chat/anna"', "NOTIFY jobs", "SELECT pg_notify('jobs', '')":
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                db.execute(f"INSERT INTO topics VALUES (9); {statement}")
        db.execute(f'LISTEN "{own}"; NOTIFY "{own}"')
        assert not db.execute("SELECT id FROM topics WHERE id = 9").fetchall()
