package replicationtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// TestCatchUpFromArchive checks what both backends of this module offer beyond the contract: a replica with a large
// checkpoint catches up from entries that were truncated several checkpoints ago.
func TestCatchUpFromArchive(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, b := range []Backend{archivingVR(vr.DurabilitySync), archivingVR(vr.DurabilityAsync), archivingRaft()} {
		t.Run(b.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newArchiveGroup(t, b)
				primary, _ := g.primary()
				require.Zero(t, g.fetchesAfterOutage(primary, g.restartOthers), "after view changes")
				if b.Volatile {
					return // only the recovery differs
				}
				primary, _ = g.primary()
				backup := g.backups(primary)[0]
				require.Zero(t, g.fetchesAfterOutage(backup, func() {}), "within a view")
				require.EqualValues(t, 1, g.fetchesAfterOutage(backup, g.damageArchives), "with damaged archives")
				require.EqualValues(t, 1, g.fetchesAfterOutage(backup, g.spoilArchives), "with unreadable archives")
				g.replaceUnderLoad(backup)
			})
		})
	}
}

// archiveGroup is a group whose checkpoints are large enough for two archived segments.
type archiveGroup struct {
	*group
	last    int
	blocked atomic.Int64 // the id of the replica whose state machine blocks, or 0
}

func newArchiveGroup(t T, b Backend) *archiveGroup {
	g := &archiveGroup{group: makeGroup(t, b, 3, Options{})}
	g.launch = g.open
	g.wrap = func(i int, j *testjournal.Journal) replication.StateMachine {
		return &largeJournal{Journal: j, wait: func() {
			for g.blocked.Load() == int64(g.id(i)) && g.ctx.Err() == nil {
				time.Sleep(10 * time.Millisecond)
			}
		}}
	}
	g.startAll()
	g.write(1)
	return g
}

// write commits some MiB, with checkpoints after each.
func (g *archiveGroup) write(mebibytes int) {
	for range mebibytes {
		for range 4 {
			g.last++
			g.commit(append(operation(g.last), make([]byte, 256<<10)...))
		}
		time.Sleep(200 * time.Millisecond)
		for i, replica := range g.replicas {
			if replica != nil && g.blocked.Load() != int64(g.id(i)) {
				require.NoError(g.t, replica.Checkpoint(g.ctx))
			}
		}
	}
}

// fetchesAfterOutage returns how many checkpoints a replica fetches after it has missed more than a segment. Its state
// machine blocks at first.
func (g *archiveGroup) fetchesAfterOutage(i int, meanwhile func()) uint64 {
	g.crash(i)
	g.write(12)
	meanwhile()
	g.start(i)
	g.blocked.Store(int64(g.id(i)))
	time.Sleep(3 * time.Second)
	g.blocked.Store(0)
	g.awaitConverged(g.last)
	return g.replicas[i].Status().Counters["checkpoint_fetches"]
}

func (g *archiveGroup) restartOthers() {
	for _, i := range g.backups(-1) {
		g.stop(i)
		g.start(i)
	}
	g.primary()
}

func (g *archiveGroup) damageArchives() {
	g.changeArchives(func(path string) error { return os.Truncate(path, 1000) })
}

// spoilArchives makes reads fail.
func (g *archiveGroup) spoilArchives() {
	g.changeArchives(func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o700)) })
}

// changeArchives changes the newest file of each running replica's archive.
func (g *archiveGroup) changeArchives(change func(path string) error) {
	time.Sleep(2 * time.Second) // truncation is lazy
	for _, i := range g.backups(-1) {
		paths, _ := filepath.Glob(filepath.Join(g.directories[i], "archive-*"))
		require.NotEmpty(g.t, paths)
		require.NoError(g.t, change(paths[len(paths)-1]))
	}
}

// replaceUnderLoad adds a member, during whose restore the group writes more than an archive usually keeps.
func (g *archiveGroup) replaceUnderLoad(old int) {
	g.stop(old)
	next := append(g.backups(-1), len(g.replicas))
	g.blocked.Store(int64(g.id(len(g.replicas))))
	learner := g.join()
	fetches := func() uint64 { return g.replicas[learner].Status().Counters["checkpoint_fetches"] }
	g.eventually("the learner has a checkpoint", func() bool { return fetches() > 0 })
	g.network.isolate(g.id(learner))
	g.write(32)
	g.network.heal()
	g.blocked.Store(0)
	g.reconfigure(next...)
	g.awaitConverged(g.last)
	require.EqualValues(g.t, 1, fetches())
}

// largeJournal is a journal that ignores the padding of operations, and has a large file in its checkpoints.
type largeJournal struct {
	*testjournal.Journal
	wait func()
	file replication.FileID
}

func (j *largeJournal) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	j.wait()
	trimmed := make([][]byte, len(operations))
	for i, operation := range operations {
		trimmed[i], _, _ = bytes.Cut(operation, []byte{0})
	}
	j.Journal.Apply(first, trimmed)
	return operations
}

func (j *largeJournal) Snapshot() (replication.Snapshot, error) {
	snapshot, err := j.Journal.Snapshot()
	return largeSnapshot{snapshot, &j.file}, err
}

func (j *largeJournal) RestoreFiles(head io.Reader, _ replication.FileReader) error {
	j.wait()
	if _, err := io.ReadFull(head, j.file[:]); err != nil {
		return err
	}
	return j.Restore(head)
}

type largeSnapshot struct {
	replication.Snapshot
	file *replication.FileID
}

func (s largeSnapshot) WriteFiles(head io.Writer, files replication.FileWriter) (err error) {
	if !files.Keep(*s.file) {
		*s.file, err = files.Create(func(file io.Writer) error {
			_, err := file.Write(make([]byte, 68<<20))
			return err
		})
	}
	if err == nil {
		_, _ = head.Write(s.file[:]) // the next write fails too
		_, err = s.WriteTo(head)
	}
	return err
}

type emptyDisk struct{}

func (emptyDisk) Measure(string) (free, total uint64, known bool) { return 1 << 40, 1 << 40, true }

func archivingRaft() Backend {
	open := func(directory string, o Options) (replication.Replicator, func(), error) {
		disk, err := raft.OpenStorage(directory, raft.DurabilitySync)
		if err != nil {
			return nil, nil, err
		}
		replica, err := raft.Open(raft.Options{
			Self: o.Self, Members: o.Members, Joining: o.Joining, StateMachine: o.StateMachine,
			Storage: disk, Transport: o.Transport, DiskSpace: emptyDisk{}, Journal: new(raft.Journal),
		})
		return replica, disk.Crash, err
	}
	return Backend{Name: "raft", Create: raft.CreateWAL, Open: open}
}

func archivingVR(durability vr.Durability) Backend {
	open := func(directory string, o Options) (replication.Replicator, func(), error) {
		options := storage.Options{Durability: durability, DiskSpace: emptyDisk{}, Journal: new(storage.Journal)}
		opened, err := storage.Open(directory, options)
		if err != nil {
			return nil, nil, err
		}
		disk := &crashingDisk{archivingDisk: opened.(archivingDisk)}
		replica, err := vr.Open(vr.Options{
			Self: o.Self, Members: o.Members, Joining: o.Joining, StateMachine: o.StateMachine,
			Storage: disk, Transport: vrEndpoint{o.Transport}, Durability: durability, CheckpointEveryMax: 1 << 18,
		})
		return replica, func() { disk.crashed = true }, err
	}
	return Backend{
		Name: "vr " + durability.String(), Volatile: durability != vr.DurabilitySync, Open: open,
		Create: func(directory string) error { return storage.CreateLog(directory, storage.LogWAL) },
	}
}

type archivingDisk interface {
	vr.Storage
	vr.FileStorage
	Archives() bool
	HoldArchive(op core.OpNumber)
	ReadArchived(first core.OpNumber) ([]core.Entry, error)
}

type crashingDisk struct {
	archivingDisk
	crashed bool
}

func (d *crashingDisk) MarkClean() error {
	if d.crashed {
		return nil
	}
	return d.archivingDisk.MarkClean()
}

// vrEndpoint adapts an endpoint of the suite's network to vr.Transport.
type vrEndpoint struct{ end *Endpoint }

func (e vrEndpoint) Send(to core.ReplicaID, payload []byte) {
	e.end.Send(replication.ReplicaID(to), payload)
}

func (e vrEndpoint) Reach(members []core.Member) {
	addresses := make(map[replication.ReplicaID]string, len(members))
	for _, member := range members {
		addresses[replication.ReplicaID(member.ID)] = member.Address
	}
	e.end.Reach(addresses)
}

func (e vrEndpoint) Receive(deliver func(from core.ReplicaID, payload []byte)) {
	if deliver == nil {
		e.end.Receive(nil)
		return
	}
	e.end.Receive(func(from replication.ReplicaID, payload []byte) { deliver(core.ReplicaID(from), payload) })
}

func (e vrEndpoint) ServeCheckpoints(open vr.OpenFunc) {
	if open == nil {
		e.end.ServeCheckpoints(nil)
		return
	}
	e.end.ServeCheckpoints(func(
		from replication.ReplicaID, request replication.CheckpointRequest,
	) ([]byte, replication.ChunkReader, error) {
		return open(core.ReplicaID(from), request)
	})
}

func (e vrEndpoint) FetchCheckpoint(
	ctx context.Context, from core.ReplicaID, request replication.CheckpointRequest,
) ([]byte, replication.ChunkReader, error) {
	return e.end.FetchCheckpoint(ctx, replication.ReplicaID(from), request)
}
