package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// These tests run nodes with the default timeouts and TLS, under the load of an ordinary user. With one sick node or
// link, the cluster must keep to these limits.
const (
	pauseMax    = 5 * time.Second  // without a commit
	slownessMax = 20 * time.Second // until the latency is usual again
	silenceMax  = 10 * time.Second // until status names the cause
	healingMax  = 30 * time.Second // until all is healthy after the fault
)

// faultyDisk is a testSwitches.diskFaults.
type faultyDisk struct{ fault atomic.Pointer[diskFault] }

// diskFault delays every write, at most until it ends. If err is set, writes and reads fail with it.
type diskFault struct {
	delay time.Duration
	err   error
	ended context.Context
}

func (d *faultyDisk) Inject(operation diskwatch.Operation) error {
	fault := d.fault.Load()
	if fault == nil {
		return nil
	}
	if operation == diskwatch.Write { // a shard reads under a mutex, and waiting for that would stop the virtual clock
		env.Pause(fault.ended, fault.delay)
	}
	return fault.err
}

// impairDisk starts a fault on a node's disk, and returns the function that ends it.
func (s *site) impairDisk(i int, delay time.Duration, err error) (heal func()) {
	ended, end := context.WithCancel(s.ctx)
	s.machine[i].faults.fault.Store(&diskFault{delay, err, ended})
	heal = func() {
		s.machine[i].faults.fault.Store(nil)
		end()
	}
	s.Cleanup(heal) // before the node closes
	return heal
}

// sickness is a fault of node i, or of its link to node other.
type sickness struct {
	name  string
	begin func(s *site, i, other int) (heal func())
	// cause matches what status must say.
	cause string
}

func sicknesses() []sickness {
	const link = "cannot reach the coordinator|has not heard from|does not hear"
	return []sickness{
		{"hung disk", func(s *site, i, _ int) func() { return s.impairDisk(i, time.Hour, nil) }, "disk that does not respond"},
		{"slow disk", func(s *site, i, _ int) func() { return s.impairDisk(i, 500*time.Millisecond, nil) }, "slow disk"},
		{"broken link", func(s *site, i, other int) func() {
			s.network.Partition(s.address(i), s.address(other))
			return s.network.Heal
		}, link},
		{"one-way link", func(s *site, i, other int) func() {
			s.network.Cut(s.address(i), s.address(other))
			return s.network.Heal
		}, link},
		{"failing disk", func(s *site, i, _ int) func() { return s.impairDisk(i, 0, syscall.EIO) }, syscall.EIO.Error()},
	}
}

// newUserSite returns a healthy cluster of three nodes, whose clerks belong to an ordinary user.
func newUserSite(f *fleet) *site { return newUserSiteWith(f, func(*NodeOptions) {}) }

func newUserSiteWith(f *fleet, adjust func(*NodeOptions)) *site {
	f.adjust = func(o *NodeOptions) {
		o.Tuning.HeartbeatInterval, o.Tuning.ViewChangeTimeoutMin, o.Tuning.ViewChangeTimeoutMax = 0, 0, 0
		adjust(o)
	}
	f.useNewToken()
	s := newSite(f)
	s.records = time.Minute
	s.form()
	s.must("keep the replicas in place", func(ctx context.Context) error {
		_, err := s.client.SetPolicy(ctx, manage.Policy{DeadAfter: time.Hour}, manage.ChangeOptions{})
		return err
	})
	s.converge()
	const secret = "5ec4e7"
	user := grants.User{Name: "app", Tokens: []grants.Token{{Hash: sha256.Sum256([]byte(secret))}}}
	router := s.nodes[1].node.router.connected()
	known, err := s.nodes[1].node.router.fetchUsers(s.ctx, &pb.UsersRequest{})
	require.NoError(s, err)
	change := wire.ChangeUser(&grants.Change{Seen: known.GetVersion(), User: user.Grant(grants.Grant{Right: grants.Write})})
	_, err = router.Do(s.ctx, route.Call{Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: change}}})
	require.NoError(s, err)
	s.pass(2 * usersPollInterval)
	s.token = grants.TokenText(user.Name, secret)
	return s
}

// primaryOf returns the node of a group's serving primary, or 0.
func (s *site) primaryOf(group uint32) int {
	for _, r := range operator.Survey(s.ctx, groupsOfMap(s.currentMap()), s.dial()...) {
		if r.Group == group && r.Serving {
			return 1 + slices.Index(s.addresses(s.everyMachine()...), r.Address)
		}
	}
	return 0
}

// placePrimary makes a node the primary of a group.
func (s *site) placePrimary(group uint32, i int) {
	s.until(fmt.Sprintf("node %d leads group %d", i, group), func(*manage.Status) bool {
		from := s.primaryOf(group)
		if from != i && from != 0 {
			attempt, to := &handoverAttempt{}, s.nodes[i].node.localOf(group).config.Replica
			s.nodes[from].node.localOf(group).handOver(attempt, to, time.Second)
		}
		return from == i
	})
}

// pulse is an open-loop load that records its commits.
type pulse struct {
	mu      sync.Mutex
	commits []beat
}

type beat struct {
	at      time.Time
	latency time.Duration
}

// startPulse starts ten transactions on two keys a second.
func (s *site) startPulse() *pulse {
	p, c := &pulse{}, s.clerk(clerk.Hooks{}, 1, 2, 3)
	var calls tasks
	calls.start(func(ctx context.Context) {
		for n := 0; env.Pause(ctx, 100*time.Millisecond); n++ {
			calls.start(func(ctx context.Context) { p.call(ctx, c, n) })
		}
	})
	s.Cleanup(calls.stop)
	return p
}

func (p *pulse) call(ctx context.Context, c *clerk.Clerk, n int) {
	ctx, cancel := context.WithTimeout(ctx, pauseMax)
	defer cancel()
	began, key := time.Now(), fmt.Sprint("pulse/", n%1000)
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(ctx, key, key+"/twin")
		return errors.Join(err, tx.Put(key, nil), tx.Put(key+"/twin", nil))
	})
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.commits = append(p.commits, beat{time.Now(), time.Since(began)})
	}
}

func (p *pulse) since(start time.Time) []beat {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.commits), func(b beat) bool { return b.at.Before(start) })
}

// longestPause returns the longest time without a commit since start.
func (p *pulse) longestPause(start time.Time) (longest time.Duration) {
	for _, b := range append(p.since(start), beat{at: time.Now()}) {
		longest, start = max(longest, b.at.Sub(start)), b.at
	}
	return longest
}

// median returns the median latency of the last second, or an hour if most of its calls have not committed.
func (p *pulse) median() time.Duration {
	beats := p.since(time.Now().Add(-time.Second))
	if len(beats) < 5 {
		return time.Hour
	}
	slices.SortFunc(beats, func(a, b beat) int { return int(a.latency - b.latency) })
	return beats[len(beats)/2].latency
}

// suffer holds a fault for a time, and checks the limits. If mustShow is set, status must name the fault.
func (s *site) suffer(p *pulse, fault sickness, i, other int, duration time.Duration, mustShow bool) {
	s.Helper()
	s.pass(2 * time.Second)
	usual, began := p.median(), time.Now()
	s.note("%s: node %d, with %d, for %v", fault.name, i, other, duration)
	s.lastFault = began.Add(duration)
	heal := fault.begin(s, i, other)
	var named, slowUntil time.Duration
	for time.Since(began) < duration {
		time.Sleep(500 * time.Millisecond)
		if p.median() > 3*usual {
			slowUntil = time.Since(began)
		}
		if named == 0 && s.namesCause(fault.cause, i, other) {
			named = time.Since(began)
		}
	}
	verdict := s.assess().Sentence
	heal()
	healed := time.Now()
	s.until("all is healthy", func(*manage.Status) bool { return s.assess().Health == operator.Healthy && s.allReady() })
	s.note("pause %v, slow until %v, named after %v, healthy after %v: %s",
		p.longestPause(began), slowUntil, named, time.Since(healed), verdict)
	require.LessOrEqual(s, p.longestPause(began), pauseMax)
	require.LessOrEqual(s, slowUntil, min(slownessMax, max(duration-time.Second, silenceMax)))
	require.LessOrEqual(s, time.Since(healed), healingMax)
	if mustShow && duration > silenceMax {
		require.Positive(s, named, verdict)
		require.LessOrEqual(s, named, silenceMax)
	}
	require.NotRegexp(s, "force|restore|remove", verdict)
}

// namesCause reports whether status names a cause and one of two nodes, and one of those is not ready.
func (s *site) namesCause(cause string, i, other int) bool {
	verdict := s.assess().Sentence
	matches := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(verdict) }
	return matches(cause) && matches(s.address(i)+"|"+s.address(other)) &&
		s.unready(i)+s.unready(other) != ""
}

// TestSickNodes puts random faults on random nodes and links. The operator also moves the primaries.
func TestSickNodes(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	searchBackends(t, search.Sample(1, 1), inBubble(sicken))
}

func sicken(t *testing.T, backend string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	s := newUserSite(newFleet(t, provision.StoreLayout{Backend: backend, Shards: 1 + random.IntN(3)}))
	s.random = random
	finish, p, faults := s.load(1, 2, 3), s.startPulse(), sicknesses()
	random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, fault := range faults {
		nodes := random.Perm(3)
		i, other := 1+nodes[0], 1+nodes[1]
		// The first choice is the worst case of a link, which is also the most likely one.
		s.placePrimary(1, choose(random, i, i, other, 1+nodes[2]))
		s.placePrimary(0, choose(random, other, other, i, 1+nodes[2]))
		affected := slices.Contains([]int{i, other}, s.primaryOf(0)) || slices.Contains([]int{i, other}, s.primaryOf(1))
		duration := choose(random, s.span(500*time.Millisecond, 5*time.Second), 18*time.Second, 18*time.Second)
		s.suffer(p, fault, i, other, duration, affected)
	}
	finish()
}

// Node 1 is sick. Its link is that to node 2.
func TestASickNodeGivesWay(t *testing.T) {
	testutil.SkipUnlessFull(t)
	places := []struct {
		name               string
		shard, coordinator int
	}{{"shard", 1, 2}, {"coordinator", 2, 1}} // TestSickNodes has the others
	for _, fault := range sicknesses() {
		for _, place := range places[:testutil.Size(1, len(places))] {
			t.Run(fault.name+"/"+place.name, func(t *testing.T) {
				t.Parallel()
				onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
					s := newUserSite(f)
					s.placePrimary(1, place.shard)
					s.placePrimary(0, place.coordinator)
					finish := s.load(1, 2, 3)
					s.suffer(s.startPulse(), fault, 1, 2, 16*time.Second, true)
					finish()
				})
			})
		}
	}
}

// views returns the view of each group.
func (s *site) views() map[uint32]uint64 {
	views := map[uint32]uint64{}
	for _, r := range operator.Survey(s.ctx, groupsOfMap(s.currentMap()), s.dial()...) {
		views[r.Group] = max(views[r.Group], r.View)
	}
	return views
}

func TestNothingStepsDownIfNoNodeIsBetterOff(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newUserSite(f)
		s.placePrimary(1, 1)
		s.placePrimary(0, 2)
		p, before := s.startPulse(), s.views()
		var heals []func()
		for i := 1; i <= 3; i++ {
			heals = append(heals, s.impairDisk(i, 500*time.Millisecond, nil))
		}
		s.pass(8 * time.Second)
		require.True(s, s.allReady(), "all disks are slow")
		require.Less(s, p.longestPause(time.Now().Add(-8*time.Second)), pauseMax)
		heals[2]()
		s.pass(8 * time.Second)
		require.True(s, s.allReady(), "one healthier node is no majority")
		heals[0]()
		heals[1]()
		require.Equal(s, before, s.views())

		for i := 1; i <= 3; i++ {
			s.machine[i].mutedCoordinator.Store(true)
		}
		s.lastFault = time.Now().Add(time.Minute)
		s.pass(8 * time.Second)
		for i := 1; i <= 3; i++ {
			require.Empty(s, s.nodes[i].node.conditionOf(1).Problem, "the coordinator is down")
			s.machine[i].mutedCoordinator.Store(false)
		}
		s.pass(5 * time.Second)
		require.Equal(s, before[1], s.views()[1])
	})
}

// Node 1 has the shard's primary, and node 2 the coordinator's.
func TestSicknessInOtherCircumstances(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	for name, fault := range map[string]func(*site){
		"after another disk has hung": func(s *site) {
			heal := s.impairDisk(3, time.Hour, nil)
			time.Sleep(12 * time.Second)
			heal()
			time.Sleep(time.Second)
			s.impairDisk(1, time.Hour, nil)
		},
		"during a shutdown": func(s *site) {
			s.impairDisk(1, time.Hour, nil)
			time.Sleep(300 * time.Millisecond)
			s.nodes[1].node.stopTasks() // the drain follows
		},
		"a slow node between two without a link": func(s *site) {
			s.network.Partition(s.address(1), s.address(2))
			s.Cleanup(s.network.Heal)
			s.impairDisk(3, 200*time.Millisecond, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				s := newUserSite(f)
				s.placePrimary(1, 1)
				s.placePrimary(0, 2)
				p, began, before := s.startPulse(), time.Now(), s.views()
				fault(s)
				time.Sleep(12 * time.Second)
				require.LessOrEqual(s, p.longestPause(began), pauseMax)
				require.LessOrEqual(s, s.views()[1], before[1]+3, "the primary moves back and forth")
			})
		})
	}
}

func TestAPrimaryIsElectedAlthoughAllDisksAreSlow(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newUserSite(f)
		s.placePrimary(1, 1)
		s.placePrimary(0, 2)
		p := s.startPulse()
		for i := 1; i <= 3; i++ {
			s.impairDisk(i, 500*time.Millisecond, nil)
		}
		time.Sleep(3 * time.Second)
		s.machine[1].mute.Store(true)
		time.Sleep(15 * time.Second)
		calm := time.Now()
		time.Sleep(10 * time.Second)
		require.NotEmpty(s, p.since(calm))
	})
}

// Only the fast node can be the candidate, because the slow one lacks an entry. Its own writes do not show how long a
// vote takes.
func TestAPrimaryIsElectedAlthoughAVoterIsSlow(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newUserSite(f)
		s.placePrimary(1, 1)
		s.placePrimary(0, 1)
		s.startPulse()
		s.impairDisk(2, 700*time.Millisecond, nil)
		time.Sleep(3 * time.Second)
		s.kill(1)
		time.Sleep(25 * time.Second)
		for group := range uint32(2) {
			leads := func(i int) bool { return s.nodes[i].node.localOf(group).hosted.Load().Replicator.Status().Leading }
			require.True(s, leads(2) || leads(3), "group %d", group)
		}
	})
}

// Node 1 has both primaries, and cannot see that node 3 is well.
func TestAFaultyPrimaryGivesWayDespiteABrokenLink(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, inject := range map[string]func(*site){
		"hung": func(s *site) { s.impairDisk(1, time.Hour, nil) },
		"full": func(s *site) { s.machine[1].disk.free.Store(1 << 20) },
	} {
		t.Run(name, func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				s := newUserSite(f)
				s.placePrimary(1, 1)
				s.placePrimary(0, 1)
				p, began := s.startPulse(), time.Now()
				s.network.Partition(s.address(1), s.address(3))
				s.Cleanup(s.network.Heal)
				time.Sleep(3 * time.Second)
				inject(s)
				time.Sleep(15 * time.Second)
				require.LessOrEqual(s, p.longestPause(began), 2*pauseMax)
			})
		})
	}
}

func TestASlowNodeReturnsAsABackup(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newUserSite(f)
		s.placePrimary(1, 1)
		s.placePrimary(0, 2)
		s.startPulse()
		s.impairDisk(1, 200*time.Millisecond, nil)
		time.Sleep(10 * time.Second)
		condition := s.nodes[1].node.conditionOf(1)
		require.Contains(s, condition.Problem, "slow disk")
		require.False(s, condition.Withdrawn)
		require.Equal(s, s.views()[1], uint64(s.shardStatus(1).View))
		require.NotEqual(s, 1, s.primaryOf(1))
	})
}

func TestDiskErrorsOfAMajorityCallForNoRecovery(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		s.startPulse()
		s.lastFault = time.Now().Add(time.Minute)
		first, second := s.impairDisk(1, 0, syscall.EIO), s.impairDisk(2, 0, syscall.EIO)
		time.Sleep(6 * time.Second)
		verdict := s.assess().Sentence
		require.Contains(s, verdict, "resumes by itself")
		require.NotRegexp(s, "force|restore|remove", verdict)
		first()
		second()
		s.requireServes()
	})
}

func TestALoneNodeReportsItsHungDiskAndWaits(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newSite(f)
		require.NoError(s, s.launch(1, s.nodeOptions(1))())
		c := s.clerk(clerk.Hooks{}, 1)
		require.NoError(s, c.Put(s.ctx, "k", nil))
		time.AfterFunc(8*time.Second, s.impairDisk(1, time.Hour, nil))
		put := make(chan error, 1)
		go func() { put <- c.Put(s.ctx, "k", []byte("v")) }()
		time.Sleep(7 * time.Second)
		require.Contains(s, s.unready(1), "has a disk that does not respond: a write of the log has been pending for")
		exported, _ := s.getAdmin(1, "/metrics")
		require.Contains(s, exported, `viewline_sick{group="1",reason="disk_stalled",replica="1"} 1`)
		require.Regexp(s, `viewline_node_disk_delay_seconds [67]`, exported)
		require.False(s, s.nodes[1].node.conditionOf(1).Withdrawn)
		require.NoError(s, <-put)
		time.Sleep(time.Second)
		require.Empty(s, s.unready(1))
	})
}

// Node 1 has both primaries, and hangs in a call that nothing times. It still answers what needs no write.
func TestAStallIsNoticedWhicheverCallBlocks(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, isolated := range map[string]bool{"connected": false, "reached only by clients": true} {
		t.Run(name, func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				s := newUserSiteWith(f, func(o *NodeOptions) { o.test.withoutDiskTimings = true })
				s.placePrimary(1, 1)
				s.placePrimary(0, 1)
				p := s.startPulse()
				s.pass(time.Second)
				began, heal := time.Now(), s.impairDisk(1, time.Hour, nil)
				if isolated {
					time.Sleep(200 * time.Millisecond)
					s.network.Partition(s.address(1), s.address(2))
					s.network.Partition(s.address(1), s.address(3))
				}
				time.Sleep(12 * time.Second)
				require.LessOrEqual(s, p.longestPause(began), pauseMax)
				require.NotEmpty(s, s.unready(1))
				heal()
				s.network.Heal()
				s.until("all are ready", func(*manage.Status) bool { return s.allReady() })
			})
		})
	}
}

// blockedStatus is a replicator whose Status waits for its disk.
type blockedStatus struct {
	replication.Replicator
	released chan struct{}
}

func (b blockedStatus) Status() replication.Status {
	<-b.released
	return b.Replicator.Status()
}

// The node cannot know whether such a replica has become primary since its last status.
func TestAReplicaWithoutAStatusHasStalled(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newUserSite(f)
		s.placePrimary(1, 1)
		node := s.nodes[1].node
		hosted := *node.localOf(1).hosted.Load()
		blocked := blockedStatus{hosted.Replicator, make(chan struct{})}
		defer close(blocked.released)
		hosted.Replicator = blocked
		node.localOf(1).hosted.Store(&hosted)
		time.Sleep(pollIntervalMax + 3*time.Second)
		require.Equal(s, health.DiskStalled, node.conditionOf(1).Cause)
		require.True(s, node.conditionOf(1).Withdrawn)
	})
}

// Node 1 has both primaries. The others are faster, but have no link to each other.
func TestASlowPrimaryReturnsIfNoSuccessorIsElected(t *testing.T) {
	testutil.SkipUnlessFull(t)
	// The first is fast enough for a handover. With the second, a withdrawal fails, and every election is slow.
	for latency, limit := range map[time.Duration]time.Duration{
		170 * time.Millisecond: pauseMax, 270 * time.Millisecond: 3 * pauseMax,
	} {
		t.Run(latency.String(), func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				s := newUserSite(f)
				s.placePrimary(1, 1)
				s.placePrimary(0, 1)
				p, began := s.startPulse(), time.Now()
				s.network.Partition(s.address(2), s.address(3))
				s.Cleanup(s.network.Heal)
				s.impairDisk(1, latency, nil)
				time.Sleep(limit + 10*time.Second)
				settled, views := time.Now(), s.views()
				time.Sleep(15 * time.Second)
				s.note("pause %v, then %v, views %v", p.longestPause(began), p.longestPause(settled), s.views())
				require.LessOrEqual(s, p.longestPause(began), limit)
				require.Less(s, p.longestPause(settled), time.Second)
				require.Equal(s, views, s.views())
			})
		})
	}
}

// The slow node has the primary and the most room. It is always a little behind.
func TestThePrimaryAvoidsBothASlowAndAFullDisk(t *testing.T) {
	testutil.SkipUnlessFull(t)
	// VR elects the members in turn, so the position of the full one matters.
	for full, latency := range map[int]time.Duration{2: 1100 * time.Millisecond, 3: 300 * time.Millisecond} {
		t.Run(fmt.Sprint(full), func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				var (
					volumes [4]sharedVolume
					disks   [4]faultyDisk
				)
				for i := 1; i <= 3; i++ {
					f.launchFounder(i, func(o *StoreOptions) { o.Node.test.diskSpace, o.Node.test.diskFaults = &volumes[i], &disks[i] })
				}
				time.Sleep(10 * time.Second)
				slow := 1 + slices.IndexFunc([]int{1, 2, 3}, func(i int) bool { return f.shardStatus(i).Leading })
				full, well := 1+(slow+full-2)%3, 1+(slow+3-full)%3
				volumes[full].low.Store(true)
				time.Sleep(pollIntervalMax + time.Second)
				disks[slow].fault.Store(&diskFault{delay: latency, ended: f.ctx})
				defer disks[slow].fault.Store(nil)
				c, view := f.clerk(clerk.Hooks{}, 1, 2, 3), f.shardStatus(well).View
				for n, began := 0, time.Now(); time.Since(began) < 30*time.Second; n++ {
					ctx, cancel := context.WithTimeout(f.ctx, time.Second)
					if err := c.Put(ctx, fmt.Sprint(n), []byte("v")); time.Since(began) > 15*time.Second {
						require.NoError(f, err)
					}
					cancel()
					time.Sleep(100 * time.Millisecond)
				}
				require.True(f, f.shardStatus(well).Leading)
				require.LessOrEqual(f, f.shardStatus(well).View, view+3)
			})
		})
	}
}
