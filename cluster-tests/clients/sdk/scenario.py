"""The Python program of test_failover.py: scenario.py ENDPOINTS TABLE NAME."""

import sys
import threading

import ebla

endpoints, table, name = sys.argv[1:]
db = ebla.connect(endpoints, timeout=60)
events, seen, rounds = db.watch(table, prefix=f"{name}/row/"), set(), 0
running = threading.Thread(target=sys.stdin.read, daemon=True)
running.start()


def increment(tx):
    for key in f"{name}/a", f"{name}/z":
        row = tx.get(table, key)
        tx.set(table, key, str(int(row.value) + 1 if row else 1))


while running.is_alive():
    rounds += 1
    assert db.add(table, f"{name}/count") == rounds
    db.set(table, f"{name}/row/{rounds:06}", "")
    db.transaction(increment)
    seen.add(next(events).key)
    assert len(seen) == rounds
    print(rounds, flush=True)
