package kvcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// reachFixture is a single node, and an app that is connected to it.
type reachFixture struct {
	*testing.T
	app     *app
	clerk   *clerk.Clerk
	network *memnet.Network
}

func newReachFixture(t *testing.T, layout provision.StoreLayout, budgetMiB int64, history string) *reachFixture {
	f := &reachFixture{T: t, app: quietApp(io.Discard), network: memnet.New()}
	store, err := server.OpenStore(t.Context(), server.StoreOptions{
		Directory: tempdir.New(t), Listen: "127.0.0.1:7001", Layout: layout,
		Settings: map[string]string{"history": history},
		Node:     server.WithMemoryBudget(server.NodeOptions{Network: f.network}, budgetMiB<<20),
	})
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- store.Run(t.Context(), time.Second) }()
	t.Cleanup(func() { <-ended })
	f.app.Coordinators = []string{store.Address}
	f.app.Network = f.network
	f.app.DialOptions = server.DialThrough(f.network, "")
	f.app.Timeout = time.Minute
	f.clerk, err = f.app.Dial(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { f.clerk.Close() })
	return f
}

func (f *reachFixture) fill(prefix string, keys, bytes int) {
	for first := 0; first < keys; first += 100 {
		require.NoError(f, f.clerk.Update(f.Context(), func(tx *clerk.Txn) (err error) {
			for i := first; i < first+100 && err == nil; i++ {
				err = tx.Put(fmt.Sprintf("%s%05d", prefix, i), make([]byte, bytes))
			}
			return err
		}))
	}
}

// forecast returns what the app prints about a delete of d/.
func (f *reachFixture) forecast() string {
	var out strings.Builder
	f.app.Err = &out
	require.NoError(f, f.app.writeUndoReach(f.Context(), f.clerk, clerk.Prefix("d/")))
	require.Regexp(f, `^(warning: .*--save DIR.*\n)?.*can be undone.*\n$`, out.String())
	require.NotRegexp(f, `revert|cannot|no longer`, out.String())
	return out.String()
}

// survives deletes d/, and returns the last of some ages at which its keys could be read, or 0.
func (f *reachFixture) survives(ages ...time.Duration) (last time.Duration) {
	ctx, began := f.Context(), time.Now()
	at, err := clerk.DoView(ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
	require.NoError(f, err)
	_, err = f.clerk.DeleteRange(ctx, clerk.Prefix("d/"))
	require.NoError(f, err)
	for _, age := range ages {
		time.Sleep(age - time.Since(began))
		err := f.clerk.ViewAt(ctx, at, func(s *clerk.Snapshot) error {
			for _, err := range s.Scan(ctx, clerk.Prefix("d/"), clerk.ScanOptions{Limit: 1}) {
				return err
			}
			return clerk.ErrNotFound
		})
		if err != nil {
			require.ErrorIs(f, err, clerk.ErrSnapshotTooOld)
			break
		}
		last = age
	}
	return last
}

func TestTheForecastOfAnUndoComesTrue(t *testing.T) {
	const short, regular, long = 20 * time.Second, 110 * time.Second, 160 * time.Second
	const day, minutes = `^this .*\(24h0m0s\)`, `^warning: .* within 2m0s.*\n.*\(2m0s\)`
	for name, c := range map[string]struct {
		budgetMiB                   int64
		history                     string
		shards, others, keys, bytes int
		want                        string
		survives                    time.Duration
	}{
		"ample memory":         {4096, "auto", 1, 0, 11_000, 1, day, long},
		"a small part":         {2, "auto", 1, 1000, 300, 100, day, long},
		"large values":         {2, "auto", 1, 0, 300, 1000, minutes, regular},
		"divided among shards": {6, "auto", 3, 0, 300, 1000, day, long},
		"nearly full":          {2, "auto", 1, 0, 6500, 1, "at once", 0},
		"a fixed history":      {2, "30s", 1, 0, 300, 1000, `^this .*\(30s\)`, short},
		"some spilled keys":    {2, "auto", 1, 6000, 2000, 100, minutes, regular},
		"many spilled keys":    {2, "auto", 1, 0, 8000, 100, "at once", 0},
	} {
		for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft}[:testutil.Size(1, 2)] {
			testutil.RunVirtual(t, name+"/"+backend, func(t *testing.T) {
				layout := provision.StoreLayout{Backend: backend, Shards: c.shards}
				f := newReachFixture(t, layout, c.budgetMiB, c.history)
				f.fill("d/", c.keys, c.bytes)
				f.fill("other/", c.others, c.bytes)
				time.Sleep(10 * time.Second)
				require.Regexp(t, c.want, f.forecast())
				require.Equal(t, c.survives, f.survives(short, regular, long))
			})
		}
	}
}

func TestTheCostOfAForecastIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newReachFixture(t, provision.StoreLayout{}, 2, "auto")
		f.fill("d/a", 100, 10)
		f.fill("d/b", 100, 5000)
		forecast, err := f.app.surveyHistory(t.Context())
		require.NoError(t, err)
		require.NoError(t, forecast.measure(t.Context(), f.clerk, clerk.Prefix("d/"), 500))
		require.EqualValues(t, 200*10, forecast.shards[1].valueBytes, "it has read only the first values")

		require.NoError(t, f.clerk.Close())
		require.Contains(t, f.forecast(), "could not be measured")

		f.network.Pause(f.app.Coordinators[0])
		defer f.network.Resume(f.app.Coordinators[0])
		began := time.Now()
		require.Contains(t, f.forecast(), "it is unknown")
		require.LessOrEqual(t, time.Since(began), forecastTimeout)

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, f.app.writeUndoReach(ctx, f.clerk, clerk.Prefix("d/")), context.Canceled)
	})
}

func TestAForecastNeedsEveryPrimary(t *testing.T) {
	first := operator.Replica{Group: 1, Serving: true, Counters: map[string]uint64{"regular_history_milliseconds": 1}}
	for name, c := range map[string]struct {
		other operator.Replica
		want  error
	}{
		"a backup is down": {operator.Replica{Group: 1, Error: "no answer"}, nil},
		"no slots":         {operator.Replica{Group: 2, Counters: map[string]uint64{"in_term": 1}}, nil},
		"denied":           {operator.Replica{Group: 2, Error: "denied"}, errReachUnknown},
		"release 1.3.0":    {operator.Replica{Group: 2, Serving: true}, errReachUnknown},
	} {
		_, err := newUndoForecast([]operator.Replica{first, c.other})
		require.ErrorIs(t, err, c.want, name)
	}
}

func TestLimitsOfAForecastBesidesMemory(t *testing.T) {
	for name, change := range map[string]func(*shardDelete){
		"a full disk": func(d *shardDelete) { d.primary.HistoryLacksDisk = true },
		"gaps":        func(d *shardDelete) { d.keys = 1_000_000 },
		"large rows":  func(d *shardDelete) { d.primary.AverageRowBytes = 1 << 20 },
	} {
		d := shardDelete{keys: 100_000, primary: counters.Shard{HasExtraHistory: true, ExtraHistoryRoomBytes: 1 << 30}}
		_, shortened := d.reach()
		require.False(t, shortened)
		change(&d)
		_, shortened = d.reach()
		require.True(t, shortened, name)
	}
}
