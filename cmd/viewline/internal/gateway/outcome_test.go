package gateway

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

// Whatever is wrong with a request, its outcome is that of its key.
func TestACommittedKeyIsNeverNotApplied(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		f.commit(200, increment, "Idempotency-Key: committed")
		f.commit(412, `{"expect": [{"key": "count", "value": null}]}`, "Idempotency-Key: rejected")
		f.cancel(200, "Idempotency-Key: cancelled")
		stale := f.read(`{"keys": ["changed"]}`).Seen
		f.put("changed", "")
		inTurn := []string{turnHeader + ": new", callHeader + ": id=1, poll=5s", timeoutHeader + ": 20s"}
		for i, row := range []struct {
			request, body string
			headers       []string
		}{
			{"POST /v1/commit", `{"expect": [{"key": "count", "value": "7"}]}`, nil},
			{"POST /v1/commit", `{"seen": ["` + stale + `"]}`, nil},
			{"POST /v1/commit", `{"seen": ["` + stale + `"]}`, inTurn},
			{"POST /v1/commit", increment[:len(increment)/2], nil},
			{"POST /v1/commit", "", nil},
			{"POST /v1/commit", addWith(`"number": 0.5`), nil},
			{"POST /v1/commit", addWith(`"number": 0.5`), inTurn},
			{"POST /v1/commit", increment, []string{"If-Match: *"}},
			{"POST /v1/commit", increment, []string{"Content-Range: bytes 0-1/2"}},
			{"POST /v1/commit", `{"seen": [null` + strings.Repeat(",null", txn.TxnScansMax) + `]}`, nil},
			{"PUT /v1/keys/k?ttl=-1s", "", nil},
			{"PUT /v1/keys/" + strings.Repeat("k", 5000), "", nil},
			{"DELETE /v1/keys", "", nil},
			{"DELETE /v1/keys/absent", "", []string{"If-Match: *"}},
			{"GET /v1/keys/absent", "", nil},
			{"POST /v1/read", increment, nil},
		} {
			method, path, _ := strings.Cut(row.request, " ")
			send := func(key string) response {
				return f.try(method, path, row.body, append([]string{"Idempotency-Key: " + key}, row.headers...)...)
			}
			r := send("committed")
			assert.Equal(t, "unknown", r.field("outcome"), "row %d: %s", i, r.body)
			assert.Contains(t, r.field("message"), "has committed", "row %d", i)
			for _, key := range []string{"rejected", "cancelled", fmt.Sprint("unused", i)} {
				assert.Equal(t, "not_applied", send(key).field("outcome"), "row %d with the key %s", i, key)
			}
		}
		reformatted := f.commit(422, increment+" ", "Idempotency-Key: committed")
		require.Equal(t, "unknown", reformatted.field("outcome"))
		require.NotContains(t, reformatted.field("message"), "new one")
		require.Equal(t, "1", f.get("count"))
	})
}

func TestOutcomeIsUnknownWithoutTheRecord(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const key = "Idempotency-Key: 1"
		f.commit(200, increment, key)
		assert.Equal(t, "unknown", f.do(405, "GET", "/v1/commit", "", key).field("outcome"), "as after a redirect")
		assert.Equal(t, "unknown", f.do(400, "POST", "/v1/commit?a;b", increment, key).field("outcome"))
		assert.Equal(t, "unknown", f.do(400, "PUT", "/v1/keys/k?ttl=1s&ttl=1s", "", key).field("outcome"))

		f.put(DefaultIdempotencyPrefix+"anonymous/1", "overwritten")
		assert.Equal(t, "unknown", f.commit(422, increment, key).field("outcome"))

		clustertest.Unreachable(t, f.cluster, 1)
		clustertest.Unreachable(t, f.cluster, 2)
		began := time.Now()
		assert.Equal(t, "unknown", f.commit(400, "{", key).field("outcome"))
		assert.LessOrEqual(t, time.Since(began), recordLookupTimeout)
	})
}

// A conflict that leaves a turn open has not validated its read of the record. A 409 would start the client again.
func TestAnUnrecordedConflictYieldsToACommit(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.commit(200, increment, "Idempotency-Key: 1")
		request := httptest.NewRequestWithContext(t.Context(), "POST", "/v1/commit", nil)
		request.Header.Set(idempotencyHeader, "1")
		c := &call{Gateway: f.Gateway, r: request, clerk: clustertest.Clerk(t, f.cluster)}
		body, _ := c.describe(c.checkRecord(errorf(codeConflict, "a key has changed")))
		require.Equal(t, codeKeyReused, body.Code)
		require.Equal(t, "unknown", body.Outcome)
	})
}
