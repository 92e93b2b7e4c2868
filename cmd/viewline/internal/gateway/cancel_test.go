package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func (f *fixture) cancel(status int, headers ...string) response {
	f.t.Helper()
	return f.do(status, "POST", cancelPath, "", headers...)
}

func TestCancel(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		options := f.options
		options.IdempotencyTTL = time.Second
		busy := serve(t, f.cluster, options)
		busy.buffered.Store(bufferedBytesMax + 1)
		refuse := func(header string) {
			require.Equal(t, "unknown", busy.commit(429, increment, header).field("outcome"))
		}

		refuse("Idempotency-Key: retried")
		f.commit(200, increment, "Idempotency-Key: retried")
		require.Equal(t, "unknown", busy.cancel(422, "Idempotency-Key: retried").field("outcome"))
		f.commit(200, increment, "Idempotency-Key: retried")

		refuse("Idempotency-Key: cancelled")
		for range 2 {
			busy.cancel(200, "Idempotency-Key: cancelled", "Idempotency-TTL: 1m")
			late := f.commit(422, increment, "Idempotency-Key: cancelled")
			require.Equal(t, "not_applied", late.field("outcome"))
			require.Contains(t, late.field("message"), "was cancelled")
		}
		require.Equal(t, "1", f.get("count"))
		time.Sleep(2 * time.Second)
		f.commit(422, increment, "Idempotency-Key: cancelled")

		const failing = `{"expect": [{"key": "count", "value": null}]}`
		f.commit(412, failing, "Idempotency-Key: rejected")
		busy.cancel(200, "Idempotency-Key: rejected")
		f.commit(412, failing, "Idempotency-Key: rejected")

		require.Contains(t, f.cancel(400).field("message"), "send one Idempotency-Key")
		require.Equal(t, "unknown", f.cancel(400).field("outcome"))
		require.Equal(t, "unknown", f.do(405, "GET", cancelPath, "", "Idempotency-Key: retried").field("outcome"))
		clustertest.Unreachable(t, f.cluster, 0)
		require.Equal(t, "unknown", f.cancel(503, "Idempotency-Key: retried").field("outcome"))
	})
}

// A copy has committed at another gateway, or could, so only an error in the request's own bytes rules that out.
func TestARefusalDescribesOnlyItsCopy(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, row := range []struct{ request, body, header, outcome string }{
			{"POST /v1/commit", increment, "Host: other.test", "unknown"},
			{"POST /v1/commit", increment, "Authorization: Bearer vl_alice_00", "unknown"},
			{"POST /v1/commit", increment, "Viewline-Timeout: 0s", "unknown"},
			{"POST /v1/commit", increment, "Content-Encoding: gzip", "unknown"},
			{"POST /db/v1/commit", increment, "", "unknown"},
			{"POST /v1/commit?newer=1", increment, "", "unknown"},
			{"POST /v1/commit", addWith(`"number": 1, "newer": 1`), "", "unknown"},
			{"POST /v1/commit", addWith(`"number": 1, "ttl": "1s"`), "", "unknown"},
			{"POST /v1/commit", `{"writes": [{"op": "newer"}]}`, "", "unknown"},
			{"POST /v1/commit", `{"writes": [`, "", "not_applied"},
			{"POST /v1/commit", addWith(`"number": 0.5`), "", "not_applied"},
			{"PUT /v1/keys/" + strings.Repeat("k", 5000), "", "", "not_applied"},
			{"POST /v1/read", `{"newer": 1}`, "", "not_applied"},
		} {
			method, path, _ := strings.Cut(row.request, " ")
			var headers []string
			if row.header != "" {
				headers = append(headers, row.header)
			}
			assert.Equal(t, "not_applied", f.try(method, path, row.body, headers...).field("outcome"), "%.80v", row)
			headers = append(headers, "Idempotency-Key: 1")
			assert.Equal(t, row.outcome, f.try(method, path, row.body, headers...).field("outcome"), "%.80v", row)
		}
		doubled := f.try("POST", "/v1/commit", increment, "Idempotency-Key: 1", "Idempotency-Key: 1")
		assert.Equal(t, []any{"invalid", "unknown"}, []any{doubled.field("code"), doubled.field("outcome")})
	})
}

// narrowStream takes a millisecond for each request.
type narrowStream struct{ grpc.ClientStream }

func (s narrowStream) SendMsg(message any) error {
	if frame, ok := message.(*pb.SessionRequest); ok {
		time.Sleep(time.Duration(len(frame.GetRequests())) * time.Millisecond)
	}
	return s.ClientStream.SendMsg(message)
}

func TestCancelWorksAtABusyShard(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		options := f.options
		options.Clerk.DialOptions = append(f.cluster.ClerkOptions().DialOptions, grpc.WithChainStreamInterceptor(func(
			ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer,
			o ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := open(ctx, d, c, method, o...)
			return narrowStream{stream}, err
		}))
		narrow := serve(t, f.cluster, options)
		narrow.put("k", "")
		var refused atomic.Int64
		var callers sync.WaitGroup
		for i := range 600 {
			time.Sleep(500 * time.Microsecond)
			callers.Go(func() {
				headers := []string{fmt.Sprint("Idempotency-Key: ", i), timeoutHeader + ": 100ms"}
				r := narrow.try("PUT", fmt.Sprint("/v1/keys/", i), "", headers...)
				if r.status == http.StatusTooManyRequests && refused.Add(1)%10 == 0 {
					r = narrow.try("POST", cancelPath, "", headers...)
					assert.Equal(t, http.StatusOK, r.status, r.body)
				}
			})
		}
		callers.Wait()
		require.Greater(t, refused.Load(), int64(100))
	})
}

// Copies of an order and of its cancellation arrive at random times and gateways, some with too little time. The order
// invalidates its own reads, conditions and bounds.
func TestAllCopiesOfARequestAgree(t *testing.T) {
	withRaftInFull(t, func(t *testing.T, f *fixture) {
		busy := serve(t, f.cluster, f.options)
		busy.buffered.Store(bufferedBytesMax)
		gateways := []*fixture{f, serve(t, f.cluster, f.options), busy}
		orders := map[bool]int{}
		for seed := range uint64(testutil.Size(30, 1000)) {
			orders[checkCopies(t, seed, gateways)]++
		}
		require.Len(t, orders, 2, "some orders are placed, and some are not")
	})
}

// checkCopies sends the copies of one order, compares each response with the effect, and reports if there was one.
func checkCopies(t *testing.T, seed uint64, gateways []*fixture) (placed bool) {
	random, f := rand.New(rand.NewPCG(seed, 0)), gateways[0]
	stock, order := fmt.Sprint("stock", seed), fmt.Sprint("order", seed)
	f.put(stock, fmt.Sprint(random.IntN(3)))
	writes := fmt.Sprintf(`{"op": "append", "key": %q, "value": "x"},
		{"op": "add", "key": %q, "number": -1, "lower": 0}`, order, stock)
	body := `{"writes": [` + writes + `]}`
	switch c := f.newTurn(); random.IntN(4) {
	case 0:
		body = fmt.Sprintf(`{"expect": [{"key": %q, "value": null}], %s`, order, body[1:])
	case 1:
		c.seen = []string{f.read(`{"keys": ["` + stock + `"]}`).Seen}
		body = c.body(writes)
	case 2:
		c.get(stock)
		body = c.body(writes)
	}
	var applied, notApplied atomic.Bool
	send := func(gateway *fixture, path, body string, timeout time.Duration) {
		r := gateway.try("POST", path, body, "Idempotency-Key: "+order, timeoutHeader+": "+timeout.String())
		if r.status == http.StatusOK && path != cancelPath {
			applied.Store(true)
		} else if r.status == http.StatusOK || r.field("outcome") == "not_applied" {
			notApplied.Store(true)
		}
	}
	var copies sync.WaitGroup
	for range 2 + random.IntN(6) {
		gateway, kind, value := gateways[random.IntN(len(gateways))], random.IntN(6), fmt.Sprint(random.IntN(3))
		delay, timeout := time.Duration(random.IntN(20))*time.Millisecond, time.Millisecond<<random.IntN(8)
		copies.Go(func() {
			time.Sleep(delay)
			switch kind {
			case 0:
				send(gateway, cancelPath, "", timeout)
			case 1:
				f.put(stock, value)
			default:
				send(gateway, "/v1/commit", body, timeout)
			}
		})
	}
	copies.Wait()
	f.put(stock, "2")
	send(f, "/v1/commit", body, DefaultTimeout)
	r := f.try("GET", "/v1/keys/"+order, "")
	placed = r.status == http.StatusOK
	require.Equal(t, placed, r.body == "x", "seed %d: placed more than once", seed)
	require.Equal(t, []bool{placed, !placed}, []bool{applied.Load(), notApplied.Load()}, "seed %d", seed)
	return placed
}
