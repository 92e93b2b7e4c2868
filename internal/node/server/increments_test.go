package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// incrementSite interleaves writes, backups, losses of writes, moves and replacements on a joined cluster.
type incrementSite struct {
	*fleet
	random  *rand.Rand
	omitted omit.Set
	counts  map[string]int
	client  *clerk.Clerk
	admin   *manage.Client
	newest  int // node
	// arrangement changes whenever replicas or slots move. One shard alone can return only to a copy of the same one.
	arrangement int
	images      []diskImage

	store   *backup.Directory
	saved   []savedState
	base    int            // the number of the newest backup, if the cluster certainly has its history; otherwise 0
	running *runningBackup // may be nil
}

// diskImage is a copy of the directories of all nodes.
type diskImage struct {
	root        string
	nodes       []int
	arrangement int
	base        int // 0 if the image may lack acknowledged writes
}

// savedState is a backup, and the states of the cluster that it may contain.
type savedState struct {
	timestamp txn.Timestamp
	possible  []map[string]string
}

type runningBackup struct {
	savedState
	clerk     *clerk.Clerk
	cancel    context.CancelFunc
	ended     chan error
	result    *backup.Backup
	disturbed bool // by a loss
}

func incrementLayout(seed uint64, random *rand.Rand) provision.StoreLayout {
	layout := []provision.StoreLayout{
		{Backend: "vr", Durability: "sync"},
		{Backend: "raft"},
		{Backend: "vr", Durability: "memory"},
		{Backend: "vr", Durability: "async"},
	}[seed%4]
	layout.Shards = 1 + random.IntN(2)
	return layout
}

// playIncrements runs one seed, and returns an error for the first backup that restores a state which never existed.
func playIncrements(t *testing.T, seed uint64, omitted omit.Set, counts map[string]int) (wrong error) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := &incrementSite{
			fleet: newFleet(t, incrementLayout(seed, random)), random: random, omitted: omitted, counts: counts,
			newest: 3, store: backup.NewDirectory(tempdir.New(t)),
		}
		s.ctx, s.history = t.Context(), choose(random, 20*time.Second, time.Minute)
		s.connect(s.found(s.newest))
		s.write()
		s.saveMemoryLogs()
		s.takeImage()
		for range 12 {
			if s.running == nil && random.IntN(2) == 0 {
				s.startBackup()
			}
			time.Sleep(time.Duration(random.IntN(2500)) * time.Millisecond)
			s.step()
			s.write()
			if random.IntN(3) > 0 {
				s.finishBackup()
			}
		}
		s.finishBackup()
		s.startBackup()
		s.finishBackup()
		s.stopAll()
		wrong = s.restoreAll()
	})
	return wrong
}

func (s *incrementSite) step() {
	steps := []func(){s.takeImage, s.takeImage, s.lose, s.lose, s.failOver, s.restartAll, s.replaceNode}
	if s.layout.Durability != "async" {
		steps = append(steps, s.move, s.move)
	}
	choose(s.random, steps...)()
}

func (s *incrementSite) count(event string) {
	s.Log(time.Now().Format(time.TimeOnly), event)
	s.counts[event]++
}

func (s *incrementSite) all() []int { return slices.Sorted(maps.Keys(s.nodes)) }

func (s *incrementSite) connect(nodes []int) {
	s.admin = s.manager(nodes...)
	s.settle(s.admin)
	s.client = s.clerk(clerk.Hooks{}, nodes...)
}

// stateAt returns all keys as of a timestamp, or the present ones for 0.
func stateAt(ctx context.Context, c *clerk.Clerk, at txn.Timestamp) (state map[string]string, err error) {
	state = map[string]string{}
	scan := func(snapshot *clerk.Snapshot) error {
		for object, err := range snapshot.Scan(ctx, clerk.Range{}, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			state[object.OID] = string(object.Value)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if at == 0 {
		return state, c.View(ctx, scan)
	}
	return state, c.ViewAt(ctx, at, scan)
}

// observe adds the present state to those that the running backup may contain.
func (s *incrementSite) observe() {
	if s.running != nil {
		state, err := stateAt(s.ctx, s.client, 0)
		require.NoError(s, err)
		s.running.possible = append(s.running.possible, state)
	}
}

// write commits a transaction on a few of many keys, so that a lost write is seldom overwritten.
func (s *incrementSite) write() {
	keys, value := s.random.Perm(40), fmt.Append(nil, s.random.Uint32())
	key := func(i int) string { return fmt.Sprint("key/", keys[i]) }
	require.NoError(s, s.client.Update(s.ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.Put(key(0), value), tx.Put(key(1), value), tx.Append(key(2), value), tx.Delete(key(3)))
	}))
	s.observe()
}

func (s *incrementSite) startBackup() {
	ctx, cancel := context.WithCancel(s.ctx)
	b := &runningBackup{clerk: s.clerk(clerk.Hooks{}, s.all()...), cancel: cancel, ended: make(chan error, 1)}
	s.running = b
	s.observe()
	options, holdUp := backup.Options{Incremental: len(s.saved) > 0}, choose(s.random, 0, 0, 3*time.Second)
	options.Progress = func(backup.Progress) { time.Sleep(holdUp) }
	s.omitted.Apply(&options)
	go func() {
		var err error
		b.result, err = backup.Run(ctx, b.clerk, s.store, options)
		b.ended <- err
	}()
}

// finishBackup waits for the running backup. Only a loss may make it fail, or turn it into a full one.
func (s *incrementSite) finishBackup() {
	b := s.running
	if b == nil {
		return
	}
	s.running = nil
	defer b.clerk.Close()
	defer b.cancel()
	if b.disturbed { // its clerk may never find the primaries of earlier views
		defer time.AfterFunc(10*time.Second, b.cancel).Stop()
	}
	err := <-b.ended
	if b.disturbed && err != nil {
		s.count("failed backup")
		return
	}
	require.NoError(s, err)
	require.True(s, b.result.Incremental || s.base == 0 || b.disturbed, "a full backup without a loss")
	s.count(map[bool]string{true: "increment", false: "full backup"}[b.result.Incremental])
	b.timestamp = b.result.Timestamp
	if state, err := stateAt(s.ctx, s.client, b.timestamp); err == nil && b.disturbed {
		b.possible = append(b.possible, state)
	} else if err == nil {
		b.possible = []map[string]string{state}
	}
	s.saved, s.base = append(s.saved, b.savedState), len(s.saved)+1
	if b.disturbed {
		s.base = 0
	}
}

func (s *incrementSite) stopAll() (stopped []int) {
	stopped = s.all()
	for _, i := range stopped {
		s.nodes[i].cancel()
	}
	for _, i := range stopped {
		_ = s.stop(i) // no node is left to take its primaries
	}
	return stopped
}

func (s *incrementSite) startAll(nodes []int) {
	var waits []func() error
	for _, i := range nodes {
		waits = append(waits, s.launch(i, s.options(i, nodes...)))
	}
	for _, wait := range waits {
		require.NoError(s, wait())
	}
	require.NoError(s, errors.Join(s.client.Close(), s.admin.Close()))
	s.connect(nodes)
}

func (s *incrementSite) restartAll() {
	s.count("restart")
	s.startAll(s.stopAll())
}

func (s *incrementSite) failOver() {
	s.count("failover")
	nodes := s.all()
	victim := choose(s.random, nodes...)
	s.kill(victim)
	s.write()
	s.start(victim, nodes...)
	s.settle(s.admin)
}

// rearranged follows a move or a replacement.
func (s *incrementSite) rearranged(event string) {
	s.count(event)
	s.settle(s.admin)
	s.arrangement = s.random.Int()
	s.saveMemoryLogs()
}

// saveMemoryLogs limits what force can lose. Only a restore repairs the loss of a move, or of all data.
func (s *incrementSite) saveMemoryLogs() {
	if s.layout.Durability == "memory" {
		s.startAll(s.stopAll())
	}
}

func (s *incrementSite) replaceNode() {
	old := choose(s.random, s.all()...)
	s.newest++
	s.start(s.newest, s.all()...)
	s.wipe(old)
	s.await(s.admin, "the node is suspect", func(status *manage.Status) bool {
		return status.Node(s.address(old)).Health != manage.Up
	})
	_, err := s.admin.Remove(s.ctx, s.address(old), manage.ChangeOptions{Force: true})
	require.NoError(s, err)
	s.rearranged("replacement")
}

func (s *incrementSite) shards() (ids []uint32) {
	layout, err := s.admin.Layout(s.ctx)
	require.NoError(s, err)
	for _, shard := range layout.Shards {
		ids = append(ids, shard.ID)
	}
	return ids
}

func (s *incrementSite) move() {
	none, shards := manage.ChangeOptions{}, s.shards()
	require.NoError(s, s.admin.EnableMoves(s.ctx, none))
	switch {
	case len(shards) == 1 || len(shards) == 2 && s.random.IntN(3) == 0:
		s.moved(s.admin)(s.admin.AddShards(s.ctx, 1, none))
		s.rearranged("added shard")
	case s.random.IntN(2) == 0:
		s.moved(s.admin)(s.admin.MoveSlots(s.ctx, s.random.Perm(txn.SlotCount)[:400], choose(s.random, shards...), none))
		s.rearranged("move")
	default:
		s.moved(s.admin)(s.admin.RemoveShards(s.ctx, []uint32{choose(s.random, shards...)}, none))
		s.await(s.admin, "the shard is deleted", func(*manage.Status) bool { return len(s.shards()) < len(shards) })
		s.rearranged("removed shard")
	}
}

// takeImage copies the directories of stopped or running nodes. Those of running ones are what a power cut leaves.
func (s *incrementSite) takeImage() {
	image := diskImage{root: tempdir.New(s.T), nodes: s.all(), arrangement: s.arrangement, base: s.base}
	if s.random.IntN(3) == 0 {
		s.count("image of stopped nodes")
		defer s.startAll(s.stopAll())
	} else if s.count("image of running nodes"); s.layout.Durability == "memory" || s.layout.Durability == "async" {
		image.base = 0
	}
	synctest.Wait()
	require.NoError(s, os.CopyFS(image.root, os.DirFS(s.root)))
	s.images = append(s.images, image)
}

// lose returns one shard or the whole cluster to a recent image, and forces the groups that cannot restart from it.
func (s *incrementSite) lose() {
	image, pattern := choose(s.random, s.images[max(0, len(s.images)-2):]...), "*"
	if image.arrangement == s.arrangement && s.random.IntN(2) == 0 {
		pattern = fmt.Sprintf("*/shard-%d-*", choose(s.random, s.shards()...))
		s.count("loss of a shard")
	} else {
		s.count("loss of the cluster")
	}
	s.stopAll()
	for _, directory := range s.glob(s.root, pattern) {
		require.NoError(s, os.RemoveAll(directory))
	}
	for _, directory := range s.glob(image.root, pattern) {
		require.NoError(s, os.CopyFS(s.root+directory[len(image.root):], os.DirFS(directory)))
	}
	s.force()
	s.arrangement = image.arrangement
	if image.base != s.base {
		s.base = 0
	}
	if s.running != nil {
		s.running.disturbed = true
	}
	s.startAll(image.nodes)
	s.observe()
}

func (s *incrementSite) glob(root, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(root, pattern))
	require.NoError(s, err)
	return paths
}

func (s *incrementSite) force() {
	if s.layout.Backend == "raft" {
		return
	}
	groups := map[string][]string{}
	for _, file := range s.glob(s.root, "*/*-*/node.toml") {
		directory := filepath.Dir(file)
		group := regexp.MustCompile(`shard-\d+`).FindString(filepath.Base(directory)) // "": the coordinator
		groups[group] = append(groups[group], directory)
	}
	for _, directories := range groups {
		plan, err := provision.PlanForce(directories)
		require.NoError(s, err)
		if plan.Needed {
			s.count("force with durability " + plan.Durability)
		}
		require.NoError(s, errors.Join(plan.Execute(time.Now()), plan.Close()))
	}
}

// restoreAll restores each backup into a new store.
func (s *incrementSite) restoreAll() error {
	target := newFleet(s.T, provision.StoreLayout{Shards: 1})
	target.start(1)
	c := target.clerk(clerk.Hooks{}, 1)
	for i, saved := range s.saved {
		_, err := backup.Restore(s.ctx, c, s.store, saved.timestamp, backup.RestoreOptions{})
		require.NoError(s, err)
		restored, err := stateAt(s.ctx, c, 0)
		require.NoError(s, err)
		if !slices.ContainsFunc(saved.possible, func(state map[string]string) bool { return maps.Equal(state, restored) }) {
			return fmt.Errorf("backup %d restores %v, but the store had %v", i+1, restored, saved.possible)
		}
	}
	return nil
}

// Every chain of backups restores a state that the store had, and only a loss of writes interrupts a chain.
func TestIncrementsAcrossLosses(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	search.Run(t, search.Sample(0, 4), func(t *testing.T, seed uint64) {
		counts := map[string]int{}
		require.NoError(t, playIncrements(t, seed, "", counts))
		t.Log(counts)
	})
}

func TestIncrementsNeedTheHistoryOfTheirBase(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for seed := range uint64(40) {
		if wrong := playIncrements(t, seed, omit.Of("backup.RuleVerifyBase"), map[string]int{}); wrong != nil {
			t.Logf("seed %d: %v", seed, wrong)
			return
		}
	}
	t.Error("the mutant survives")
}
