package gateway

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestACommitValidatesVersionsAndExpiries(t *testing.T) {
	reads := map[string]int{
		`{"keys": ["k"]}`:                                  409,
		`{"ranges": [{"prefix": "k"}]}`:                    409,
		`{"ranges": [{"prefix": "k", "reverse": true}]}`:   409,
		`{"ranges": [{"prefix": "k", "keys_only": true}]}`: 200,
	}
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		for read, status := range reads {
			for _, rewrite := range []struct{ before, after string }{
				{"k", "k"}, {"k?ttl=1h", "k"}, {"k", "k?ttl=1h"}, {"k?ttl=1m", "k?ttl=1h"},
			} {
				f.put(rewrite.before, "same")
				body := dependent(f.read(read).Seen)
				f.commit(200, body)
				f.put(rewrite.after, "same")
				f.commit(status, body)
			}
		}
	})
}

func TestReadOfNothingHasAFixedString(t *testing.T) {
	const nothing = "AeOwxEKY_BwUmvv0yJlvuSQnrkHkZJuTTKSVmRt4UrhV"
	run(t, func(t *testing.T, f *fixture) {
		f.commit(200, dependent(nothing))
		require.Equal(t, nothing, f.read(`{}`).Seen, "any other string without reads is the token of a turn")
	})
}

func TestRangesSkipOnlyTheDefaultRecords(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const all = `{"ranges": [{"prefix": "view"}]}`
		f.put("view1", "")
		read := f.read(all)
		f.commit(200, increment, "Idempotency-Key: 1")
		require.Len(t, f.read(all).Ranges[0].Items, 1)
		f.commit(200, `{"seen": ["`+read.Seen+`"], "writes": [{"op": "delete_range", "prefix": "view"}]}`)
		f.commit(200, increment, "Idempotency-Key: 1")
		require.Equal(t, "1", f.get("count"))

		custom := serve(t, f.cluster, Options{Clerk: f.cluster.ClerkOptions(), IdempotencyPrefix: "viewline/other/"})
		custom.commit(200, increment, "Idempotency-Key: 1")
		require.Len(t, custom.read(all).Ranges[0].Items, 1)
	})
}

func TestACommitValidatesTheLifeOfAKey(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		read := func() string { return dependent(f.read(`{"keys": ["k"]}`).Seen) }
		f.put("k?ttl=1m", "same")
		alive := read()
		time.Sleep(59 * time.Second)
		f.commit(200, alive)
		time.Sleep(2 * time.Second)
		f.commit(409, alive)

		expired := read()
		f.put("k", "same")
		f.commit(409, alive)
		f.do(200, "DELETE", "/v1/keys/k", "")
		f.commit(200, expired)
	})
}
