package servers_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// stoppingClock is a node's Env, whose clock can stand still. The Raft library takes no clock, so a suspension is
// only a pause for it.
type stoppingClock struct {
	env.Env

	mu    sync.Mutex
	until time.Time     // the end of the last stop
	lost  time.Duration // in all stops up to then
}

func (c *stoppingClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(max(time.Until(c.until), 0) - c.lost)
}

// stop must not be called during a stop.
func (c *stoppingClock) stop(duration time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.until, c.lost = time.Now().Add(duration), c.lost+duration
}

// suspend pauses a node together with its clock, as in a suspended virtual machine. Afterwards it hears from its
// clients a little earlier than from its group.
func (w *world) suspend(n *node, duration time.Duration) {
	n.clock.stop(duration)
	w.mute(n.address, duration)
	w.set(w.stalled, n.address, duration+50*time.Millisecond)
}

// A primary whose clock has stood still takes its lease for valid, and serves an overwritten value.
func TestStoppedClocksBreakOnlyLeases(t *testing.T) {
	for _, leases := range []bool{true, false} {
		t.Run(fmt.Sprint("leases=", leases), func(t *testing.T) {
			onBackend(t, "vr", 1, 1, func(t *testing.T, w *world) {
				w.leases = leases
				response := readAtSuspendedPrimary(t, w)
				if leases {
					require.Nil(t, response.GetError())
					require.Equal(t, "open", string(response.GetRead().GetValues()[0].GetValue()))
				} else {
					refusals := []pb.Code{pb.Code_CODE_NOT_PRIMARY, pb.Code_CODE_UNAVAILABLE}
					require.Contains(t, refusals, response.GetError().GetCode())
				}
			})
		})
	}
}

// readAtSuspendedPrimary overwrites a key while its primary is suspended, and then reads it there.
func readAtSuspendedPrimary(t *testing.T, w *world) *pb.Response {
	w.start()
	defer w.close()
	ctx, c := limit(t, time.Minute), w.clerk(t, "writer")
	defer c.Close()
	require.NoError(t, c.Put(ctx, "door", []byte("open")))
	time.Sleep(time.Second)

	const pause = 5 * time.Second
	old, resumes := w.primary(1), time.Now().Add(pause)
	w.suspend(old, pause)
	require.NoError(t, c.Put(ctx, "door", []byte("locked")))
	require.Positive(t, time.Until(resumes))
	w.clients.Reset(old.address) // the read would wait for a copy of that write
	time.Sleep(time.Until(resumes))

	responses := make(chan *pb.Response, 1)
	request := wire.ReadRequest(pb.ReadMode_READ_MODE_LATEST, []string{"door"})
	old.serving.Handle(request, time.Time{}, func(response *pb.Response) { responses <- response })
	return <-responses
}
