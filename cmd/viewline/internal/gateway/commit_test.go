package gateway

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// dependent returns a commit that depends on read sets.
func dependent(seen ...string) string {
	return `{"seen": ["` + strings.Join(seen, `", "`) + `"], "writes": [{"op": "add", "key": "count", "number": 1}]}`
}

func TestWritesAndSnapshots(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		before := f.put("old/1", "v").field("at")
		at := f.commit(200, `{"expect": [{"key": "old/1", "value": "v"}, {"key": "n", "value": null}], "writes": [
			{"op": "delete_range", "prefix": "old/"},
			{"op": "add", "key": "n", "number": "9007199254740993"}, {"op": "max", "key": "n", "number": 1},
			{"op": "put", "key": "m", "value": "5"}, {"op": "min", "key": "m", "number": -2},
			{"op": "set_if_absent", "key": {"base64": "/w=="}, "value": "a"}, {"op": "append", "key": {"base64": "/w=="}, "value": {"base64": "/g=="}},
			{"op": "put", "key": "empty", "value": ""}, {"op": "set_if_absent", "key": "empty", "value": "x"},
			{"op": "put", "key": "gone", "value": ""}, {"op": "delete", "key": "gone"},
			{"op": "put", "key": "t/1", "value": "", "ttl": "1s"}, {"op": "set_if_absent", "key": "t/2", "value": "", "ttl": "1s"}]}`).field("at")
		require.JSONEq(t, fmt.Sprintf(`[{"key": "old/1", "value": null}, {"key": "gone", "value": null}, {"key": "n", "value": "9007199254740993", "version": %q},
			{"key": "m", "value": "-2", "version": %[1]q}, {"key": {"base64": "/w=="}, "value": {"base64": "Yf4="}, "version": %[1]q},
			{"key": "empty", "value": "", "version": %[1]q}]`, at),
			string(f.read(`{"keys": ["old/1", "gone", "n", "m", {"base64": "/w=="}, "empty"]}`).Keys))
		require.Len(t, f.read(`{"at": "` + before + `", "ranges": [{"prefix": "old/"}]}`).Ranges[0].Items, 1)
		f.commit(412, `{"expect": [{"key": "empty", "value": null}], "writes": [{"op": "delete", "key": "n"}]}`)
		f.commit(422, `{"writes": [{"op": "delete", "key": "n"}, {"op": "add", "key": {"base64": "/w=="}, "number": 1}]}`)
		require.Equal(t, "9007199254740993", f.get("n"))
		time.Sleep(3 * time.Second)
		require.Empty(t, f.read(`{"ranges": [{"prefix": "t/"}]}`).Ranges[0].Items)
		require.Len(t, f.read(`{"age": "2500ms", "ranges": [{"prefix": "t/"}]}`).Ranges[0].Items, 2)
	})
}

func TestCommitValidatesTheReadSet(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, row := range []struct {
			read, method, key string
			status            int
		}{
			{`"keys": ["r/b"]`, "PUT", "r/b", 409},
			{`"keys": ["r/b"]`, "DELETE", "r/b", 409},
			{`"keys": ["r/c"]`, "PUT", "r/c", 409}, // an empty value is not absence
			{`"keys": ["r/b", "r/b"]`, "PUT", "r/c", 200},
			{`"ranges": [{"prefix": "r/"}]`, "PUT", "r/z", 409},
			{`"ranges": [{"prefix": "r/"}]`, "PUT", "r/d", 409},
			{`"ranges": [{"prefix": "r/"}]`, "DELETE", "r/f", 409},
			{`"ranges": [{"prefix": "r/"}]`, "PUT", "s", 200},
			{`"ranges": [{"prefix": "r/x"}]`, "PUT", "r/x", 409},
			{`"ranges": [{"prefix": "r/", "limit": 3}]`, "PUT", "r/z", 409},
			{`"ranges": [{"prefix": "r/", "limit": 2}]`, "PUT", "r/d", 409},
			{`"ranges": [{"prefix": "r/", "limit": 2}]`, "PUT", "r/e", 200},
			{`"ranges": [{"prefix": "r/", "limit": 2, "reverse": true}]`, "PUT", "r/z", 409},
			{`"ranges": [{"prefix": "r/", "limit": 2, "reverse": true}]`, "PUT", "r/c", 200},
			{`"ranges": [{"prefix": "r/", "keys_only": true}]`, "PUT", "r/c", 409},
			{`"ranges": [{"prefix": "r/", "keys_only": true}]`, "PUT", "r/d", 200},
		} {
			f.commit(200, `{"writes": [{"op": "delete_range", "prefix": ""},
				{"op": "put", "key": "r/b", "value": "v"}, {"op": "put", "key": "r/d", "value": "v"}, {"op": "put", "key": "r/f", "value": "v"}]}`)
			body := dependent(f.read(`{"keys": ["other"]}`).Seen, f.read("{"+row.read+"}").Seen)
			f.do(200, row.method, "/v1/keys/"+row.key, "")
			require.Equal(t, row.status, f.try("POST", "/v1/commit", body).status, "%v", row)
			require.Equal(t, row.status == 200, f.try("GET", "/v1/keys/count", "").status == 200)
		}
	})
}

func TestPagesLeaveNoGap(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, key := range []string{"r/b", "r/d", "r/f"} {
			f.put(key, "v")
		}
		for reverse, want := range map[bool]string{false: "r/br/dr/f", true: "r/fr/dr/b"} {
			var seen []string
			keys := ""
			for next := fmt.Sprintf(`{"prefix": "r/", "limit": 1, "reverse": %t}`, reverse); next != "null"; {
				r := f.read(`{"ranges": [` + next + `]}`)
				require.Len(t, r.Ranges[0].Items, 1)
				seen, keys, next = append(seen, r.Seen), keys+string(r.Ranges[0].Items[0].Key), string(r.Ranges[0].Next)
			}
			require.Equal(t, want, keys)
			for _, phantom := range []string{"r/", "r/b%00", "r/c", "r/e", "r/g"} {
				f.commit(200, dependent(seen...))
				f.put(phantom, "v")
				f.commit(409, dependent(seen...))
				f.do(200, "DELETE", "/v1/keys/"+phantom, "")
			}
		}
	})
}

func TestResponsesAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("a", strings.Repeat("x", txn.ValueBytesMax))
		f.put("b", "v")
		r := f.read(`{"keys": ["a", "a", "a"], "ranges": [{"prefix": ""}, {"prefix": "b"}]}`)
		require.Len(t, r.Ranges[0].Items, 1)
		require.JSONEq(t, `{"from": "a\u0000", "to": ""}`, string(r.Ranges[0].Next))
		require.Empty(t, r.Ranges[1].Items)
		require.JSONEq(t, `{"prefix": "b"}`, string(r.Ranges[1].Next))
		f.do(413, "POST", "/v1/read", `{"keys": ["a"`+strings.Repeat(`, "a"`, 16)+`]}`)
	})
}

// All callers read the empty range, and then commit at once through two gateways.
func TestNoPhantomAmongConcurrentCommits(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		gateways := []*fixture{f, serve(t, f.cluster, f.options)}
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				for {
					r := gateways[i%2].read(`{"ranges": [{"prefix": "seat/"}]}`)
					body := fmt.Sprintf(`{"seen": [%q], "writes": [{"op": "put", "key": "seat/%d", "value": ""}]}`, r.Seen, i)
					if len(r.Ranges[0].Items) >= 3 || gateways[1-i%2].try("POST", "/v1/commit", body).status != 409 {
						return
					}
				}
			})
		}
		callers.Wait()
		require.Len(t, f.read(`{"ranges": [{"prefix": "seat/"}]}`).Ranges[0].Items, 3)
	})
}

const increment = `{"writes": [{"op": "add", "key": "count", "number": 1}]}`

func TestCopiesOfARequestCommitOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		gateways := []*fixture{f, serve(t, f.cluster, f.options)}
		responses, replays := make([]response, 6), 0
		var copies sync.WaitGroup
		for i := range responses {
			copies.Go(func() { responses[i] = gateways[i%2].commit(200, increment, "Idempotency-Key: a") })
		}
		copies.Wait()
		for _, r := range responses {
			require.Equal(t, responses[0].body, r.body, "all have the timestamp of the commit")
			replays += len(r.header["Idempotent-Replayed"])
		}
		require.Equal(t, len(responses)-1, replays)
		require.Equal(t, "idempotency_key_reused", f.commit(422, increment+" ", "Idempotency-Key: a").field("code"))
		require.Equal(t, "1", f.get("count"))

		f.do(200, "PUT", "/v1/keys/k", "1", "Idempotency-Key: b")
		f.put("k", "2")
		f.do(200, "PUT", "/v1/keys/k", "1", "Idempotency-Key: b")
		f.do(422, "PUT", "/v1/keys/other", "1", "Idempotency-Key: b")
		require.Equal(t, "2", f.get("k"))

		options := f.options
		options.IdempotencyTTL = time.Second
		serve(t, f.cluster, options).commit(200, increment, "Idempotency-Key: c")
		f.get(DefaultIdempotencyPrefix + "anonymous/c")
		time.Sleep(2 * time.Second)
		f.do(404, "GET", "/v1/keys/"+DefaultIdempotencyPrefix+"anonymous/c", "")
	})
}

func TestAClientExtendsTheLifetimeOfItsRecord(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		options := f.options
		options.IdempotencyTTL = time.Second
		forgetful := serve(t, f.cluster, options)
		for _, gateway := range []*fixture{forgetful, f} {
			gateway.commit(200, increment, "Idempotency-Key: a", "Idempotency-TTL: 5s")
			f.commit(200, increment, "Idempotency-Key: b", "Idempotency-TTL: 1ms")
			gateway.commit(200, increment, "Idempotency-Key: c", "Idempotency-TTL: 2562047h")
			time.Sleep(2 * time.Second)
		}
		for _, ttl := range []string{"600", "0s", "-1s"} {
			f.commit(400, increment, "Idempotency-Key: d", "Idempotency-TTL: "+ttl)
		}
		require.Equal(t, "3", f.get("count"))
		time.Sleep(2 * time.Second)
		f.do(404, "GET", "/v1/keys/"+DefaultIdempotencyPrefix+"anonymous/a", "")
	})
}

func TestADelayedCopyOfARejectedRequestDoesNotCommit(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for status, body := range map[int]string{
			409: dependent(f.read(`{"keys": ["flag"]}`).Seen), // only an absence can return
			412: `{"expect": [{"key": "count", "value": "1"}], "writes": [{"op": "delete", "key": "count"}]}`,
			422: increment,
		} {
			header := fmt.Sprint("Idempotency-Key: ", status)
			f.put("count", "text")
			f.put("flag", "")
			first := f.commit(status, body, header)
			require.Equal(t, "not_applied", first.field("outcome"))
			f.do(200, "DELETE", "/v1/keys/flag", "")
			f.put("count", "1")
			require.Equal(t, first.body, f.commit(status, body, header).body)
			require.Equal(t, "1", f.get("count"))
			f.commit(200, body)
		}
	})
}

func TestARetryResolvesAnUnknownOutcome(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for i, committed := range []bool{true, false} {
			faults, options := clustertest.NewFaults(t, f.cluster), f.options
			options.Clerk.DialOptions = append(f.cluster.ClerkOptions().DialOptions, faults.Options().DialOptions...)
			options.Timeout = time.Second
			faults.NextOutcomeUnknown(committed, nil)
			header := fmt.Sprint("Idempotency-Key: ", i)
			require.Equal(t, "unknown", serve(t, f.cluster, options).commit(504, increment, header).field("outcome"))
			require.Equal(t, committed, f.commit(200, increment, header).header.Get("Idempotent-Replayed") == "true")
			require.Equal(t, fmt.Sprint(i+1), f.get("count"))
		}
		clustertest.Unreachable(t, f.cluster, 0)
		require.Equal(t, "not_applied", f.do(503, "GET", "/v1/keys/count", "").field("outcome"))
		require.Equal(t, "unknown", f.commit(503, increment, "Idempotency-Key: 0").field("outcome"), "an earlier copy has committed")
	})
}

func FuzzReadSet(f *testing.F) {
	f.Add(append(append([]byte{readSetVersion}, make([]byte, 32)...), "\x00\x01k\x07\x01a\x01b"...))
	f.Add(append(append([]byte{readSetVersion}, make([]byte, 32)...), "\x01\x7fa"...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var first, second readSet
		if err := first.UnmarshalText(base64.RawURLEncoding.AppendEncode(nil, data)); err != nil {
			require.ErrorIs(t, err, errReadSet)
			return
		}
		text, err := first.MarshalText()
		require.NoError(t, err)
		require.NoError(t, second.UnmarshalText(text))
		require.Equal(t, first, second)
	})
}

func TestReadsOfACommitMayExceedOneResponse(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	clustertest.Run(t, cluster.Options{
		Coordinators: 1, Shards: 1, Replicas: 1,
	}, func(t *testing.T, c *cluster.Cluster) {
		f := serve(t, c, Options{Clerk: c.ClerkOptions()})
		var keys, seen []string
		for i := range 17 {
			keys = append(keys, fmt.Sprint(i))
		}
		absent := f.read(`{"keys": ["` + strings.Join(keys, `","`) + `"]}`).Seen
		value, connected := make([]byte, txn.ValueBytesMax), clustertest.Clerk(t, c)
		for _, key := range keys {
			require.NoError(t, connected.Put(t.Context(), key, value))
			objects, err := connected.Begin().Objects(t.Context(), key)
			require.NoError(t, err)
			found := newFindings() // as /v1/read does, without the cost of its JSON
			found.add(objects[key], true)
			text, err := (&readSet{keys: []string{key}, sum: found.sum()}).MarshalText()
			require.NoError(t, err)
			seen = append(seen, string(text))
		}
		f.commit(200, dependent(seen...))
		f.commit(409, dependent(absent))
	})
}

func TestIdempotencyKeyChangesNoResultOnAFullShard(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, cluster.Options{
		Coordinators: 1, Shards: 1, Replicas: 1, Tuning: server.WithoutSpilling(cluster.Tuning{}),
	}, func(t *testing.T, c *cluster.Cluster) {
		path := filepath.Join(c.NodeDirectory(1, 1), cluster.NodeFile)
		settings, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, os.WriteFile(path, append([]byte("memory = \"32MiB\"\n"), settings...), 0o600))
		require.NoError(t, c.Restart(1, 1))
		f, connected := serve(t, c, Options{Clerk: c.ClerkOptions()}), clustertest.Clerk(t, c)
		f.put("n", "1")
		for i, size := 0, txn.ValueBytesMax; size > 0; i++ {
			if err := connected.Put(t.Context(), fmt.Sprint(i), make([]byte, size)); err != nil {
				require.ErrorIs(t, err, txn.ErrMemory)
				size /= 2
			}
		}
		for range 2 {
			f.do(200, "PUT", "/v1/keys/n", "2", "Idempotency-Key: put")
			f.commit(200, `{"writes": [{"op": "add", "key": "n", "number": 1}]}`, "Idempotency-Key: add")
			f.commit(412, `{"expect": [{"key": "n", "value": null}]}`, "Idempotency-Key: expect")
			f.do(507, "PUT", "/v1/keys/new", "a new value", "Idempotency-Key: new")
			f.cancel(200, "Idempotency-Key: cancelled")
			require.Equal(t, "3", f.get("n"))
		}
	})
}

func TestCommitWithoutWritesIsNotLogged(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		body := fmt.Sprintf(`{"seen": [%q]}`, f.read(`{"ranges": [{"prefix": "seat/"}]}`).Seen)
		require.NotEmpty(t, f.commit(200, body).field("at"))
		var validated, logged uint64
		for _, replica := range f.cluster.Survey(t.Context()) {
			validated += replica.Counters["txn_read_only"]
			logged += replica.Counters["txn_prepared"] + replica.Counters["txn_committed"]
		}
		require.Positive(t, validated)
		require.Zero(t, logged)
		f.put("seat/1", "taken")
		f.commit(409, body)
	})
}
