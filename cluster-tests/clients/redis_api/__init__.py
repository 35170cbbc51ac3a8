"""Redis tables, with redis-py and the libraries on it."""
