package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// onBackends is run on each backend, with this many replicas of each shard.
func onBackends(t *testing.T, replicas int, test func(t *testing.T, f *fixture)) {
	onBackend(t, cluster.BackendVR, replicas, test)
	onBackend(t, cluster.BackendRaft, replicas, test)
}

// withRaftInFull runs a test on groups of one replica, and leaves Raft to the full size.
func withRaftInFull(t *testing.T, test func(t *testing.T, f *fixture)) {
	onBackend(t, cluster.BackendVR, 1, test)
	if testutil.FullOrRace() {
		onBackend(t, cluster.BackendRaft, 1, test)
	}
}

func onBackend(t *testing.T, backend string, replicas int, test func(t *testing.T, f *fixture)) {
	t.Run(backend, func(t *testing.T) {
		options := cluster.Options{Backend: backend, Coordinators: 1, Shards: 2, Replicas: replicas}
		clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
			test(t, serve(t, c, Options{Clerk: c.ClerkOptions()}))
		})
	})
}

// turnClient runs one transaction with a turn.
type turnClient struct {
	f        *fixture
	headers  []string
	turn, at string
	seen     []string
}

func (f *fixture) newTurn(headers ...string) *turnClient { return &turnClient{f: f, headers: headers} }

// read sends a read, which is given without its braces.
func (c *turnClient) read(fields string) response {
	if c.at != "" {
		fields += `, "at": "` + c.at + `"`
	}
	r := c.f.try("POST", "/v1/read", "{"+fields+"}", append(c.headers, turnHeader+": "+cmp.Or(c.turn, newTurn))...)
	c.turn, c.at, c.seen = r.field("turn"), r.field("at"), append(c.seen, r.field("seen"))
	return r
}

// get returns the number in a key.
func (c *turnClient) get(key string) int { return numberIn(c.f.t, c.read(`"keys": ["`+key+`"]`)) }

// numberIn returns the value in the response to a read of one key.
func numberIn(t *testing.T, r response) int {
	var result struct{ Keys []struct{ Value string } }
	require.NoError(t, json.Unmarshal([]byte(r.body), &result))
	require.Len(t, result.Keys, 1, r.body)
	n, _ := strconv.Atoi(result.Keys[0].Value)
	return n
}

// body returns a commit with the run's reads and its turn.
func (c *turnClient) body(writes ...string) string {
	seen, _ := json.Marshal(slices.DeleteFunc(append(c.seen, c.turn), func(s string) bool { return s == "" }))
	return fmt.Sprintf(`{"seen": %s, "writes": [%s]}`, seen, strings.Join(writes, ", "))
}

// commit ends the run. Its idempotency key is the token, which is unique.
func (c *turnClient) commit(writes ...string) response {
	r := c.f.try("POST", "/v1/commit", c.body(writes...), append(c.headers, "Idempotency-Key: "+c.turn)...)
	c.turn, c.at, c.seen = r.field("turn"), "", nil
	return r
}

func putNumber(key string, n int) string {
	return fmt.Sprintf(`{"op": "put", "key": %q, "value": "%d"}`, key, n)
}

// transact runs a function until its writes commit, and returns the number of runs.
func (c *turnClient) transact(function func() (writes []string)) (runs int) {
	for runs = 1; runs < 20; runs++ {
		if r := c.commit(function()...); r.status != http.StatusConflict {
			assert.Equal(c.f.t, http.StatusOK, r.status, r.body)
			break
		}
	}
	return runs
}

// increment reads the keys in sequence, and increments them after a pause.
func (c *turnClient) increment(think time.Duration, keys ...string) (runs int) {
	return c.transact(func() (writes []string) {
		for _, key := range keys {
			writes = append(writes, putNumber(key, c.get(key)+1))
		}
		time.Sleep(think)
		return writes
	})
}

// startWriters runs Go transactions in a loop, until the returned function is called. That returns their number.
func (f *fixture) startWriters(writers int, update func(*clerk.Txn) error) (stop func() int) {
	connected := clustertest.Clerk(f.t, f.cluster)
	var stopped atomic.Bool
	var commits atomic.Int64
	var running sync.WaitGroup
	for range writers {
		running.Go(func() {
			for !stopped.Load() && assert.NoError(f.t, connected.Update(f.t.Context(), update)) {
				commits.Add(1)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	return func() int {
		stopped.Store(true)
		running.Wait()
		return int(commits.Load())
	}
}

func incrementInGo(key string) func(*clerk.Txn) error {
	return func(tx *clerk.Txn) error {
		_, err := tx.AddWithin(context.Background(), key, 1, 0, 1e9)
		return err
	}
}

// requireTurns checks the number of the gateway's turns, and that nothing is held without one.
func (f *fixture) requireTurns(want int) {
	f.t.Helper()
	synctest.Wait()
	f.turns.mu.Lock()
	defer f.turns.mu.Unlock()
	require.Equal(f.t, want, f.turns.count)
	require.Len(f.t, f.turns.parked, want)
	require.Equal(f.t, want == 0, f.turns.bytes == 0)
}

func (f *fixture) hot(key string) operator.HotObject {
	objects, _ := operator.HotObjectsOf(f.t.Context(), f.cluster.Survey(f.t.Context()), f.cluster.DialOptions()...)
	i := slices.IndexFunc(objects, func(o operator.HotObject) bool { return o.OID == key })
	require.GreaterOrEqual(f.t, i, 0, "%s is not hot", key)
	return objects[i]
}

func (f *fixture) records() int {
	return len(f.read(`{"ranges": [{"prefix": "` + DefaultIdempotencyPrefix + `"}]}`).Ranges[0].Items)
}

func TestCallersOfAHotKeyTakeTurns(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		callers, calls, commits := testutil.Size(8, 32), 4, 0
		for _, keys := range [][]string{{"one"}, {"a", "b"}} {
			var runs atomic.Int64
			var running sync.WaitGroup
			for range callers {
				running.Go(func() {
					for range calls {
						runs.Add(int64(f.newTurn().increment(time.Millisecond, keys...)))
					}
				})
			}
			running.Wait()
			t.Logf("%v: %d runs for %d commits", keys, runs.Load(), callers*calls)
			require.Equal(t, fmt.Sprint(callers*calls), f.get(keys[0]))
			require.LessOrEqual(t, int(runs.Load()), callers*(calls+2), "only the first calls find the keys cold")
			require.Positive(t, f.hot(keys[0]).Waits)
			commits += callers * calls
		}
		require.Equal(t, commits, f.records(), "a failed run leaves no record")
		f.requireTurns(0)
	})
}

// The gateway commits no writes for a client whose reads are stale, which must not look like a reader to the shard.
func TestAConflictDoesNotMakeWritersShareATurn(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		f.put("hot", "0")
		stale := f.try("POST", "/v1/read", `{"keys": ["hot"]}`).field("seen")
		f.put("hot", "1")
		loser := f.newTurn()
		require.Equal(t, 1, loser.get("hot"))
		loser.seen = append(loser.seen, stale)

		var running sync.WaitGroup
		for range 3 {
			running.Go(func() { assert.Equal(t, 1, f.newTurn().increment(time.Millisecond, "hot"), "runs") })
		}
		time.Sleep(20 * time.Millisecond) // they line up behind the loser
		require.Equal(t, http.StatusConflict, loser.commit(putNumber("hot", 0)).status)
		running.Wait()
		require.Equal(t, "4", f.get("hot"))
	})
}

func TestASlowTransactionCommitsBesideGoWriters(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		stop := f.startWriters(2, incrementInGo("hot"))
		time.Sleep(50 * time.Millisecond)
		assert.LessOrEqual(t, f.newTurn().increment(300*time.Millisecond, "hot"), 3)
		require.Equal(t, fmt.Sprint(stop()+1), f.get("hot"))
		require.Positive(t, f.hot("hot").Refusals)

		var inserts atomic.Int64
		stop = f.startWriters(1, func(tx *clerk.Txn) error { return tx.Put(fmt.Sprint("row/", inserts.Add(1)), nil) })
		defer stop()
		c := f.newTurn()
		require.LessOrEqual(t, c.transact(func() []string {
			c.read(`"ranges": [{"prefix": "row/"}]`)
			time.Sleep(300 * time.Millisecond)
			return []string{putNumber("rows", 1)}
		}), 3)
	})
}

func TestTurnsOutlastAFailover(t *testing.T) {
	onBackends(t, 3, func(t *testing.T, f *fixture) {
		shard := clustertest.Clerk(t, f.cluster).ShardOf("hot")
		primary, err := f.cluster.Primary(t.Context(), shard)
		require.NoError(t, err)
		f.put("hot", "0")
		holder := f.newTurn()
		value := holder.get("hot")
		var running sync.WaitGroup
		for range 4 {
			running.Go(func() { assert.LessOrEqual(t, f.newTurn().increment(time.Millisecond, "hot"), 4) })
		}
		synctest.Wait()
		require.NoError(t, f.cluster.Kill(shard, primary))
		if holder.commit(putNumber("hot", value+1)).status != http.StatusOK {
			require.NotEmpty(t, holder.turn)
			require.LessOrEqual(t, holder.increment(0, "hot"), 2)
		}
		running.Wait()
		require.Equal(t, "5", f.get("hot"))
		f.requireTurns(0)
	})
}

func TestReadsInATurnShareASnapshot(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		c := f.newTurn()
		require.Zero(t, c.get("a"))
		f.put("b", "1")
		require.Equal(t, 1, c.get("b"), "the snapshot advances, because a is unchanged")
		f.commit(200, `{"writes": [`+putNumber("a", 2)+`,`+putNumber("c", 2)+`]}`)
		require.Zero(t, c.get("c"), "a later snapshot would contradict the read of a")
		require.Equal(t, 409, c.commit(putNumber("d", 1)).status)

		c = f.newTurn()
		c.at = f.read(`{"keys": ["a"]}`).At
		f.commit(200, `{"writes": [`+putNumber("a", 3)+`,`+putNumber("c", 3)+`]}`)
		require.Equal(t, []int{1, 2}, []int{c.get("b"), c.get("c")}, "the turn does not know the read of a")
	})
}

// Two keys change together between their reads.
func TestReadsWithAtSeeOneState(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		const get, scan = `"keys": ["%s"]`, `"ranges": [{"prefix": "%s"}]`
		for _, header := range [][]string{nil, {turnHeader + ": " + newTurn}} {
			for _, reads := range [][2]string{{get, get}, {get, scan}, {scan, get}, {scan, scan}} {
				f.commit(200, `{"writes": [`+putNumber("a", 1)+`,`+putNumber("b", 1)+`]}`)
				first := f.do(200, "POST", "/v1/read", "{"+fmt.Sprintf(reads[0], "a")+"}", header...)
				f.commit(200, `{"writes": [`+putNumber("a", 2)+`,`+putNumber("b", 2)+`]}`)
				var turn []string
				if header != nil {
					turn = []string{turnHeader + ": " + first.field("turn")}
				}
				request := fmt.Sprintf(`{%s, "at": %q}`, fmt.Sprintf(reads[1], "b"), first.field("at"))
				second := f.do(200, "POST", "/v1/read", request, turn...)
				require.Contains(t, second.body, `"key":"b","value":"1"`, "%v %v", header, reads)
				if header != nil {
					f.do(200, "POST", "/v1/release", "", turnHeader+": "+second.field("turn"))
				}
			}
		}
	})
}

func TestATurnDoesNotAdvancePastANewVersion(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		const lock = `{"op": "put", "key": "lock", "value": "me", "ttl": "1m"}`
		for _, read := range []string{
			`"keys": ["lock", "absent"]`,
			`"ranges": [{"prefix": "lock"}]`,
			`"keys": ["absent"], "ranges": [{"prefix": "l", "reverse": true}, {"prefix": "b", "keys_only": true}]`,
		} {
			for write, advances := range map[string]bool{
				lock: false,
				`{"op": "put", "key": "lock", "value": "me"}`:  false,
				`{"op": "append", "key": "lock", "value": ""}`: false,
				putNumber("other", 1):                          true,
			} {
				f.commit(200, `{"writes": [`+lock+`,`+putNumber("beat", 1)+`]}`)
				c := f.newTurn()
				first := c.read(read)
				f.commit(200, `{"writes": [`+write+`,`+putNumber("beat", 2)+`]}`)
				require.Equal(t, advances, c.get("beat") == 2, "%s after %s", write, read)
				require.Equal(t, advances, c.at != first.field("at"))
				f.do(200, "POST", "/v1/release", "", turnHeader+": "+c.turn)
			}
		}
	})
}

// A conflict in a turn is not recorded, so only the token keeps a delayed copy from committing when the value returns.
func TestATokenCommitsOnlyOnceAndInItsTurn(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		other, c := serve(t, f.cluster, f.options), f.newTurn()
		f.put("k", "0")
		c.get("k")
		f.put("k", "1")
		body, used := c.body(putNumber("done", 1)), c.turn
		require.Equal(t, "not_applied", c.commit(putNumber("done", 1)).field("outcome"))
		require.NotContains(t, []string{"", used}, c.turn)
		require.Zero(t, f.records())
		f.put("k", "0")
		for _, gateway := range []*fixture{f, other} {
			require.Empty(t, gateway.commit(409, body).field("turn"))
			gateway.commit(409, body, "Idempotency-Key: "+used)
		}
		f.do(404, "GET", "/v1/keys/done", "")
		var token readSet
		require.NoError(t, token.UnmarshalText([]byte(used)))
		require.NoError(t, clustertest.Clerk(t, f.cluster).View(t.Context(), func(s *clerk.Snapshot) error {
			_, err := token.validate(t.Context(), s)
			require.True(t, isConflict(err), "a gateway without turns takes it for a read set")
			return nil
		}))

		for _, token := range []string{used, c.turn} {
			require.Empty(t, other.do(200, "POST", "/v1/read", `{"keys": ["k"]}`, turnHeader+": "+token).field("turn"))
			other.do(200, "POST", "/v1/release", "", turnHeader+": "+token)
		}
		require.Equal(t, 1, c.increment(0, "k"))

		c.get("k")
		body, used = c.body(putNumber("k", 7)), c.turn
		first := c.commit(putNumber("k", 7))
		require.Equal(t, first.body, other.commit(200, body, "Idempotency-Key: "+used).body, "a retry gets the result")

		c.get("k")
		other.commit(409, c.body(putNumber("k", 8)), "Idempotency-Key: "+c.turn)
		require.Equal(t, 409, c.commit(putNumber("k", 8)).status, "the copy that came first has decided")
		require.Equal(t, "7", f.get("k"))
		f.requireTurns(0)
	})
}

func TestATurnBelongsToItsUser(t *testing.T) {
	options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		f := serve(t, c, Options{Clerk: c.ClerkOptions(), IdempotencyPrefix: "once/"})
		alice, bob := setUser(t, c, "alice", "aa", "a/", "once/alice/"), setUser(t, c, "bob", "bb", "b/")
		time.Sleep(grants.ValidMillis * time.Millisecond)
		client := f.newTurn(alice)
		client.get("a/1")
		header := turnHeader + ": " + client.turn
		f.do(403, "POST", "/v1/read", `{"keys": ["a/1"]}`, bob, header)
		f.commit(409, client.body(putNumber("a/1", 1)), bob)
		f.do(200, "POST", "/v1/release", "", bob, header)
		require.Equal(t, 403, f.newTurn(bob).read(`"keys": ["a/1"]`).status)
		require.Equal(t, 200, client.commit(putNumber("a/1", 1)).status)
		f.requireTurns(0)
	})
}

func TestTurnsEnd(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		hold := func(headers ...string) *turnClient {
			f.put("k", "0")
			c := f.newTurn(headers...)
			c.get("k")
			f.requireTurns(1)
			return c
		}
		timePut := func() time.Duration {
			began := time.Now()
			f.put("k", "0")
			return time.Since(began)
		}
		f.do(200, "POST", "/v1/release", "", turnHeader+": "+hold().turn)
		f.requireTurns(0)
		require.Less(t, timePut(), 20*time.Millisecond)

		hung := hold()
		require.Less(t, timePut(), 500*time.Millisecond)
		time.Sleep(turnIdleTimeout)
		f.requireTurns(0)
		require.Contains(t, hung.commit(putNumber("k", 1)).field("message"), "the turn has ended")

		hold(timeoutHeader + ": 1s")
		time.Sleep(time.Second)
		f.requireTurns(0)

		busy, began := hold(timeoutHeader+": 1h"), time.Now()
		for busy.turn != "" {
			require.Less(t, time.Since(began), turnLifetimeMax)
			time.Sleep(turnIdleTimeout - time.Second)
			busy.get("k")
		}
		f.requireTurns(0)

		require.Equal(t, 400, hold().commit(`{"op": "none"}`).status)
		f.requireTurns(0)

		hold()
		f.shutDown()
		f.requireTurns(0)
	})
}

func TestWithoutRoomForATurnATransactionRunsWithoutOne(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("large", strings.Repeat("x", 1000))
		for used, limit := range map[*int]int{&f.turns.count: turnsMax, &f.turns.bytes: turnBytesMax - 1000} {
			*used = limit
			c := f.newTurn()
			require.Equal(t, 200, c.read(`"keys": ["large"]`).status)
			require.Empty(t, c.turn)
			f.commit(200, c.body(putNumber("k", 1)))
			synctest.Wait()
			require.Equal(t, limit, *used)
			*used = 0
		}
	})
}

func TestBadTurnRequests(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		require.Contains(t, f.do(400, "GET", "/v1/keys/k", "", timeoutHeader+": 5").body, "positive duration")
		require.Contains(t, f.do(400, "POST", "/v1/read", `{"age": "1s"}`, turnHeader+": new").body, "an age")
		require.Contains(t, f.do(400, "POST", "/v1/release", "").body, turnHeader)
	})
}

// The Txn of a turn also has reads that the commit does not depend on.
func TestATurnDoesNotLowerTheLimits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	run(t, func(t *testing.T, f *fixture) {
		keys := func(prefix string) string {
			names := make([]string, txn.KeysMax)
			for i := range names {
				names[i] = fmt.Sprintf(`"%s%d"`, prefix, i)
			}
			return `"keys": [` + strings.Join(names, ",") + `]`
		}
		c := f.newTurn()
		fill := func() {
			for i := range txn.TxnKeysMax / txn.KeysMax {
				require.Equal(t, 200, c.read(keys(fmt.Sprint("a", i, "/"))).status)
			}
		}
		fill()
		require.Equal(t, 200, c.read(keys("b")).status)
		f.requireTurns(0)

		c = f.newTurn()
		fill()
		c.seen = []string{f.read("{" + keys("b") + "}").Seen}
		require.Equal(t, 200, c.commit(putNumber("k", 1)).status)
	})
}

// More callers arrive than the key can serve within their timeouts.
func TestAnOverloadedKeyRefusesReadsInTime(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		const timeout = 300 * time.Millisecond
		f.put("hot", "0")
		var committed, refused atomic.Int64
		var running sync.WaitGroup
		for range 30 {
			time.Sleep(time.Millisecond)
			running.Go(func() {
				c, began := f.newTurn(timeoutHeader+": "+timeout.String()), time.Now()
				r := c.read(`"keys": ["hot"]`)
				assert.LessOrEqual(t, time.Since(began), timeout)
				if r.status != http.StatusOK {
					refused.Add(1)
					assert.Equal(t, http.StatusTooManyRequests, r.status, r.body)
					assert.Equal(t, "not_applied", r.field("outcome"))
					assert.Equal(t, "1", r.header.Get("Retry-After"))
					return
				}
				time.Sleep(20 * time.Millisecond)
				if c.commit(`{"op": "add", "key": "hot", "number": 1}`).status == http.StatusOK {
					committed.Add(1)
				} else if c.turn != "" {
					f.do(200, "POST", "/v1/release", "", turnHeader+": "+c.turn)
				}
			})
		}
		running.Wait()
		t.Logf("%d committed, %d refused", committed.Load(), refused.Load())
		require.Positive(t, refused.Load())
		require.Positive(t, committed.Load())
		time.Sleep(time.Second)
		f.requireTurns(0)
	})
}

// Over twice as many callers arrive as the key can serve.
func TestAnOverloadedKeyKeepsItsCapacity(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		const interval, think, timeout = 10 * time.Millisecond, 20 * time.Millisecond, 300 * time.Millisecond
		callers := testutil.Size(100, 1000)
		f.newTurn().increment(think, "hot")
		began := time.Now()
		f.newTurn().increment(think, "hot")
		alone := time.Since(began) // it includes the round trips
		began = time.Now()
		var committed, refused atomic.Int64
		var running sync.WaitGroup
		for range callers {
			time.Sleep(interval)
			running.Go(func() {
				r := f.incrementWithin(timeout, think, "hot")
				if r.status == http.StatusOK {
					committed.Add(1)
				} else if assert.Equal(t, http.StatusTooManyRequests, r.status, r.body) {
					refused.Add(1)
					assert.Equal(t, "not_applied", r.field("outcome"))
				}
			})
		}
		running.Wait()
		capacity := float64(time.Since(began)) / float64(alone)
		t.Logf("%d committed of a capacity of %.0f, %d refused", committed.Load(), capacity, refused.Load())
		require.Greater(t, float64(committed.Load()), 0.85*capacity)
		require.Equal(t, fmt.Sprint(2+committed.Load()), f.get("hot"))
		f.requireTurns(0)
	})
}

// incrementWithin is increment with a deadline, as in the Python client. It returns the last response.
func (f *fixture) incrementWithin(timeout, think time.Duration, key string) response {
	c, deadline := f.newTurn(), time.Now().Add(timeout)
	limit := func() { c.headers = []string{timeoutHeader + ": " + max(time.Until(deadline), 1).String()} }
	for {
		limit()
		r := c.read(`"keys": ["` + key + `"]`)
		if r.status != http.StatusOK {
			return r
		}
		time.Sleep(think)
		limit()
		r = c.commit(putNumber(key, numberIn(f.t, r)+1))
		if r.status != http.StatusConflict || c.turn == "" {
			return r
		}
	}
}

// The clerk estimates a turn from the calls on its key. So only fast functions on that key can cost a slow one more
// than the run that shows its length.
func TestASlowTransactionCommitsWithinFourRuns(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	rivals := map[string]func(*clerk.Txn) error{
		"updates":      incrementInGo("hot"),
		"blind writes": func(tx *clerk.Txn) error { return tx.Add("hot", 1) },
	}
	for name, rival := range rivals {
		for _, fastKey := range []string{"hot", "other", ""}[:testutil.Size(2, 3)] {
			t.Run(name+", fast turns at "+cmp.Or(fastKey, "no key"), func(t *testing.T) {
				withRaftInFull(t, func(t *testing.T, f *fixture) {
					defer f.startWriters(2, rival)()
					var stopped atomic.Bool
					var fast sync.WaitGroup
					defer fast.Wait()
					defer stopped.Store(true)
					fast.Go(func() {
						for fastKey != "" && !stopped.Load() {
							f.newTurn().increment(time.Millisecond, fastKey)
							time.Sleep(20 * time.Millisecond)
						}
					})
					runsMax := 2
					if fastKey == "hot" {
						runsMax = 4
					}
					for range testutil.Size(1, 10) {
						time.Sleep(200 * time.Millisecond)
						require.LessOrEqual(t, f.newTurn().increment(200*time.Millisecond, "hot"), runsMax)
					}
				})
			})
		}
	}
}

// Transactions that find a key fresh release their turns without a commit.
func TestTurnsThatWriteNothingFormNoConvoy(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		const clients, think = 32, 50 * time.Millisecond
		f.newTurn().increment(0, "hot")
		began := time.Now()
		var calls sync.WaitGroup
		for range clients {
			calls.Go(func() {
				c := f.newTurn()
				c.get("hot")
				time.Sleep(think)
				assert.Equal(t, http.StatusOK, f.try("POST", "/v1/release", "", turnHeader+": "+c.turn).status)
			})
		}
		calls.Wait()
		require.Less(t, time.Since(began), clients*think/3)
	})
}
