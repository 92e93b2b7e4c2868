package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/workload"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// insertInterval is the resolution of a pause.
	insertInterval = 250 * time.Millisecond
	// pollInterval is the time between two polls of a node, and between two checked transactions of a client.
	pollInterval = time.Second
	// insertTimeout is long enough for a commit on a slow majority.
	insertTimeout = 20 * time.Second
	// checkedTimeout limits a transaction of the mixed workload.
	checkedTimeout = 2 * time.Second
)

// Monitor inserts keys into every shard, whether or not earlier inserts have finished, and polls each node for its
// primaries. It also runs the mixed workload, whose history it checks. That needs two minutes of history.
type Monitor struct {
	inserter, checked *clerk.Clerk
	history           *model.Load
	driver            *workload.Driver
	pool              operator.Pool
	cancel            context.CancelFunc
	tasks             sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	record  Record
	views   map[uint32]uint64 // the latest with a serving primary, by group
	leaders map[uint32]int    // the nodes of those primaries
	// terms counts those that each replica has served, by node and group, unless it was serving at its last poll.
	terms   map[[2]int]uint64
	failure error // of the last insert that has failed
}

// Dial connects to a cluster whose shards are numbered from 1. options.Coordinators must list all nodes.
func Dial(ctx context.Context, options clerk.Options, shards int) (m *Monitor, err error) {
	seed := rand.Uint64()
	load := model.LoadOptions{Seed: seed, Prefixes: []string{fmt.Sprintf("mixed/%x/", seed)}, FullDisks: true}
	m = &Monitor{history: model.NewLoad(load), views: map[uint32]uint64{}}
	m.leaders = map[uint32]int{}
	m.terms = map[[2]int]uint64{}
	m.record = Record{Commits: map[uint32][]time.Time{}, Elections: map[uint32][]time.Time{}}
	for shard := range uint32(shards) {
		m.record.Commits[shard+1] = nil
	}
	if m.inserter, err = clerk.Dial(ctx, options); err != nil {
		return nil, err
	}
	if m.checked, err = m.history.Dial(ctx, options); err != nil {
		return nil, errors.Join(err, m.inserter.Close())
	}
	return m, nil
}

// Start starts the load, and polls the nodes with the options of an administrator. It may be called once.
// The nodes are in the order of their numbers.
func (m *Monitor) Start(ctx context.Context, nodes []string, dial []grpc.DialOption) {
	m.record.From, m.driver = time.Now(), workload.NewDriver(ctx)
	m.driver.Start(m.history.Step, workload.Options{
		Clerks: []*clerk.Clerk{m.checked}, Clients: 3, Seed: rand.Uint64(),
		Timeout: checkedTimeout, Pause: pollInterval,
	})
	ctx, m.cancel = context.WithCancel(ctx)
	shards := slices.Collect(maps.Keys(m.record.Commits))
	m.tasks.Go(func() {
		for env.Pause(ctx, insertInterval) {
			for _, shard := range shards {
				m.tasks.Go(func() { m.insert(ctx, shard) })
			}
		}
	})
	groups, dial := append([]uint32{0}, shards...), append(slices.Clone(dial), &m.pool)
	for i, address := range nodes {
		m.tasks.Go(func() {
			for ok := true; ok; ok = env.Pause(ctx, pollInterval) {
				m.poll(ctx, i+1, address, groups, dial)
			}
		})
	}
}

// insert reads and writes a new key, which a nearly full disk refuses.
func (m *Monitor) insert(ctx context.Context, shard uint32) {
	key := ""
	for key == "" || m.inserter.ShardOf(key) != shard {
		if ctx.Err() != nil {
			return
		}
		key = fmt.Sprintf("progress/%x", rand.Uint64())
	}
	limited, cancel := context.WithTimeout(ctx, insertTimeout)
	defer cancel()
	err := m.inserter.Update(limited, func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(limited, key)
		return errors.Join(err, tx.Put(key, nil))
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.record.Commits[shard] = append(m.record.Commits[shard], time.Now())
	} else if ctx.Err() == nil {
		m.failure = err
	}
}

func (m *Monitor) poll(ctx context.Context, node int, address string, groups []uint32, dial []grpc.DialOption) {
	status, _ := operator.GroupsStatus(ctx, address, groups, dial...) // a silent node shows no primary
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range status.GetReplicas() {
		m.noteSuccession(node, r)
		group := r.GetGroup()
		view, known := m.views[group]
		if !r.GetServing() || known && r.GetView() <= view {
			continue
		}
		m.views[group] = r.GetView()
		if known {
			m.record.Elections[group] = append(m.record.Elections[group], time.Now())
		}
		m.leaders[group] = node
	}
}

// noteSuccession records a backup that has served since its last poll, however briefly. The caller holds mu.
func (m *Monitor) noteSuccession(node int, r *pb.ReplicaStatus) {
	group, terms := r.GetGroup(), counters.OfShard(r.GetCounters()).TermsServed
	key := [2]int{node, int(group)}
	if before, wasBackup := m.terms[key]; wasBackup && terms > before {
		m.record.Successions = append(m.record.Successions, Succession{group, m.leaders[group], node, time.Now()})
	}
	m.terms[key] = terms
	if r.GetServing() {
		delete(m.terms, key)
	}
}

// Record returns what has happened since Start.
func (m *Monitor) Record() Record {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.record
	return Record{r.From, time.Now(), maps.Clone(r.Commits), maps.Clone(r.Elections), slices.Clone(r.Successions)}
}

// Judge judges the record so far, and adds the error of the last failed insert to a violation.
func (m *Monitor) Judge(faults []Fault) error {
	err := Judge(faults, m.Record())
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && m.failure != nil {
		return fmt.Errorf("%w\nthe last failed insert: %w", err, m.failure)
	}
	return err
}

// Hold lets time pass under some faults. It returns early after a violation.
func (m *Monitor) Hold(faults []Fault, duration time.Duration) (err error) {
	for end := time.Now().Add(duration); err == nil && time.Now().Before(end); err = m.Judge(faults) {
		time.Sleep(min(time.Until(end), pausePerFault))
	}
	return err
}

// CommittedSince reports whether every shard has committed after a time.
func (m *Monitor) CommittedSince(since time.Time) bool {
	for _, commits := range m.Record().Commits {
		if len(commits) == 0 || !commits[len(commits)-1].After(since) {
			return false
		}
	}
	return true
}

// CheckHistory stops the mixed workload, and checks that it is strictly serializable. The cluster must be serving.
func (m *Monitor) CheckHistory(ctx context.Context) error {
	if err := errors.Join(m.driver.Finish(), m.history.Check(ctx, m.checked)); err != nil {
		return err
	}
	if m.history.Counts().Updates == 0 {
		return errors.New("progress: the history is empty")
	}
	return nil
}

// Close stops the load, and closes the connections.
func (m *Monitor) Close() (err error) {
	if m.driver != nil {
		m.cancel()
		m.tasks.Wait()
		err = m.driver.Finish()
	}
	m.history.Close()
	return errors.Join(err, m.inserter.Close(), m.checked.Close(), m.pool.Close())
}
