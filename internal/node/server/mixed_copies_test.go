package server

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/model"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// copier makes backups or exports for TestMixedWorkload, each at another speed.
type copier struct {
	name     string
	running  context.Context // ends with the faults
	workload *model.Workload
	clerk    *clerk.Clerk
	stallMax time.Duration

	mu     sync.Mutex // guards all that follows
	random *rand.Rand
	// stalls is the share of the reads, and of the writes to the destination, that are held up. One file holds this
	// whole store, so the reads stand in for the writes that a larger backup would wait for.
	stalls    float64
	snapshots map[uint64]bool // that the current copy has read
}

func (m *mixedSite) newCopier(running context.Context, name string) *copier {
	c := &copier{
		name: name, running: running, workload: m.workload, stallMax: m.settings.stallMax,
		random: rand.New(rand.NewPCG(m.random.Uint64(), 0)),
	}
	c.clerk = m.dial(name, func(o *clerk.Options) {
		o.DialOptions = append(o.DialOptions, model.BeforeRequests(c.beforeRequest))
	})
	return c
}

func (c *copier) beforeRequest(request *pb.Request) {
	snapshot := max(request.GetScan().GetTimestamp(), request.GetSnapshot().GetTimestamp())
	if snapshot == 0 {
		return
	}
	c.mu.Lock()
	c.snapshots[snapshot] = true
	c.mu.Unlock()
	c.holdUp()
}

// holdUp sometimes sleeps.
func (c *copier) holdUp() {
	c.mu.Lock()
	stalled, duration := c.random.Float64() < c.stalls, time.Duration(c.random.Int64N(int64(c.stallMax)))
	c.mu.Unlock()
	if stalled {
		env.Pause(c.running, duration)
	}
}

// repeat makes copies until the faults end, and completes the last one.
func (c *copier) repeat(makeCopy func() error) {
	for ; c.running.Err() == nil; env.Pause(c.running, rand.N(3*time.Second)) {
		c.mu.Lock()
		c.stalls, c.snapshots = choose(c.random, 0, 0.1, 0.2), map[uint64]bool{}
		c.mu.Unlock()
		c.report(makeCopy())
	}
}

// report counts the result of a copy. A copy may fail only because it is too slow for the changes or the history.
func (c *copier) report(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case errors.Is(err, backup.ErrTooSlow), errors.Is(err, clerk.ErrSnapshotTooOld):
		c.workload.Count("copies that gave up")
	case err != nil:
		c.workload.Fail(c.name, err)
	default:
		c.workload.Count("copies")
		c.workload.Count(c.name + "s")
		if len(c.snapshots) > 1 {
			c.workload.Count(c.name + "s of several snapshots")
		}
	}
}

func (c *copier) options() backup.Options {
	c.mu.Lock()
	defer c.mu.Unlock()
	return backup.Options{Rate: choose[int64](c.random, 0, backup.RateMin, 2*backup.RateMin, 5*backup.RateMin)}
}

func (c *copier) export(ctx context.Context, parent string) error {
	scratch, err := os.MkdirTemp(parent, "")
	if err != nil {
		return err
	}
	within := []clerk.Range{{}, {From: "c"}, {To: model.BallastKey(80)}}[rand.IntN(3)]
	export := model.Copy{Kind: "export", Start: time.Now(), Within: within}
	export.Timestamp, err = backup.Export(ctx, c.clerk, within, backup.NewDirectory(scratch), c.options(),
		func(object clerk.Object) error {
			export.Objects = append(export.Objects, object)
			return nil
		})
	if err == nil {
		export.End = time.Now()
		c.workload.AddCopy(export)
	}
	return errors.Join(err, os.RemoveAll(scratch))
}

// backupSeries is a destination with the backups that have reported success.
type backupSeries struct {
	store  *backup.Directory
	copies []model.Copy // without their objects
}

// slowStore is a destination whose writes are held up.
type slowStore struct {
	*backup.Directory
	holdUp func()
}

func (s slowStore) Write(ctx context.Context, name string, data []byte) error {
	s.holdUp()
	return s.Directory.Write(ctx, name, data)
}

// add makes a full or an incremental backup.
func (b *backupSeries) add(ctx context.Context, c *copier) error {
	options, made := c.options(), model.Copy{Kind: "full backup", Start: time.Now()}
	options.Incremental = len(b.copies)%3 > 0
	done, err := backup.Run(ctx, c.clerk, slowStore{b.store, c.holdUp}, options)
	if err != nil {
		return err
	}
	made.Timestamp, made.End = done.Timestamp, time.Now()
	if done.Incremental {
		made.Kind = "incremental backup"
		c.workload.Count("increments")
	}
	b.copies = append(b.copies, made)
	return nil
}

// restore restores each backup to a single node as soon as the clock has passed its timestamp, and gives the node's
// keys to the workload's checker.
func (b *backupSeries) restore(f *fleet, workload *model.Workload) {
	f.network.SetLatency(time.Microsecond)
	f.start(1)
	c := f.clerk(clerk.Hooks{}, 1)
	for _, made := range b.copies {
		time.Sleep(time.Until(time.UnixMilli(int64(made.Timestamp.Millis())).Add(10 * time.Millisecond)))
		restored, err := backup.Restore(f.ctx, c, b.store, made.Timestamp, backup.RestoreOptions{})
		require.NoError(f, err)
		require.Equal(f, made.Timestamp, restored.Timestamp)
		made.ReadAt, err = made.Read(f.ctx, c)
		require.NoError(f, err)
		workload.AddCopy(made)
	}
}
