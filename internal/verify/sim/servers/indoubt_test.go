package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// withoutSizeHints makes a clerk behave like an older release, which does not report the size of its transactions.
func withoutSizeHints(o *clerk.Options) {
	o.DialOptions = append(o.DialOptions, grpc.WithStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := streamer(ctx, desc, cc, method, opts...)
			return hintlessStream{stream}, err
		}))
}

type hintlessStream struct{ grpc.ClientStream }

func (s hintlessStream) SendMsg(message any) error {
	if frame, ok := message.(*pb.SessionRequest); ok {
		for _, request := range frame.GetRequests() {
			if prepare := request.GetPrepareTxn(); prepare != nil {
				prepare.WholeBytes, prepare.PatienceMillis = 0, 0
			}
		}
	}
	return s.ClientStream.SendMsg(message)
}

// large writes one byte to shard 1 and the given number of MiB to shard 2, in one transaction.
func large(t *testing.T, c *clerk.Clerk, small string, mib int, limit time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	began, value := time.Now(), make([]byte, 1<<20)
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		for i := range mib {
			if err := tx.Put(keyOn(c, 2, fmt.Sprint("large", i)), value); err != nil {
				return err
			}
		}
		return tx.Put(small, []byte("x"))
	})
	return time.Since(began), err
}

// Continuous reads of a large transaction's small key do not starve it, although its other part takes longer to arrive
// than a read waits before it requests early termination. Client links carry 1 Gbit/s.
func TestReadersDoNotStarveALargeWriter(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, tune := range map[string]func(*clerk.Options){"current clerk": func(*clerk.Options) {}, "older clerk": withoutSizeHints} {
		t.Run(name, func(t *testing.T) {
			withRaftInFull(t, 2, func(t *testing.T, w *world) {
				w.byte = 8 * time.Nanosecond
				w.start()
				defer w.close()
				writer, reader := w.clerk(t, "writer", tune), w.clerk(t, "reader")
				small := keyOn(writer, 1, "small")
				_, err := large(t, writer, small, 0, 30*time.Second)
				require.NoError(t, err)
				ctx, stop := context.WithCancel(t.Context())
				var reading sync.WaitGroup
				for range 4 {
					reading.Go(func() {
						for ctx.Err() == nil {
							_, _ = reader.Get(ctx, small)
							time.Sleep(time.Millisecond)
						}
					})
				}
				for range testutil.Size(1, 3) {
					took, err := large(t, writer, small, 8, 20*time.Second)
					t.Logf("8 MiB: %v", took)
					require.NoError(t, err)
					require.Less(t, took, 2*time.Second)
				}
				stop()
				reading.Wait()
				require.NoError(t, writer.Close())
				require.NoError(t, reader.Close())
			})
		})
	}
}

// A two-shard transaction commits however slow the link is: the shard that gets its part first does not consider it
// abandoned while the other part is in flight.
func TestLargeTransactionCommitsOverSlowLink(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, clerks := range map[string]struct {
		tune  func(*clerk.Options)
		lines []time.Duration // megabits a second
	}{
		"current clerk": {func(*clerk.Options) {}, []time.Duration{100, 50, 20, 10}},
		"older clerk":   {withoutSizeHints, []time.Duration{100, 50}},
	} {
		for _, megabits := range clerks.lines {
			t.Run(fmt.Sprintf("%s, %d Mbit/s", name, megabits), func(t *testing.T) {
				withRaftInFull(t, 2, func(t *testing.T, w *world) {
					w.byte = 8 * time.Microsecond / megabits
					w.start()
					defer w.close()
					c := w.clerk(t, "writer", clerks.tune)
					defer func() { require.NoError(t, c.Close()) }()
					_, err := large(t, c, keyOn(c, 2, "find the primaries"), 0, time.Minute)
					require.NoError(t, err)
					took, err := large(t, c, keyOn(c, 1, "small"), 15, time.Minute)
					t.Logf("15 MiB: %v", took)
					require.NoError(t, err)
				})
			})
		}
	}
}

// Shard 2 has no quorum, so a transaction of shards 1 and 2 is in doubt. However many callers read its key on shard 1,
// the same clerk reads other keys of that shard as fast as before. The blocked reads finish soon after the decision.
func TestReadsOfInDoubtKeyDoNotBlockOtherReads(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "service")
		one, quiet, two := keyOn(c, 1, "one"), keyOn(c, 1, "quiet"), keyOn(c, 2, "two")
		for _, oid := range []string{one, quiet, two} {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			require.NoError(t, c.Put(ctx, oid, []byte("before")))
			cancel()
		}
		for r := range replication.ReplicaID(3) {
			w.nets[2].Isolate(r + 1)
		}
		var readers sync.WaitGroup
		for range 250 {
			readers.Go(func() {
				time.Sleep(100 * time.Millisecond) // it is prepared then
				_, err := c.Get(t.Context(), one)
				require.NoError(t, err)
			})
		}
		short, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		err := c.Update(short, func(tx *clerk.Txn) error {
			return errors.Join(tx.Put(one, []byte("after")), tx.Put(two, []byte("after")))
		})
		require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
		time.Sleep(time.Second)
		for range 20 {
			began := time.Now()
			_, err := c.Get(t.Context(), quiet)
			require.NoError(t, err)
			require.Less(t, time.Since(began), 50*time.Millisecond)
			time.Sleep(300 * time.Millisecond)
		}
		w.nets[2].Heal()
		for shard := w.primary(1).shard; prepared(shard) > 0; {
			time.Sleep(10 * time.Millisecond)
		}
		decided := time.Now()
		readers.Wait()
		require.Less(t, time.Since(decided), 300*time.Millisecond)
		require.NoError(t, c.Close())
	})
}

func prepared(s interface{ Describe(*pb.ReplicaStatus, bool) }) uint64 {
	status := &pb.ReplicaStatus{}
	s.Describe(status, false)
	return status.GetCounters()["prepared"]
}
