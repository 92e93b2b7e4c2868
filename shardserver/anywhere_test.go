package shardserver

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// anywhere returns a read that any replica may answer.
func anywhere(ts txn.Timestamp, oids ...string) *pb.Request {
	request := snapshotRequest(ts, oids...)
	request.GetSnapshot().Anywhere = true
	return request
}

// A backup answers as soon as it has applied that nothing can commit any more up to the timestamp, also if there is no primary, and
// names the primary before that. Neither needs the group.
func TestBackupsAnswerWhatIsResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, newest)
		defer c.close()
		group, backup, s := c.shards[1].group, c.shards[1].servers[2], &sequence{}
		s.put(t, c, 1, "a", "1")
		old := s.put(t, c, 1, "b", "2")
		page := scanRequest(&pb.ScanRequest{Timestamp: uint64(old), Anywhere: true, Limit: 1})
		for _, request := range []*pb.Request{anywhere(old, "b"), page} {
			refusal := requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, backup, request))
			require.Equal(t, "shard-1.replica-1:1", refusal.GetPrimaryAddress())
		}
		requireValue(t, "2", ask(t, c.shards[1].primary(), anywhere(old, "b")))

		group.lead(group.members[1])
		s.put(t, c, 1, "b", "3")
		for _, m := range group.members {
			m.hold(true, true)
		}
		asked := c.refreshCount()
		for _, server := range c.shards[1].servers {
			requireValue(t, "2", ask(t, server, anywhere(old, "b")))
			require.True(t, requirePage(t, ask(t, server, page), "a").GetMore())
			requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, c.shards[1].servers[0], snapshotRequest(old, "b")))
		}
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, backup, anywhere(c.stamp(), "b")))
		require.Equal(t, asked, c.refreshCount(), "nobody asks the coordinator")
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, ask(t, backup, anywhere(old)))
	})
}

// TestAnyReplicaReadsTheSame lets writers that are slow, backups that lag, and new primaries meet reads at any replica. Each read has
// to return what was there at its timestamp when all is over. Without one of the rules some do not.
func TestAnyReplicaReadsTheSame(t *testing.T) {
	for name, omitted := range map[string]omit.Set{
		"with all rules": 0, "not resolved that far": omit.Of(history.RuleResolved),
		"a prepared transaction below": omit.Of(history.RuleResolvedBelowPrepared), "below the horizon": omit.Of(history.RuleSnapshotHorizon),
	} {
		t.Run(name, func(t *testing.T) {
			if omitted != 0 {
				testutil.SkipUnlessMutants(t)
			}
			answers, wrong := 0, ""
			for seed := range uint64(60) {
				synctest.Test(t, func(t *testing.T) {
					p := newReplicas(t, seed, omitted)
					defer p.cluster.close()
					for range 400 {
						p.step()
					}
					answers += p.atBackups
					if found := p.wrong(); found != "" {
						wrong = fmt.Sprintf("seed %d: %s", seed, found)
					}
				})
			}
			t.Log(answers, wrong)
			require.Greater(t, answers, 1000)
			require.Equal(t, omitted == 0, wrong == "", wrong)
		})
	}
}

// replicas is a shard with writers and readers.
type replicas struct {
	t         *testing.T
	cluster   *cluster
	random    *rand.Rand
	sequence  sequence
	slow      []*txn.Transaction // not sent yet
	prepared  []*txn.Transaction
	committed []*txn.Transaction
	seen      []seen
	atBackups int
}

type seen struct {
	ts         txn.Timestamp
	oid, value string
	server     int
}

func newReplicas(t *testing.T, seed uint64, omitted omit.Set) *replicas {
	return &replicas{t: t, random: rand.New(rand.NewPCG(seed, 1)), cluster: newCluster(t, 1, 3, func(o *Options) {
		newest(o)
		o.OmitHistory, o.TerminateEarlyAfter, o.HandBackAfter = omitted, -1, time.Millisecond
		o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag, o.AdvanceInterval = 50*time.Millisecond, 200*time.Millisecond, 20*time.Second, 5*time.Millisecond
	})}
}

// take removes a random transaction from a list.
func (p *replicas) take(from *[]*txn.Transaction) *txn.Transaction {
	i := p.random.IntN(len(*from))
	taken := (*from)[i]
	(*from)[i] = (*from)[len(*from)-1]
	*from = (*from)[:len(*from)-1]
	return taken
}

func (p *replicas) step() {
	group, servers := p.cluster.shards[1].group, p.cluster.shards[1].servers
	oid := fmt.Sprint("object ", p.random.IntN(3))
	switch n := p.random.IntN(20); {
	case n < 5:
		participants := []txn.ShardID{1}
		if p.random.IntN(3) == 0 {
			participants = []txn.ShardID{1, 2}
		}
		p.slow = append(p.slow, p.sequence.transaction(p.cluster.stamp(), participants, fmt.Sprint(p.sequence.last), oid))
	case n < 9 && len(p.slow) > 0:
		p.write(p.take(&p.slow))
	case n < 11 && len(p.prepared) > 0:
		decided := p.take(&p.prepared)
		requireStatus(p.t, txn.StatusCommitted, txn.ReasonNone, ask(p.t, p.cluster.shards[1].primary(), commitRequest(decided.Attempt)))
		p.committed = append(p.committed, decided)
	case n == 11:
		group.members[p.random.IntN(3)].lag()
		group.lead(group.members[p.random.IntN(3)])
	case n == 12:
		for _, m := range group.members {
			group.mu.Lock()
			m.lagging = false
			group.mu.Unlock()
			group.do(func() { m.catchUp() })
		}
	case n < 16:
		time.Sleep(time.Duration(p.random.IntN(20)) * time.Millisecond)
	default:
		p.read(servers, p.cluster.stamp().Before(p.random.Uint64N(300)), oid)
	}
}

func (p *replicas) write(t *txn.Transaction) {
	request := onePhaseRequest(t)
	if !t.OnePhase() {
		request = prepareRequest(t)
	}
	switch txn.Status(ask(p.t, p.cluster.shards[1].primary(), request).GetVerdict().GetStatus()) {
	case txn.StatusCommitted:
		p.committed = append(p.committed, t)
	case txn.StatusPrepared:
		p.prepared = append(p.prepared, t)
	default:
	}
}

func (p *replicas) read(servers []*Server, ts txn.Timestamp, oid string) {
	server := p.random.IntN(3)
	response := ask(p.t, servers[server], anywhere(ts, oid))
	if p.random.IntN(2) == 0 {
		response = ask(p.t, servers[server], scanRequest(&pb.ScanRequest{Timestamp: uint64(ts), From: []byte(oid), To: []byte(oid + "\x00"), Anywhere: true}))
	}
	if response.GetError() != nil {
		return
	}
	if servers[server] != p.cluster.shards[1].primary() {
		p.atBackups++
	}
	values := append(response.GetSnapshot().GetValues(), response.GetScan().GetValues()...)
	found := seen{ts: ts, oid: oid, server: server}
	if len(values) > 0 {
		found.value = string(values[0].GetValue())
	}
	p.seen = append(p.seen, found)
}

// wrong returns a read that did not return what was there at its timestamp.
func (p *replicas) wrong() string {
	for _, read := range p.seen {
		want, newest := "", txn.Timestamp(0)
		for _, t := range p.committed {
			if t.TS <= read.ts && t.TS > newest && t.Writes[0].OID == read.oid {
				want, newest = string(t.Writes[0].Value), t.TS
			}
		}
		if read.value != want {
			return fmt.Sprintf("replica %d returned %q for %s as of %d, and it was %q", read.server+1, read.value, read.oid, read.ts, want)
		}
	}
	return ""
}
