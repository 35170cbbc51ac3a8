-- Optional tables of format 1. Release 0.3.0 ignores them.

-- The rows of an unfinished update. A row without a hash is deleted. They count only while the head has `resume`.
CREATE TABLE IF NOT EXISTS saved (key BLOB PRIMARY KEY, hash INTEGER, value ANY) STRICT;

-- The last operations that the table applied, in order. Only an add has a delta.
CREATE TABLE IF NOT EXISTS history (number INTEGER NOT NULL, key BLOB NOT NULL, delta INTEGER) STRICT;

-- For each row of a conflict, the value that the program last saw. NULL means that there was no row.
CREATE TABLE IF NOT EXISTS seen (key BLOB PRIMARY KEY, value ANY) STRICT;
