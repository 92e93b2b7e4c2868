package gateway

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// slack covers a few round trips in the cluster.
const slack = 20 * time.Millisecond

// remoteCall makes the requests of one call, as the Python client does.
type remoteCall struct {
	f               *fixture
	id              string
	began, deadline time.Time
	poll            time.Duration
	hard            bool
	pending         func() // is called after each 202
}

func (f *fixture) newCall(timeout time.Duration) *remoteCall {
	return &remoteCall{f: f, id: rand.Text(), began: time.Now(), deadline: time.Now().Add(timeout), pending: func() {}}
}

// once sends one copy of a request, and checks that the response comes in time.
func (c *remoteCall) once(path, body string, headers ...string) response {
	sent, fields := time.Now(), fmt.Sprintf("id=%s, age=%v, poll=%v", c.id, time.Since(c.began), c.poll)
	if !c.hard {
		fields += ", excludes-function"
	}
	left := max(time.Until(c.deadline), 1)
	r := c.f.try("POST", path, body, append(headers, callHeader+": "+fields, timeoutHeader+": "+left.String())...)
	assert.LessOrEqual(c.f.t, time.Since(sent), min(left, c.f.options.Timeout, cmp.Or(c.poll, left))+slack)
	return r
}

func (c *remoteCall) post(path, body string, headers ...string) response {
	for {
		r := c.once(path, body, headers...)
		if r.status != http.StatusAccepted {
			return r
		}
		c.pending()
	}
}

func (c *remoteCall) think(d time.Duration) {
	time.Sleep(d)
	if !c.hard {
		c.deadline = c.deadline.Add(d)
	}
}

// increment returns the last response. The first read has the given turn, which may be empty.
func (c *remoteCall) increment(turn string, think time.Duration) response {
	for {
		r := c.post("/v1/read", `{"keys": ["hot"]}`, optional(turnHeader, turn)...)
		if r.status != http.StatusOK {
			return r
		}
		c.think(think)
		run := turnClient{turn: r.field("turn"), seen: []string{r.field("seen")}}
		body := run.body(putNumber("hot", numberIn(c.f.t, r)+1))
		r = c.post("/v1/commit", body, "Idempotency-Key: "+rand.Text(), turnHeader+": "+newTurn)
		if r.status != http.StatusConflict {
			return r
		}
		turn = cmp.Or(r.field("turn"), newTurn)
	}
}

const addToHot = `{"writes": [{"op": "add", "key": "hot", "number": 1}]}`

func (c *remoteCall) add() response {
	return c.post("/v1/commit", addToHot, "Idempotency-Key: "+c.id)
}

// startQueue keeps Go callers in the queue of the key "hot", until the returned function is called. Each holds the key
// for a while. commits counts their increments.
func (f *fixture) startQueue(callers int, hold time.Duration) (commits *atomic.Int64, stop func()) {
	connected := clustertest.Clerk(f.t, f.cluster)
	ctx, cancel := context.WithCancel(f.t.Context())
	update := func(tx *clerk.Txn) error {
		if _, err := tx.GetForUpdate(ctx, "hot"); err != nil {
			return err
		}
		sleep(ctx, hold)
		return tx.Add("hot", 1)
	}
	f.put("hot", "0")
	for range 2 { // the clerk learns how long a turn must be, but not from a single call
		require.NoError(f.t, connected.Update(ctx, update))
	}
	commits = new(atomic.Int64)
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for connected.Update(ctx, update) == nil {
				commits.Add(1)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	return commits, func() {
		cancel()
		running.Wait()
	}
}

// requireIdle checks that the gateway holds nothing.
func (f *fixture) requireIdle() {
	f.t.Helper()
	time.Sleep(slack)
	f.requireTurns(0)
	f.jobs.mu.Lock()
	defer f.jobs.mu.Unlock()
	require.Empty(f.t, f.jobs.parked)
	require.Zero(f.t, f.buffered.Load())
	f.clerks.mu.Lock()
	defer f.clerks.mu.Unlock()
	for _, entry := range f.clerks.entries {
		require.Zero(f.t, entry.calls)
	}
}

// withDrawnTimeouts runs a test on both backends, for some seeds, with a gateway whose timeout is drawn.
func withDrawnTimeouts(t *testing.T, stream uint64, test func(t *testing.T, f *fixture, draw drawer)) {
	for seed := range uint64(testutil.Size(1, 2)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			draw := drawer{mathrand.New(mathrand.NewPCG(seed, stream))}
			withRaftInFull(t, func(t *testing.T, f *fixture) {
				options := f.options
				options.Timeout = draw.between(time.Second, DefaultTimeout)
				test(t, serve(t, f.cluster, options), draw)
			})
		})
	}
}

type drawer struct{ *mathrand.Rand }

func (d drawer) between(low, high time.Duration) time.Duration {
	return low + time.Duration(d.Int64N(int64(high-low)))
}

// The queue is longer than the gateway's timeout. At full size, it is also longer than the shards' priority window and
// turnLifetimeMax.
func TestACallKeepsItsPlaceInALongQueue(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for i, row := range []struct {
		name string
		call func(*remoteCall) response
	}{
		{"a read with a turn", func(c *remoteCall) response { return c.increment(newTurn, time.Millisecond) }},
		{"a first run without one", func(c *remoteCall) response { return c.increment("", time.Millisecond) }},
		{"an add", (*remoteCall).add},
	} {
		t.Run(row.name, func(t *testing.T) {
			withDrawnTimeouts(t, uint64(i), func(t *testing.T, f *fixture, draw drawer) {
				hold := draw.between(3*time.Second, 6*time.Second)
				callers := 2 + int(testutil.Size(f.options.Timeout, turnLifetimeMax)/hold)
				commits, stop := f.startQueue(callers, hold)
				defer stop()
				c := f.newCall(3 * time.Minute)
				c.poll, c.hard = draw.between(time.Second, 20*time.Second), draw.IntN(2) == 0
				r := row.call(c)
				require.Equal(t, http.StatusOK, r.status, r.body)
				require.EqualValues(t, callers, commits.Load(), "exactly the older calls go first")
				require.Equal(t, fmt.Sprint(callers+3), f.get("hot"))
				f.requireIdle()
			})
		})
	}
}

func TestACallKeepsItsAgeAtAnotherGateway(t *testing.T) {
	withDrawnTimeouts(t, 3, func(t *testing.T, f *fixture, draw drawer) {
		const callers, hold = 4, 3 * time.Second
		commits, stop := f.startQueue(callers, hold)
		defer stop()
		c, other := f.newCall(time.Minute), serve(t, f.cluster, f.options)
		moveAfter := draw.between(hold+slack, 2*hold)
		c.pending = func() {
			if time.Since(c.began) > moveAfter {
				f.shutDown()
				c.f = other
			}
		}
		r := c.add()
		require.Equal(t, http.StatusOK, r.status, r.body)
		require.EqualValues(t, callers, commits.Swap(0))

		c = other.newCall(time.Minute)
		time.Sleep(moveAfter) // in a first run
		r = c.increment(newTurn, time.Millisecond)
		require.Equal(t, http.StatusOK, r.status, r.body)
		require.EqualValues(t, callers, commits.Load())
		f.requireIdle()
	})
}

func TestARequestIsNotPendingWhileAShardIsUnreachable(t *testing.T) {
	withDrawnTimeouts(t, 4, func(t *testing.T, f *fixture, draw drawer) {
		f.put("hot", "0")
		shard := clustertest.Clerk(t, f.cluster).ShardOf("hot")
		primary, err := f.cluster.Primary(t.Context(), shard)
		require.NoError(t, err)
		require.NoError(t, f.cluster.Pause(shard, primary))
		c := f.newCall(time.Hour)
		c.poll = draw.between(time.Second, 20*time.Second)
		for _, turn := range []string{"", newTurn} {
			r := c.once("/v1/read", `{"keys": ["hot"]}`, optional(turnHeader, turn)...)
			require.Equal(t, http.StatusServiceUnavailable, r.status, r.body)
		}
		r := c.once("/v1/commit", addToHot, "Idempotency-Key: 1")
		require.Contains(t, []int{http.StatusServiceUnavailable, http.StatusGatewayTimeout}, r.status, r.body)
		require.NoError(t, f.cluster.Resume(shard, primary))
		f.requireIdle()
	})
}

// nameBeside returns a name that, after the prefix, is a key in the same shard as "hot", or in another one.
func nameBeside(connected *clerk.Clerk, prefix string, sameShard bool) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(i); (connected.ShardOf(prefix+name) == connected.ShardOf("hot")) == sameShard {
			return name
		}
	}
}

func TestOnlyTheShardsThatARequestNeedsMustRespond(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		connected := clustertest.Clerk(t, f.cluster)
		const records = DefaultIdempotencyPrefix + "anonymous/"
		far, nearRecord := nameBeside(connected, "", false), "Idempotency-Key: "+nameBeside(connected, records, true)
		earlier := f.read(`{"keys": ["` + far + `"]}`)
		primary, err := f.cluster.Primary(t.Context(), connected.ShardOf(far))
		require.NoError(t, err)
		require.NoError(t, f.cluster.Pause(connected.ShardOf(far), primary))

		commits, stop := f.startQueue(2, 3*time.Second)
		defer stop()
		c := f.newCall(time.Hour)
		c.poll = time.Second
		require.Equal(t, http.StatusOK, c.post("/v1/commit", addToHot, nearRecord).status)
		require.EqualValues(t, 2, commits.Load())
		c.began = time.Now() // behind the callers again
		require.Equal(t, http.StatusAccepted, c.once("/v1/read", `{"keys": ["hot"]}`, turnHeader+": new").status)

		nearRecord = "Idempotency-Key: x" + nameBeside(connected, records+"x", true)
		for _, row := range [][3]string{
			{"/v1/read", `{"keys": ["hot", "` + far + `"]}`, turnHeader + ": new"},
			{"/v1/read", `{"ranges": [{"prefix": ""}]}`, turnHeader + ": new"},
			{"/v1/commit", addToHot, "Idempotency-Key: " + nameBeside(connected, records, false)},
			{"/v1/commit", `{"seen": ["` + earlier.Seen + `"]}`, nearRecord},
			{"/v1/commit", `{"expect": [{"key": "` + far + `", "value": null}]}`, nearRecord},
			{"/v1/commit", `{"writes": [` + putNumber(far, 1) + `]}`, nearRecord},
			{"/v1/commit", `{"writes": [{"op": "delete_range", "prefix": "x"}]}`, nearRecord},
		} {
			r := c.once(row[0], row[1], row[2])
			require.Contains(t, []int{http.StatusServiceUnavailable, http.StatusGatewayTimeout}, r.status, row)
		}
		require.NoError(t, f.cluster.Resume(connected.ShardOf(far), primary))
	})
}

func TestAReadNeedsTheShardsOfItsTurn(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		connected, c := clustertest.Clerk(t, f.cluster), f.newCall(time.Hour)
		c.poll = time.Second
		far := nameBeside(connected, "", false)
		first := c.post("/v1/read", `{"keys": ["`+far+`"]}`, turnHeader+": new")
		f.put("hot", "1") // the next read must move to a later snapshot, and repeat the first one there
		primary, err := f.cluster.Primary(t.Context(), connected.ShardOf(far))
		require.NoError(t, err)
		require.NoError(t, f.cluster.Pause(connected.ShardOf(far), primary))
		r := c.once("/v1/read", `{"keys": ["hot"], "at": "`+first.field("at")+`"}`, turnHeader+": "+first.field("turn"))
		require.Equal(t, http.StatusServiceUnavailable, r.status, r.body)
		require.NoError(t, f.cluster.Resume(connected.ShardOf(far), primary))
	})
}

// The job waits for longer than the shorter record lasts.
func TestAPendingCommitNeverFollowsItsCancellation(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		for _, ttl := range []time.Duration{3 * time.Second, time.Minute} {
			options := f.options
			options.IdempotencyTTL = ttl
			g := serve(t, f.cluster, options)
			_, stop := g.startQueue(1, 6*time.Second)
			c := g.newCall(time.Hour)
			c.poll = time.Second
			body := `{"writes": [{"op": "add", "key": "hot", "number": 1}, ` + putNumber("done", 1) + `]}`
			require.Equal(t, http.StatusAccepted, c.once("/v1/commit", body, "Idempotency-Key: "+c.id).status)
			g.cancel(http.StatusOK, "Idempotency-Key: "+c.id)
			time.Sleep(turnIdleTimeout)
			stop()
			g.do(http.StatusNotFound, "GET", "/v1/keys/done", "")
			g.requireIdle()
		}
	})
}

func TestAJobHoldsItsResponseWithinTheLimitAndForItsOwnRequest(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const size, read = 10_000, `{"keys": ["hot", "large"]}`
		f.put("large", strings.Repeat("x", size))
		_, stop := f.startQueue(1, 3*time.Second)
		c := f.newCall(time.Hour)
		c.poll = time.Second
		require.Equal(t, http.StatusAccepted, c.once("/v1/read", read, turnHeader+": new").status)
		stop()
		time.Sleep(time.Second)
		require.Greater(t, f.buffered.Load(), int64(size))
		require.Empty(t, c.once("/v1/read", read).field("turn"))
		f.do(http.StatusOK, "POST", "/v1/release", "",
			turnHeader+": "+c.once("/v1/read", read, turnHeader+": new").field("turn"))
		f.requireIdle()
	})
}

func TestARefusalAtTheGatewaysTimeoutIsNotFinal(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		_, stop := f.startQueue(4, 5*time.Second)
		defer stop()
		r := f.do(http.StatusTooManyRequests, "PUT", "/v1/keys/hot", "0", callHeader+": id=1", timeoutHeader+": 1h")
		require.NotContains(t, r.body, "final")
	})
}

func TestAJobEndsWithoutItsClient(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		commits, stop := f.startQueue(3, 5*time.Second)
		defer stop()
		leave := func() *remoteCall {
			c := f.newCall(time.Hour)
			c.poll = time.Second
			r := c.once("/v1/commit", addToHot, "Idempotency-Key: "+c.id)
			require.Equal(t, []any{202, "pending", "unknown"}, []any{r.status, r.field("code"), r.field("outcome")})
			require.Equal(t, 202, c.once("/v1/read", `{"keys": ["hot"]}`, turnHeader+": new").status)
			return c
		}
		c := leave()
		require.Equal(t, 200, c.once("/v1/read", `{"keys": ["cold"]}`).status, "another request is another job")
		time.Sleep(turnIdleTimeout)
		f.requireIdle()
		time.Sleep(6 * time.Second)
		require.Equal(t, fmt.Sprint(commits.Load()+2), f.get("hot"))

		leave()
		f.shutDown()
		f.requireIdle()
	})
}

// The commit has no token, so only a record keeps a delayed copy from committing when the key is absent again.
func TestACommitThatOpensATurnRecordsItsConflict(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		run := turnClient{seen: []string{f.read(`{"keys": ["k"]}`).Seen}}
		body, c := run.body(putNumber("done", 1)), f.newCall(time.Minute)
		f.put("k", "1")
		r := c.post("/v1/commit", body, "Idempotency-Key: 1", turnHeader+": new")
		require.Equal(t, []any{409, "not_applied"}, []any{r.status, r.field("outcome")})
		f.requireTurns(1)
		f.do(200, "POST", "/v1/release", "", turnHeader+": "+r.field("turn"))
		require.Empty(t, f.commit(409, body, turnHeader+": new").field("turn"), "only a described call gets a turn")
		f.do(200, "DELETE", "/v1/keys/k", "")
		require.Equal(t, 409, c.post("/v1/commit", body, "Idempotency-Key: 1", turnHeader+": new").status)
		f.do(404, "GET", "/v1/keys/done", "")

		first := c.post("/v1/commit", body, "Idempotency-Key: 2", turnHeader+": new")
		f.put("k", "1")
		again := c.post("/v1/commit", body, "Idempotency-Key: 2", turnHeader+": new")
		require.Equal(t, []any{200, first.body}, []any{again.status, again.body})
		require.Equal(t, "true", again.header.Get("Idempotent-Replayed"))
		f.requireIdle()
	})
}

// On a key without a queue, several commits pass their first validation, and all but one conflict later.
func TestEveryConflictWithoutATokenIsRecorded(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		const callers = 4
		run := turnClient{seen: []string{f.read(`{"keys": ["k"]}`).Seen}}
		body := run.body(putNumber("k", 1))
		var running sync.WaitGroup
		for i := range callers {
			running.Go(func() {
				f.newCall(time.Minute).post("/v1/commit", body, fmt.Sprint("Idempotency-Key: ", i), turnHeader+": new")
			})
		}
		running.Wait()
		require.Equal(t, callers, f.records())
	})
}

func TestOnlyAHardDeadlineEndsTheTurnOfACall(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		for hard, want := range map[bool]int{false: http.StatusOK, true: http.StatusConflict} {
			c := f.newCall(time.Second)
			c.hard = hard
			r := c.post("/v1/read", `{"keys": ["k"]}`, turnHeader+": new")
			c.think(3 * time.Second)
			c.deadline = time.Now().Add(time.Second)
			run := turnClient{turn: r.field("turn"), seen: []string{r.field("seen")}}
			r = c.post("/v1/commit", run.body(putNumber("k", 1)), "Idempotency-Key: "+c.id)
			require.Equal(t, want, r.status, r.body)
		}
	})
}

func TestTheFunctionPostponesTheRefusalOfATurn(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		_, stop := f.startQueue(2, 3*time.Second)
		defer stop()
		c := f.newCall(4 * time.Second)
		turn := c.post("/v1/read", `{"keys": ["cold"]}`, turnHeader+": new").field("turn")
		c.think(5 * time.Second)
		r := c.post("/v1/read", `{"keys": ["hot"]}`, turnHeader+": "+turn)
		require.Equal(t, http.StatusOK, r.status, r.body)
	})
}

// The first run has no turn, so only the call's age tells the gateway how long the function takes.
func TestTheFirstTurnCoversASlowFunction(t *testing.T) {
	withDrawnTimeouts(t, 5, func(t *testing.T, f *fixture, draw drawer) {
		_, stop := f.startQueue(1, 100*time.Millisecond)
		defer stop()
		think, c := draw.between(500*time.Millisecond, 3*time.Second), f.newCall(time.Minute)
		r := c.increment("", think)
		require.Equal(t, http.StatusOK, r.status, r.body)
		require.Less(t, time.Since(c.began), 3*think)
	})
}

func TestTheExcessOfCallsIsRefusedForGood(t *testing.T) {
	withDrawnTimeouts(t, 5, func(t *testing.T, f *fixture, draw drawer) {
		think := draw.between(50*time.Millisecond, 150*time.Millisecond)
		timeout, hard := draw.between(10*think, 20*think), draw.IntN(2) == 0
		f.put("hot", "0")
		began := time.Now()
		f.newTurn().increment(think, "hot")
		alone := time.Since(began) // it includes the round trips
		began = time.Now()
		var committed, refused atomic.Int64
		var running sync.WaitGroup
		for range 80 {
			time.Sleep(think / 3)
			running.Go(func() {
				c := f.newCall(timeout)
				c.hard = hard
				if r := c.increment("", think); r.status == http.StatusOK {
					committed.Add(1)
				} else if assert.Equal(t, http.StatusTooManyRequests, r.status, r.body) {
					refused.Add(1)
					assert.Contains(t, r.body, `"final":true`)
				}
			})
		}
		running.Wait()
		capacity := float64(time.Since(began)) / float64(alone)
		t.Logf("%d committed of a capacity of %.0f, %d refused", committed.Load(), capacity, refused.Load())
		require.Positive(t, refused.Load())
		require.Greater(t, float64(committed.Load()), 0.75*capacity)
		require.Equal(t, fmt.Sprint(1+committed.Load()), f.get("hot"))
		f.requireIdle()
	})
}

func TestBadCallHeaders(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const timeout = timeoutHeader + ": 1s"
		for fields, want := range map[string]string{
			"id=1, excludes-function=no":     "takes no value",
			"id=1, age=5":                    "needs a duration",
			"id=1, age=-1s":                  "needs a duration",
			"id=1, poll=-1s":                 "needs a duration",
			"age=1s":                         "needs an id",
			"id=" + strings.Repeat("x", 256): "255 bytes",
		} {
			require.Contains(t, f.do(400, "POST", "/v1/read", "{}", callHeader+": "+fields, timeout).body, want)
		}
		f.do(200, "POST", "/v1/read", "{}", callHeader+": id=1, color=red, round", timeout)
		require.Contains(t, f.do(400, "POST", "/v1/read", "{}", callHeader+": id=1").body, timeoutHeader)
		require.Contains(t, f.commit(400, addToHot, callHeader+": id=1", timeout).body, idempotencyHeader)
	})
}
