-- Format 1. A value is a BLOB, or an INTEGER for a counter. Operations are JSON, as in a push.

-- One row, with two JSON objects.
CREATE TABLE replica (settings TEXT NOT NULL, head TEXT NOT NULL) STRICT;

-- The table's rows at the cursor.
CREATE TABLE synced (key BLOB PRIMARY KEY, hash INTEGER NOT NULL, value ANY NOT NULL) STRICT;

CREATE TABLE outbox (number INTEGER PRIMARY KEY, name TEXT NOT NULL, ops TEXT NOT NULL) STRICT;

-- The outbox, folded by key.
CREATE TABLE overlays (
    key BLOB PRIMARY KEY, hiding INTEGER NOT NULL, adds INTEGER NOT NULL, delta INTEGER NOT NULL, value ANY
) STRICT;

CREATE TABLE conflicts (number INTEGER PRIMARY KEY, reason TEXT NOT NULL, message TEXT NOT NULL, ops TEXT NOT NULL) STRICT;
