package servers_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/recipes/counter"
	"github.com/viewline/viewline/recipes/queue"
)

// rewritingStream changes the requests and responses of a clerk's sessions.
type rewritingStream struct {
	grpc.ClientStream
	request func(*pb.Request)
	old     bool // the clerk does not see Response.Reserved
}

func (s rewritingStream) SendMsg(message any) error {
	if frame, ok := message.(*pb.SessionRequest); ok {
		frame = proto.CloneOf(frame)
		for _, request := range frame.GetRequests() {
			s.request(request)
		}
		message = frame
	}
	return s.ClientStream.SendMsg(message)
}

func (s rewritingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if frame, ok := message.(*pb.SessionResponse); ok && s.old {
		for _, response := range frame.GetResponses() {
			response.Reserved = false
		}
	}
	return err
}

func rewriting(old bool, request func(*pb.Request)) func(*clerk.Options) {
	return func(o *clerk.Options) {
		o.DialOptions = append(o.DialOptions, grpc.WithChainStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, conn, method, options...)
			return rewritingStream{stream, request, old}, err
		}))
	}
}

// withoutPriority reduces a request to the protocol of 0d62cec and 9fa2822. Their servers reject a reserve request.
func withoutPriority(request *pb.Request) {
	request.Priority, request.LeaseMillis, request.ReserveAll, request.RunFlags = 0, 0, false, 0
	switch body := request.GetBody().(type) {
	case *pb.Request_Scan:
		body.Scan.Claim = 0
	case *pb.Request_Reserve:
		body.Reserve.Claim = 0
	}
}

// withoutClaim reduces a request to the wait queue protocol of 80e8a3a, which has none.
func withoutClaim(request *pb.Request) {
	withoutPriority(request)
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		body.Read.Claim = 0
	case *pb.Request_PrepareTxn:
		body.PrepareTxn.Claim = 0
	case *pb.Request_PrepareNow:
		body.PrepareNow.Claim = 0
	case *pb.Request_CommitOnePhase:
		body.CommitOnePhase.Claim = 0
	case *pb.Request_CommitNow:
		body.CommitNow.Claim = 0
	}
}

// Clerks of every release, and clerks with absurd priorities, share a few keys on two shards. Each of them keeps
// committing every kind of transaction, before and after a failover, and no update is lost.
func TestMixedClerksMakeProgress(t *testing.T) {
	versions := map[string]func(*clerk.Options){
		"current":     func(*clerk.Options) {},
		"no priority": rewriting(true, withoutPriority),
		"no claim":    rewriting(true, withoutClaim),
		"ancient":     rewriting(false, func(r *pb.Request) { r.Priority = min(r.GetPriority(), 1) }),
		"future":      rewriting(false, func(r *pb.Request) { r.Priority = min(r.GetPriority(), 1) * math.MaxUint64 }),
	}
	testutil.SkipUnlessFull(t)
	forEachBackend(t, 1, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		load := &mixedLoad{t: t, done: map[string]int{}, goal: 2}
		clerks := map[string]*clerk.Clerk{}
		for name, version := range versions {
			clerks[name] = w.clerk(t, name, version)
			defer func() { assert.NoError(t, clerks[name].Close()) }()
		}
		c := clerks["current"]
		load.accounts = []string{keyOn(c, 1, "account/a"), keyOn(c, 2, "account/b"), keyOn(c, 2, "account/c")}
		var work sync.WaitGroup
		for name, c := range clerks {
			for kind, step := range load.steps(c, name) {
				load.start(&work, name+": "+kind, step)
			}
		}
		load.awaitGoal()
		w.primary(1).stop()
		load.awaitGoal()
		load.stop()
		work.Wait()
		load.check(c)
	})
}

// mixedLoad runs closed loops of different transactions on the same keys.
type mixedLoad struct {
	t        *testing.T
	accounts []string // their sum is 0
	goal     int      // the commits that awaitGoal requires of each loop

	mu         sync.Mutex
	done       map[string]int // commits since awaitGoal began, by loop
	increments int            // of the key "count"
	stopped    bool
}

// steps returns one transaction of each kind. It reports whether it has incremented the key "count".
func (l *mixedLoad) steps(c *clerk.Clerk, name string) map[string]func(context.Context) (incremented bool, err error) {
	count, err := counter.New(c, "count")
	require.NoError(l.t, err)
	items, err := queue.New(c, name+"/")
	require.NoError(l.t, err)
	return map[string]func(context.Context) (bool, error){
		"transfer": func(ctx context.Context) (bool, error) {
			from := rand.IntN(len(l.accounts))
			keys := []string{l.accounts[from], l.accounts[(from+1)%len(l.accounts)]}
			return false, c.Update(ctx, func(tx *clerk.Txn) error {
				return errors.Join(increment(ctx, tx, keys[:1], 1, -1), increment(ctx, tx, keys[1:], 1, 1))
			})
		},
		"atomic transfer": func(ctx context.Context) (bool, error) {
			return true, c.Update(ctx, func(tx *clerk.Txn) error {
				return errors.Join(tx.Add(l.accounts[0], 1), tx.Add(l.accounts[1], -1), count.AddIn(tx, 1))
			})
		},
		"scan": func(ctx context.Context) (bool, error) {
			return false, c.Update(ctx, func(tx *clerk.Txn) error { return auditAccounts(ctx, tx) })
		},
		"condition": func(ctx context.Context) (bool, error) {
			return true, c.Update(ctx, func(tx *clerk.Txn) error {
				return errors.Join(tx.Expect("closed", nil), increment(ctx, tx, []string{"count"}, 1, 1))
			})
		},
		"queue": func(ctx context.Context) (bool, error) {
			return true, errors.Join(items.Add(ctx, []byte("item")), items.Take(ctx, func(tx *clerk.Txn, _ []byte) error { return count.AddIn(tx, 1) }))
		},
	}
}

func auditAccounts(ctx context.Context, tx *clerk.Txn) error {
	sum := 0
	for account, err := range tx.Scan(ctx, clerk.Prefix("account/"), clerk.ScanOptions{}) {
		if err != nil {
			return err
		}
		sum += number(account.Value)
	}
	if sum != 0 {
		return fmt.Errorf("the accounts sum to %d", sum)
	}
	return tx.Put("audit", []byte(strconv.Itoa(sum)))
}

func (l *mixedLoad) start(work *sync.WaitGroup, name string, step func(context.Context) (bool, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done[name] = 0
	work.Go(func() {
		for stopped := false; !stopped; {
			incremented, err := step(l.t.Context())
			if !assert.NoError(l.t, err, name) {
				return
			}
			l.mu.Lock()
			if l.done[name]++; incremented {
				l.increments++
			}
			stopped = l.stopped
			l.mu.Unlock()
		}
	})
}

// awaitGoal waits until every loop has reached the goal, and then resets the counts.
func (l *mixedLoad) awaitGoal() {
	for began := time.Now(); ; {
		time.Sleep(50 * time.Millisecond)
		l.mu.Lock()
		var behind []string
		for name, commits := range l.done {
			if commits < l.goal {
				behind = append(behind, name)
			}
		}
		finished := len(behind) == 0 || time.Since(began) > time.Minute
		if finished {
			l.t.Logf("commits after %v: %v", time.Since(began), l.done)
			for name := range l.done {
				l.done[name] = 0
			}
		}
		l.mu.Unlock()
		if finished {
			assert.Empty(l.t, behind, "starved")
			return
		}
	}
}

func (l *mixedLoad) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
}

func (l *mixedLoad) check(c *clerk.Clerk) {
	ctx := l.t.Context()
	assert.NoError(l.t, c.Update(ctx, func(tx *clerk.Txn) error { return auditAccounts(ctx, tx) }))
	count, err := c.Get(ctx, "count")
	assert.NoError(l.t, err)
	assert.Equal(l.t, l.increments, number(count))
}
