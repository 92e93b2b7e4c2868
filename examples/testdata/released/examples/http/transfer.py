# pyright: strict
"""Transfers money between two accounts, exactly once, through any of several viewline gateways.

Usage: python3 transfer.py URL...    (set VIEWLINE_TOKEN for a cluster with TLS)
"""

import http.client
import json
import os
import random
import sys
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Sequence
from typing import Any

JSON = dict[str, Any]


class GatewayError(Exception):
    """An error response. If outcome is "unknown", the request may have committed."""

    def __init__(self, body: JSON) -> None:
        super().__init__(body["message"])
        self.code: str = body["code"]
        self.outcome: str = body["outcome"]


def post(urls: Sequence[str], path: str, body: JSON) -> JSON:
    """Sends a request, and retries it with the same idempotency key for up to a minute."""
    data = json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())}
    if token := os.environ.get("VIEWLINE_TOKEN"):
        headers["Authorization"] = f"Bearer {token}"
    deadline = time.monotonic() + 60  # must be shorter than --idempotency-ttl
    backoff = 0.01
    while True:
        request = urllib.request.Request(random.choice(urls) + path, data, headers)
        try:
            try:
                with urllib.request.urlopen(request, timeout=15) as response:
                    result: JSON = json.load(response)
                    return result
            except urllib.error.HTTPError as error:
                if error.code in (408, 429, 502, 503, 504):
                    raise
                raise GatewayError(json.load(error)) from None
        except (OSError, http.client.HTTPException) as error:
            if time.monotonic() > deadline:
                raise TimeoutError("no result from any gateway; the outcome is unknown") from error
        time.sleep(random.uniform(0, backoff))
        backoff = min(2 * backoff, 1)


def transfer(urls: Sequence[str], source: str, target: str, amount: int) -> None:
    """Reads, computes and commits, and starts again after a conflict."""
    backoff = 0.01
    while True:
        read = post(urls, "/v1/read", {"keys": [source]})
        balance = int(read["keys"][0]["value"] or 0)
        if balance < amount:
            raise ValueError(f"{source} has only {balance}")
        writes = [
            {"op": "put", "key": source, "value": str(balance - amount)},
            {"op": "add", "key": target, "number": amount},
        ]
        try:
            post(urls, "/v1/commit", {"seen": [read["seen"]], "writes": writes})
            return
        except GatewayError as error:
            if error.code != "conflict":
                raise
        time.sleep(random.uniform(0, backoff))
        backoff = min(2 * backoff, 1)


def main(urls: Sequence[str]) -> None:
    """Opens an account unless it exists, makes a transfer, and prints all balances."""
    post(urls, "/v1/commit", {"writes": [{"op": "set_if_absent", "key": "account/alice", "value": "100"}]})
    transfer(urls, "account/alice", "account/bob", 10)
    for item in post(urls, "/v1/read", {"ranges": [{"prefix": "account/"}]})["ranges"][0]["items"]:
        print(item["key"], item["value"])


if __name__ == "__main__":
    main(sys.argv[1:] or ["http://127.0.0.1:7080"])
