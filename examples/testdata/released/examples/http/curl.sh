#!/bin/sh
# Uses a viewline gateway with curl: sh curl.sh http://127.0.0.1:7080
set -eu
url=${1:?usage: curl.sh URL}
request() { curl --silent --show-error --fail-with-body "$@"; }

# Write and read a key.
request -X PUT --data-binary hello "$url/v1/keys/demo/greeting"
request "$url/v1/keys/demo/greeting" && echo

# Replace it only if it has not changed since it was read.
etag=$(request --head "$url/v1/keys/demo/greeting" | tr -d '\r' | sed -n 's/^[Ee][Tt]ag: //p')
request -X PUT -H "If-Match: $etag" --data-binary 'hello again' "$url/v1/keys/demo/greeting"

# Write two keys in one transaction. The idempotency key makes the retries safe.
id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
request --retry 3 -H "Idempotency-Key: $id" "$url/v1/commit" -d '{"writes": [
  {"op": "add", "key": "demo/visits", "number": 1},
  {"op": "put", "key": "demo/visitor", "value": "curl", "ttl": "1h"}]}'

# Scan a prefix.
request "$url/v1/read" -d '{"ranges": [{"prefix": "demo/"}]}'
