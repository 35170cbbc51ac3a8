"""`pg_dump` fails rather than omit data."""

from harness import Dev
from harness.postgresql import tool


def dump(ebla, *flags, token=""):
    url = f"postgresql://{ebla.postgres}/ebla?password={token}"
    return ebla.execute([tool("pg_dump"), *flags, url])


def output(ebla, *flags, **options):
    done = dump(ebla, *flags, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def error(ebla, *flags, **options):
    done = dump(ebla, *flags, **options)
    assert done.returncode != 0, done.stdout
    return done.stderr


def test_buckets_and_redis_tables(dev, tmp_path):
    dev.output("sql", "CREATE TABLE kept (id serial, name text); INSERT INTO kept (name) VALUES ('Mari')")
    dev.ebla("table", "create", "photos", "--shape", "files")
    dev.ebla("table", "create", "carts", "--shape", "redis")
    assert '"photos" is a bucket' in error(dev, "--exclude-table=carts")
    for flags in [], ["--inserts"], ["--schema=public"], ["-Fd", "--jobs=2", f"--file={tmp_path}/dump"]:
        assert '"carts" is a bucket or a Redis table' in error(dev, "--exclude-table=photos", *flags), flags
    for flags in ["--table=kept"], ["--exclude-table=photos", "--exclude-table-data=carts"]:
        assert "Mari" in output(dev, *flags)
    schema = output(dev, "--schema-only", "--clean")
    assert "kept" in schema and not any(word in schema for word in ("photos", "carts", "EXTENSION"))
    with dev.connect() as db:
        db.execute("SET row_security = off")
        names = "SELECT tablename FROM pg_tables WHERE schemaname = 'public' UNION SELECT extname FROM pg_extension ORDER BY 1"
        assert db.execute(names).fetchall() == [("kept",), ("plpgsql",)]


def test_times_to_live_and_undeclared_keys(dev):
    dev.ebla("table", "create", "sessions")
    dev.ebla("set", "sessions", "ann", "Mari", "--ttl", "1h")
    assert '"sessions" has rows with a time to live' in error(dev)
    assert "Mari" in output(dev, "--enable-row-security")
    dev.output("sql", "CREATE TABLE scores (n int); INSERT INTO scores VALUES (1)")
    output(dev, "--exclude-table-data=sessions")
    dev.ebla("table", "create", "ages")
    dev.ebla("schema", "set", "ages", "--columns", "n int")
    dev.ebla("set", "ages", "ann", '{"n": 1}')
    assert '"ages" has row keys' in error(dev, "--table=ages")


def test_tokens_with_some_rights():
    admin = Dev("--auth", "required")
    admin.output("sql", "CREATE TABLE towns (name text PRIMARY KEY); INSERT INTO towns VALUES ('Mari')")
    rights = {"whole": "read", "table": "read towns", "prefix": "read towns/M"}
    whole, table, prefix = (admin.ebla("token", "create", it, "--allow", rights[it])["secret"] for it in rights)
    assert "Mari" in output(admin, token=whole)
    assert "only some tables" in error(admin, token=table)
    for flag in "--table=towns", "--exclude-table=other tables":
        assert "Mari" in output(admin, flag, token=table)
    assert "other tables" not in output(admin, "--schema-only", token=table)
    assert "read towns" in error(admin, "--table=towns", token=prefix)
