"""Times a call of the Python client for each line of input, for bench/peers/internal/features."""

import random
import sys
import time
from pathlib import Path

import viewline

gateway, row, size, seed = sys.argv[1:]
draws = random.Random(int(seed))
token = Path("user").read_text().strip() if Path("user").exists() else None  # only with TLS
db = viewline.Client("http://" + gateway, token=token, allow_plaintext_token=True)
if row == "python-get-large":
    values = {"large": draws.randbytes(int(size))}
    db.put("large", values["large"])
else:
    values = dict(line.split(",") for line in Path("in.csv").read_text().split()[1:])
keys = list(values)


def update(tx):
    tx.get_many(keys)
    for key, value in values.items():
        tx.put(key, value)


calls = {"python-txn": lambda: db.transact(update), "python-scan": lambda: list(db.scan("user/"))}
call = calls.get(row, lambda: db.get(draws.choice(keys)))
for _ in sys.stdin:
    began = time.perf_counter_ns()
    call()
    print(time.perf_counter_ns() - began, flush=True)
