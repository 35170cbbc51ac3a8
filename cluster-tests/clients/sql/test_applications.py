"""Frameworks and PostgreSQL's tools, with their default settings. Each gives the same results on both servers."""

import asyncio
import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import asyncpg
import psycopg
import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy import orm
from sqlalchemy.dialects import postgresql

from harness import directory, postgres, size, wait
from harness.oracle import recorded
from harness.postgresql import database, tool

from .test_sessions import compare


def url(dev):
    return f"postgresql://postgres@{dev.postgres}/postgres"


def compare_application(dev, application):
    """`application` takes a connection string, and gives its results."""

    def results(dsn):
        return [*map(repr, application(dsn))]

    assert results(url(dev)) == recorded(lambda db: results(db.info.dsn))(postgres())


def run(program, *arguments, **options):
    program = program if os.path.isabs(program) else tool(program)
    done = subprocess.run([program, *arguments], check=False, capture_output=True, text=True, **options)
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout


MODELS = """
from django.db import models
class Tag(models.Model):
    slug = models.SlugField(unique=True)
class Post(models.Model):
    author = models.ForeignKey("auth.User", models.CASCADE)
    likes = models.PositiveIntegerField(default=0)
    title = models.CharField(max_length=20)
    tags = models.ManyToManyField(Tag)
    class Meta:
        unique_together = [("author", "title")]
"""
MANAGE = """
import importlib
from django.core.management import execute_from_command_line
for command in {}:
    importlib.invalidate_caches()
    execute_from_command_line(["django", *command])
"""
WORK = """
from django.contrib.auth.models import User
from django.db import IntegrityError, transaction
from django.db.models import Count, F
from blog.models import Post, Tag
user, _ = User.objects.get_or_create(username="first")
posts = Post.objects.bulk_create([Post(author=user, title=f"{Post.objects.count()}/{n}") for n in range(5)])
posts[0].tags.add(Tag.objects.update_or_create(slug="a")[0])
for fields in {"title": posts[0].title}, {"likes": -1}, {"author_id": 9}:
    try:
        with transaction.atomic():
            Post.objects.update(likes=F("likes") + 1)
            Post.objects.create(**{"author_id": user.id, **fields})
    except IntegrityError as error:
        print(error.__cause__.diag.constraint_name)
print(posts[1].delete(), [*Post.objects.annotate(n=Count("tags")).order_by("id").values_list().iterator()])
"""


def django(dsn):
    place, where = Path(directory()), conninfo_to_dict(dsn)
    default = {"ENGINE": "django.db.backends.postgresql", "NAME": where.pop("dbname"), "OPTIONS": where}
    apps = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "blog"]
    (place / "settings.py").write_text(f"DATABASES = { {'default': default} }\nINSTALLED_APPS = {apps}\n")
    (place / "blog").mkdir()

    def manage(*commands):
        env = os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}
        return run(sys.executable, "-c", MANAGE.format(commands), cwd=place, env=env, input="y\n")

    changed = MODELS.replace("=20)", "=40)\n    id = models.BigAutoField(primary_key=True)\n    data = models.JSONField(default=dict)")
    for models in MODELS, changed:
        (place / "blog/models.py").write_text(models)
        yield manage(["makemigrations", "blog"], ["migrate"], ["shell", "-c", WORK])
    yield manage(["inspectdb", "blog_post", "blog_post_tags"], ["flush", "--noinput"], ["migrate", "blog", "zero"])


def test_django(dev):
    compare_application(dev, django)


class Base(orm.DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    id = sa.Column(sa.Integer, primary_key=True)
    email = sa.Column(sa.String(50), unique=True, comment="the login")
    since = sa.Column(sa.DateTime(True), server_default=sa.func.now())
    tier = sa.Column(sa.Enum("silver", "gold", name="tier"), default="gold", server_default="silver")
    orders = orm.relationship("Order", passive_deletes="all")


class Order(Base):
    __tablename__ = "orders"
    id = sa.Column(sa.BigInteger, sa.Identity(), primary_key=True)
    customer = sa.Column(sa.ForeignKey("customers.id", ondelete="CASCADE"), index=True)
    total = sa.Column(sa.Numeric(8, 2), sa.CheckConstraint("total > 0"), nullable=False)


def sqlalchemy(dsn):
    engine = sa.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(dsn), poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        session.add_all(Customer(email=name, orders=[Order(total=Decimal(n)) for n in (1, 2)]) for name in "ab")
        upsert = postgresql.insert(Customer).values(email="a").returning(Customer.id)
        yield session.scalar(upsert.on_conflict_do_update(index_elements=["email"], set_={"email": "c"}))
        session.delete(session.get(Customer, 2, with_for_update=True))
    with engine.begin() as connection:
        context = MigrationContext.configure(connection, opts={"compare_server_default": True})
        assert compare_metadata(context, Base.metadata) == []
        op = Operations(context)
        op.add_column("orders", sa.Column("state", sa.String(9), nullable=False, server_default="new"))
        op.alter_column("orders", "total", type_=sa.Numeric(12, 3), new_column_name="amount")
        op.create_unique_constraint("once", "orders", ["customer", "amount"])
        op.rename_table("orders", "sales")
    with engine.begin() as connection:
        yield connection.exec_driver_sql("TABLE sales ORDER BY id").all()
        for part in "columns", "pk_constraint", "foreign_keys", "unique_constraints", "indexes":
            yield sorted(getattr(sa.inspect(connection), f"get_multi_{part}")().items())


def test_sqlalchemy_and_alembic(dev):
    compare_application(dev, sqlalchemy)


async def use_asyncpg(dsn):
    where = conninfo_to_dict(dsn)
    async with asyncpg.create_pool(database=where.pop("dbname"), min_size=1, **where) as pool, pool.acquire() as db:
        await db.execute("CREATE TABLE hosts (id serial PRIMARY KEY, address inet UNIQUE)")
        await db.copy_records_to_table("hosts", records=[["192.0.2.1"], ["::1/64"]], columns=["address"])
        with pytest.raises(asyncpg.UniqueViolationError):
            await db.executemany("INSERT INTO hosts (address) VALUES ($1)", [["::2"], ["::2"]])
        query = "SELECT * FROM hosts WHERE id = ANY($1) ORDER BY id", [1, 2, 3]
        async with db.transaction():
            cursor = await db.cursor(*query)
            moved = await cursor.forward(1), await cursor.fetch(5)
        await db.execute("ALTER TABLE hosts ADD up bool DEFAULT true")
        return moved, await db.fetch(*query)


def test_asyncpg(dev):
    compare_application(dev, lambda dsn: asyncio.run(use_asyncpg(dsn)))


SHOP = """CREATE TABLE people (id serial PRIMARY KEY, name varchar(9) NOT NULL UNIQUE, tags text[] DEFAULT '{}');
    CREATE TABLE bills (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, who int REFERENCES people ON DELETE CASCADE,
        total numeric(8,2) DEFAULT 0 CHECK (total >= 0), state varchar(5) CHECK (state IN ('open', 'paid')), at timestamptz DEFAULT now());
    CREATE INDEX ON bills (who); CREATE UNIQUE INDEX ON people (lower(name)); COMMENT ON TABLE bills IS 'unpaid';
    CREATE VIEW totals AS SELECT name, sum(total) FROM people p JOIN bills ON who = p.id GROUP BY name; CREATE SEQUENCE spare;
    CREATE TYPE "Rank" AS ENUM ('low', 'high'); CREATE INDEX ON people USING gin (tags);
    ALTER TABLE bills ADD tax numeric GENERATED ALWAYS AS (total / 5) STORED;
    ALTER TABLE people ADD rank "Rank" DEFAULT 'low' CHECK (rank < 'high'); CREATE VIEW top AS SELECT rank FROM people WHERE rank > 'low';
    CREATE EXTENSION "uuid-ossp"; CREATE TABLE spots (id uuid DEFAULT uuid_generate_v4(), x float8, path text COLLATE "C", note text,
        PRIMARY KEY (id, x) INCLUDE (note), UNIQUE (path) INCLUDE (x)); CREATE INDEX ON spots (note COLLATE "POSIX") INCLUDE (x);
    INSERT INTO people (name) VALUES ('a'), (E'b\\t'); INSERT INTO bills (who, total) SELECT n % 2 + 1, n FROM generate_series(1, 300) n"""


def test_a_dump_moves_in_and_out(dev):
    """A dump needs a real server, so this uses the installed version."""

    def dump(dsn):
        return [line for line in run("pg_dump", dsn).splitlines() if "restrict " not in line]

    def restore(dsn, text):
        run("psql", "-X", "-v", "ON_ERROR_STOP=1", dsn, input=text)

    ours, theirs, back, direct = url(dev), database(), database(), database()
    restore(theirs, SHOP)
    for target in ours, direct:
        restore(target, run("pg_dump", theirs))
    archive = f"{directory()}/archive"
    run("pg_dump", "--format=custom", "--file", archive, ours)
    restore(back, run(*size(["pg_restore", "--file=-", archive], ["pg_dump", ours])))
    restore(direct, "ALTER SCHEMA public OWNER TO postgres")
    assert dump(back) == dump(direct)
    run("pg_restore", "--clean", "--single-transaction", archive, "--dbname", ours)
    described = [run("psql", "-XA", "-c", r"\d people*", dsn) for dsn in (ours, theirs)]
    # An expression keeps its wording, here that of the dump.
    assert described[0].replace("(name)::", "name::") == described[1]
    with psycopg.connect(ours, autocommit=True) as first, psycopg.connect(theirs, autocommit=True) as second:
        inserts = [f"INSERT INTO people (name) VALUES ('{name}') RETURNING *" for name in "Ac"]
        compare([first, second], [*inserts, "DELETE FROM people WHERE id = 1", "TABLE totals"])
        # The tools of version 17 send this.
        first.execute("SET transaction_timeout = 0")
        with pytest.raises(psycopg.errors.FeatureNotSupported):
            first.execute("SET transaction_timeout = '1s'")


def initialize_pgbench(dev, accounts):
    """Returns the flags for a run. pgbench itself generates at least 100,000 accounts."""
    if accounts == 100_000:
        run("pgbench", "--initialize", url(dev))
        return []
    run("pgbench", "--initialize", "--init-steps=dt", url(dev))
    with dev.connect() as db, db.transaction():
        db.execute("TRUNCATE pgbench_accounts, pgbench_branches, pgbench_history, pgbench_tellers")
        db.execute("INSERT INTO pgbench_branches (bid, bbalance) VALUES (1, 0)")
        db.execute("INSERT INTO pgbench_tellers (tid, bid, tbalance) SELECT n, 1, 0 FROM generate_series(1, 10) n")
        with db.cursor().copy("COPY pgbench_accounts FROM STDIN WITH (FREEZE on)") as copy:
            copy.write("".join(f"{n + 1}\t1\t0\t\n" for n in range(accounts)))
    run("pgbench", "--initialize", "--init-steps=vp", url(dev))
    builtin = subprocess.check_output([tool("pgbench"), "--show-script=tpcb-like"], stderr=subprocess.STDOUT, text=True)
    script = Path(directory(), "script")
    script.write_text(builtin.replace("100000", str(accounts)))
    # pgbench queries the catalogs only if a built-in script is listed.
    return [f"--file={script}", "--builtin=tpcb-like@0"]


def test_pgbench(dev):
    # The primary key rewrites more rows than a batch holds.
    accounts, each = size((21_000, 5), (100_000, 20))
    flags, cut = initialize_pgbench(dev, accounts), size(("--at", f"{accounts // 2:010}"), ("--parts", 2))
    wait(lambda: dev.ebla("tablet", "split", dev.ebla("tablet", "list", "pgbench_accounts")[0]["id"], *cut))
    assert f"processed: {4 * each}/{4 * each}" in run("pgbench", *flags, "--client=4", f"--transactions={each}", url(dev))
    columns = {"accounts": "abalance", "tellers": "tbalance", "branches": "bbalance", "history": "delta"}
    assert len(dev.rows(" UNION ".join(f"SELECT sum({c}) FROM pgbench_{t}" for t, c in columns.items()))) == 1


def test_catalogs_have_the_names_of_the_connection(dev):
    with dev.connect(user="a-b", dbname="postgres") as db:
        db.execute("CREATE TABLE t (id int); RESET session_authorization")
        names = """SELECT current_user, tableowner, current_database(), table_catalog FROM pg_tables, information_schema.tables
            JOIN pg_statio_all_tables ON relname = table_name WHERE relid = 'postgres.public.t'::regclass AND tablename = 't'"""
        assert db.execute(names).fetchall() == [("a-b", "a-b", "postgres", "postgres")]
        databases = "SELECT datname FROM pg_database WHERE has_database_privilege(datname, 'connect')"
        assert db.execute(databases).fetchall() == [("postgres",), ("ebla",)]
        assert db.info.parameter_status("session_authorization") == "a-b"
        assert "GRANT" not in run("pg_dump", db.info.dsn)
