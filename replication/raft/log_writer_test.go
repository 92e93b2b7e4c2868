package raft

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// stallingLogs is a log store whose writes can be held up. It counts them.
type stallingLogs struct {
	failingLogs
	gate   atomic.Pointer[chan struct{}]
	writes atomic.Int64
}

func stallable(storage *Storage) *stallingLogs {
	logs := &stallingLogs{failingLogs: failingLogs{LogStore: storage.logs}}
	storage.logs = logs
	return logs
}

// stall holds up writes until resume is called.
func (s *stallingLogs) stall() (resume func()) {
	gate := make(chan struct{})
	s.gate.Store(&gate)
	return func() { close(gate) }
}

func (s *stallingLogs) StoreLogs(logs []*hraft.Log) error {
	s.writes.Add(1)
	if gate := s.gate.Load(); gate != nil {
		<-*gate
	}
	return s.failingLogs.StoreLogs(logs)
}

// agreeingPeers is a Transport whose peers agree to every request at once.
type agreeingPeers struct {
	noTransport
	deliver atomic.Pointer[func(replication.ReplicaID, []byte)]
	// These are the highest indexes that were sent, flushed, and announced as committed.
	sent, flushed, commit atomic.Uint64
	acknowledgements      atomic.Int64 // that the replica has sent
}

func (p *agreeingPeers) Receive(deliver func(replication.ReplicaID, []byte)) {
	if deliver != nil {
		p.deliver.Store(&deliver)
	}
}

func (p *agreeingPeers) Flush() { storeMax(&p.flushed, p.sent.Load()) }

func (p *agreeingPeers) Send(to replication.ReplicaID, payload []byte) {
	m, err := decode(payload)
	if err != nil || m.GetKind() == pb.RaftKind_RAFT_KIND_ASK {
		return
	}
	if m.GetAgree() {
		p.acknowledgements.Add(1)
		return
	}
	last := m.GetIndex() + uint64(len(m.GetEntries()))
	storeMax(&p.sent, last)
	storeMax(&p.commit, m.GetCommit())
	payload, _ = proto.Marshal(&pb.RaftMessage{
		Kind: m.GetKind(), Answer: true, Call: m.GetCall(), Term: m.GetTerm(), Index: last, Agree: true,
	})
	(*p.deliver.Load())(to, payload)
}

// stallableLeader is the leader of a group whose followers write instantly.
type stallableLeader struct {
	*Replica
	view    replication.ViewNumber
	logs    *stallingLogs
	peers   agreeingPeers
	applied recordingMachine
	results chan replication.Result
}

func newStallableLeader(t *testing.T, voters int, omitted omit.Set) *stallableLeader {
	storage := NewMemoryStorage()
	omitted.Apply(storage)
	l := &stallableLeader{logs: stallable(storage), results: make(chan replication.Result, 100)}
	l.Replica, l.view = lone(t, storage, &l.applied, func(o *Options) {
		o.Members, o.Transport = three()[:voters], &l.peers
	})
	synctest.Wait()
	return l
}

func (l *stallableLeader) submit() {
	l.Submit(l.view, []byte("a"), func(result replication.Result) { l.results <- result })
	synctest.Wait()
}

// waitsForDisk reports whether a change stays invisible while the leader's disk stalls.
func (l *stallableLeader) waitsForDisk(change func()) bool {
	defer l.logs.stall()()
	before := l.raft.CommitIndex()
	change()
	time.Sleep(3 * commitIntervalDefault)
	return l.raft.CommitIndex() == before && l.peers.commit.Load() <= before && len(l.applied.all())+len(l.results) == 0
}

func appendOf(index, term uint64) *pb.RaftMessage {
	return &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 3, Index: index, IndexTerm: term,
		Entries: []*pb.RaftEntry{{Term: 3, Data: []byte("a"), Extensions: extension(3)}},
	}
}

// overlapScenarios has a scenario for each rule, which reports whether the rule held.
func overlapScenarios() map[omit.Rule]func(*testing.T, omit.Set) bool {
	return map[omit.Rule]func(*testing.T, omit.Set) bool{
		"raft.RuleFollowerSyncs": func(t *testing.T, omitted omit.Set) bool {
			storage := left(t)
			omitted.Apply(storage)
			defer stallable(storage).stall()()
			_, leader, _ := follower(t, storage)
			leader.ask(appendOf(1, 1))
			leader.ask(appendOf(1, 1)) // a repeated request finds its entry in the log
			synctest.Wait()
			return len(leader.answers) == 0
		},
		"raft.RuleLeaderSyncs": func(t *testing.T, omitted omit.Set) bool {
			l := newStallableLeader(t, 2, omitted)
			return l.waitsForDisk(l.submit)
		},
		"raft.RuleSoleVoterSyncs": func(t *testing.T, omitted omit.Set) bool {
			l := newStallableLeader(t, 1, omitted)
			return l.waitsForDisk(l.submit)
		},
		"raft.RuleConfigurationSyncs": func(t *testing.T, omitted omit.Set) bool {
			l := newStallableLeader(t, 2, omitted)
			return l.waitsForDisk(func() { l.raft.DemoteVoter("2", 0, 0) })
		},
		"raft.RuleWriteBeforeRemoval": func(t *testing.T, omitted omit.Set) bool {
			storage := left(t)
			omitted.Apply(storage)
			g, err := newGuard(storage, 0, &lostLog{}, &counters{}, func(error) {})
			require.NoError(t, err)
			g.hasOtherVoters = func() bool { return true }
			require.NoError(t, errors.Join(g.StoreLogs(commands(2, 3, 2, 1)), g.DeleteRange(2, 4)))
			g.writer.close()
			return len(readLog(t, storage.logs)) == 1
		},
	}
}

func TestNothingIsCommittedBeforeItIsDurable(t *testing.T) {
	for rule, holds := range overlapScenarios() {
		synctest.Test(t, func(t *testing.T) { require.True(t, holds(t, ""), "rule %s", rule) })
		if omit.Enabled {
			synctest.Test(t, func(t *testing.T) { require.False(t, holds(t, omit.Of(rule)), "rule %s", rule) })
		}
	}
}

func TestLeaderSendsBeforeItSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStallableLeader(t, 3, "")
		resume, last := l.logs.stall(), l.raft.LastIndex()
		l.submit()
		assert.Equal(t, last+1, l.peers.flushed.Load())
		resume()
		require.NoError(t, (<-l.results).Err)
	})
}

func TestOperationsCollectDuringAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStallableLeader(t, 3, "")
		resume, last := l.logs.stall(), l.raft.LastIndex()
		for range 10 {
			l.submit()
		}
		assert.Equal(t, last+1, l.peers.sent.Load())
		resume()
		for range 10 {
			require.NoError(t, (<-l.results).Err)
		}
	})
}

func TestFailedBackgroundWriteStopsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStallableLeader(t, 2, "")
		l.logs.set(syscall.EIO, nil)
		l.submit()
		require.ErrorIs(t, (<-l.results).Err, replication.ErrOutcomeUnknown)
		require.ErrorIs(t, l.Status().Failure, syscall.EIO)
		require.Empty(t, l.applied.all())
	})
}

// A deposed leader has an entry only in its queue, and the next leader's request builds on it.
func TestDeposedLeaderSyncsBeforeItAcknowledges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStallableLeader(t, 3, "")
		resume := l.logs.stall()
		l.submit()
		request, err := proto.Marshal(&pb.RaftMessage{
			Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 9, Index: l.raft.LastIndex(), IndexTerm: uint64(l.view),
		})
		assert.NoError(t, err)
		l.rpc.receive(2, request)
		assert.ErrorIs(t, (<-l.results).Err, replication.ErrOutcomeUnknown)
		synctest.Wait()
		assert.Zero(t, l.peers.acknowledgements.Load())
		resume()
		synctest.Wait()
		require.EqualValues(t, 1, l.peers.acknowledgements.Load())
		require.Empty(t, l.applied.all())
	})
}

func TestFollowerSyncsRequestsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := left(t)
		logs := stallable(storage)
		resume := logs.stall()
		_, leader, _ := follower(t, storage)
		for index, term := range []uint64{1, 3, 3, 3} {
			leader.ask(appendOf(uint64(index+1), term))
			synctest.Wait()
		}
		resume()
		synctest.Wait()
		require.Len(t, leader.answers, 4)
		require.EqualValues(t, 2, logs.writes.Load())
	})
}
