"""SQLite FTS5 for fts5.rs: calls the function argv[1] with the arguments in input.json, and prints its result."""

import json
import multiprocessing
import random
import sqlite3
import sys
import time
from pathlib import Path

FILE = "texts.db"

# Reads only the rows of the best hits. This is faster than ORDER BY rank.
BEST = """SELECT id, title, body FROM texts JOIN (
    SELECT rowid AS id, bm25(words) AS score FROM words WHERE words MATCH ? ORDER BY score LIMIT ?
) USING (id) ORDER BY score"""


def connect() -> sqlite3.Connection:
    db = sqlite3.connect(FILE)
    db.execute("PRAGMA mmap_size = 1073741824")
    return db


def search(db: sqlite3.Connection, query: str, operator: str, hits: int) -> list[int]:
    match = f" {operator} ".join(f'"{word}"' for word in query.split())
    return [row[0] for row in db.execute(BEST, (match, hits))]


def build(texts: list[dict[str, object]]) -> float:
    with connect() as db:
        db.execute("CREATE TABLE texts (id INTEGER PRIMARY KEY, title, body)")
        db.executemany("INSERT INTO texts VALUES (:id, :title, :body)", texts)
    began = time.monotonic()
    with db:
        db.execute("CREATE VIRTUAL TABLE words USING fts5(title, body, content=texts, tokenize=porter)")
        db.execute("INSERT INTO words (words) VALUES ('rebuild')")
    return time.monotonic() - began


def rank(queries: list[str], hits: int) -> list[list[int]]:
    db = connect()
    return [search(db, query, "OR", hits) for query in queries]


def caller(seed: int, queries: list[str], hits: int, begin: float, end: float) -> list[int]:
    db, rng, nanos = connect(), random.Random(seed), []
    while (called := time.monotonic()) < end:
        query = rng.choice(queries)
        if not search(db, query, "AND", hits):
            raise LookupError(f"FTS5 has no hit for {query}")
        if called >= begin and (now := time.monotonic()) <= end:
            nanos.append(int((now - called) * 1e9))
    return nanos


def measure(queries: list[str], hits: int, clients: int, warm_up: float, seconds: float) -> list[int]:
    with multiprocessing.get_context("fork").Pool(clients) as pool:
        begin = time.monotonic() + warm_up
        calls = [(seed, queries, hits, begin, begin + seconds) for seed in range(clients)]
        return [nanos for done in pool.starmap(caller, calls) for nanos in done]


print(json.dumps(globals()[sys.argv[1]](*json.loads(Path("input.json").read_bytes()))))
