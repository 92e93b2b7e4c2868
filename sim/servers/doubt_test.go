package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// silentAboutSize makes a clerk one of an earlier version, which does not tell how much its transactions carry.
func silentAboutSize(o *clerk.Options) {
	o.DialOptions = append(o.DialOptions, grpc.WithStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := streamer(ctx, desc, cc, method, opts...)
			return sizeless{stream}, err
		}))
}

type sizeless struct{ grpc.ClientStream }

func (s sizeless) SendMsg(message any) error {
	if frame, ok := message.(*pb.SessionRequest); ok {
		for _, request := range frame.GetRequests() {
			if prepare := request.GetPrepareTxn(); prepare != nil {
				prepare.WholeBytes, prepare.PatienceMillis = 0, 0
			}
		}
	}
	return s.ClientStream.SendMsg(message)
}

// large writes a byte to shard 1 and so many MiB to shard 2 in one transaction.
func large(t *testing.T, c *clerk.Clerk, small string, mib int, limit time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	began, value := time.Now(), make([]byte, 1<<20)
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		for i := range mib {
			if err := tx.Put(objectOn(c, 2, fmt.Sprint("large", i)), value); err != nil {
				return err
			}
		}
		return tx.Put(small, []byte("x"))
	})
	return time.Since(began), err
}

// Those who read the small object of a large transaction all the time do not keep it from committing: its part for the other shard
// needs longer to get there than they wait before they have it terminated. Clients' connections carry a gigabit a second.
func TestReadersDoNotStarveALargeWriter(t *testing.T) {
	for name, tune := range map[string]func(*clerk.Options){"today's clerk": func(*clerk.Options) {}, "an earlier one": silentAboutSize} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, 2)
				w.byte = 8 * time.Nanosecond
				w.start()
				defer w.close()
				writer, reader := w.clerk(t, "writer", tune), w.clerk(t, "reader")
				small := objectOn(writer, 1, "small")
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
				for range 3 {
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

// A transaction of two shards commits however long its line needs for it: the shard that has it at once does not take it for left
// behind while the other part is on its way.
func TestALargeTransactionCommitsOverASlowLine(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, clerks := range map[string]struct {
		tune  func(*clerk.Options)
		lines []time.Duration // megabits a second
	}{
		"today's clerk":  {func(*clerk.Options) {}, []time.Duration{100, 50, 20, 10}},
		"an earlier one": {silentAboutSize, []time.Duration{100, 50}},
	} {
		for _, megabits := range clerks.lines {
			t.Run(fmt.Sprintf("%s, %d Mbit/s", name, megabits), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, 1, 2)
					w.byte = 8 * time.Microsecond / megabits
					w.start()
					defer w.close()
					c := w.clerk(t, "writer", clerks.tune)
					defer func() { require.NoError(t, c.Close()) }()
					_, err := large(t, c, objectOn(c, 2, "who leads"), 0, time.Minute)
					require.NoError(t, err)
					took, err := large(t, c, objectOn(c, 1, "small"), 15, time.Minute)
					t.Logf("15 MiB: %v", took)
					require.NoError(t, err)
				})
			})
		}
	}
}

// Shard 2 has no quorum, and a transaction of shards 1 and 2 is in doubt. However many read its object of shard 1, the same clerk
// reads other objects of that shard as before; and they have their answer soon after the decision.
func TestReadersOfOneObjectInDoubtLeaveTheOthersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 2)
		w.start()
		defer w.close()
		c := w.clerk(t, "service")
		one, quiet, two := objectOn(c, 1, "one"), objectOn(c, 1, "quiet"), objectOn(c, 2, "two")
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
