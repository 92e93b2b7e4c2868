//go:build e2e

package model

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/workload"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// injection makes a correct cluster look like a faulty one, by changing a clerk's messages.
type injection struct {
	commit   func(*txn.Transaction)
	write    func(*txn.WriteEntry)
	response func(*pb.Response)
	// speculates gives a clerk clerk.Speculative, and holds it to the promise of the default.
	speculates bool
}

type faultyStream struct {
	grpc.ClientStream
	injection
}

func (s faultyStream) SendMsg(message any) error {
	frame, isSession := message.(*pb.SessionRequest)
	if !isSession {
		return s.ClientStream.SendMsg(message)
	}
	frame = proto.CloneOf(frame)
	for _, request := range frame.GetRequests() {
		sent := wire.TransactionOf(request)
		if sent == nil {
			continue
		}
		parsed, err := wire.ParseTransaction(sent)
		if err != nil {
			return err
		}
		if s.commit != nil && len(parsed.Writes) > 0 { // a shard would refuse an empty transaction
			s.commit(parsed)
		}
		for i := 0; s.write != nil && i < len(parsed.Writes); i++ {
			s.write(&parsed.Writes[i])
		}
		changed := proto.CloneOf(wire.Transaction(parsed))
		proto.Reset(sent)
		proto.Merge(sent, changed)
	}
	return s.ClientStream.SendMsg(frame)
}

func (s faultyStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if frame, _ := message.(*pb.SessionResponse); s.response != nil {
		for _, response := range frame.GetResponses() {
			s.response(response)
		}
	}
	return err
}

func dropChanges(isDropped func(*pb.Change) bool) injection {
	return injection{response: func(r *pb.Response) {
		if watch := r.GetWatch(); watch != nil {
			watch.Changes = slices.DeleteFunc(watch.Changes, isDropped)
		}
	}}
}

func injections() map[string]injection {
	const log = "b/" + stampedLog
	return map[string]injection{
		"unvalidated reads":  {commit: func(t *txn.Transaction) { t.Reads = nil }},
		"unvalidated ranges": {commit: func(t *txn.Transaction) { t.Ranges = nil }},
		"ignored conditions": {commit: func(t *txn.Transaction) { t.Conditions = nil }},
		"a lost write":       {commit: func(t *txn.Transaction) { t.Writes = t.Writes[:min(len(t.Writes), 1)] }},
		"ignored bounds":     {write: func(w *txn.WriteEntry) { w.Bounds = nil }},
		"a late expiry":      {write: func(w *txn.WriteEntry) { w.Lasts *= 2 }},
		"a wrong operation": {write: func(w *txn.WriteEntry) {
			if w.Kind == txn.Max {
				w.Kind = txn.Min
			}
		}},
		"a wrong stamp": {write: func(w *txn.WriteEntry) {
			if log.Range().Contains(w.OID) {
				w.OID += "0"
			}
		}},
		"a wrong snapshot": {response: func(r *pb.Response) {
			for _, value := range r.GetSnapshot().GetValues() {
				value.Present, value.Value = false, nil
			}
		}},
		"an incomplete scan": {response: func(r *pb.Response) {
			if scan := r.GetScan(); scan != nil && scan.GetMore() {
				scan.Reset()
				scan.Packed = wire.PackPage(0, false, nil)
			}
		}},
		"a missed delete": dropChanges(func(c *pb.Change) bool { return !c.GetPresent() && !c.GetExpired() }),
		"a missed expiry": dropChanges((*pb.Change).GetExpired),
	}
}

// runLoad returns the verdict on a load that runs for some virtual time.
func runLoad(t *testing.T, backend string, options LoadOptions, in injection, duration time.Duration) (Counts, error) {
	var counts Counts
	var verdict error
	layout := cluster.Options{Coordinators: 1, Replicas: 1, Shards: 2, Backend: backend}
	clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
		options.Prefixes = []string{"a/", "b/"}
		l := NewLoad(options)
		defer l.Close()
		var clerks []*clerk.Clerk
		for _, isConsistent := range []bool{false, true} {
			o := c.ClerkOptions()
			o.ConsistentReads = isConsistent
			if in.speculates {
				o.Concurrency = clerk.Speculative
			}
			o.DialOptions = append(o.DialOptions, wrapStreams(func(s grpc.ClientStream) grpc.ClientStream {
				return faultyStream{s, in}
			}))
			connected, err := l.Dial(t.Context(), o)
			require.NoError(t, err)
			if in.speculates {
				l.clients[connected].seesOneState = true
			}
			defer connected.Close()
			clerks = append(clerks, connected)
		}
		require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), "another workload's", nil))
		require.NoError(t, l.Watch(t.Context(), clerks[0], WatchOptions{Name: "one"}))
		require.NoError(t, l.Watch(t.Context(), clerks[1], WatchOptions{Name: "another", KeysOnly: true, Restart: 10}))
		driver := workload.NewDriver(t.Context())
		driver.Start(l.Step, workload.Options{Clerks: clerks, Clients: 8, Pause: 50 * time.Millisecond})
		time.Sleep(duration)
		require.NoError(t, driver.Finish())
		verdict = l.Check(t.Context(), clerks[0])
		counts = l.Counts()
	})
	return counts, verdict
}

func TestLoadAcceptsACorrectCluster(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, noFaults := range []bool{false, true} {
			c, err := runLoad(t, backend, LoadOptions{NoFaults: noFaults}, injection{}, 15*time.Second)
			require.NoError(t, err)
			require.Positive(t, min(c.Updates, c.Views, c.Runs, c.Scans, c.Changes, c.Expired), "%+v", c)
			t.Logf("%+v", c)
		}
	}
}

// A run need not have the calls that show an error, so each gets many seeds.
func TestLoadFindsInjectedErrors(t *testing.T) {
	for name, in := range injections() {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(50) {
				if _, err := runLoad(t, cluster.BackendVR, LoadOptions{Seed: seed}, in, 5*time.Second); err != nil {
					require.ErrorIs(t, err, ErrViolation)
					require.NotErrorIs(t, err, clerk.ErrRefused, "the injection has made a malformed request")
					t.Logf("seed %d: %.100v", seed, err)
					return
				}
			}
			t.Fatal("no run has found it")
		})
	}
}

func TestSpeculativeRunsSeeStatesThatNeverExisted(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		var err error
		for seed := uint64(0); err == nil && seed < 50; seed++ {
			options := LoadOptions{Seed: seed, NoFaults: true}
			_, err = runLoad(t, backend, options, injection{speculates: true}, 5*time.Second)
		}
		require.ErrorContains(t, err, "did not see one state", backend)
		t.Logf("%.600v", err)
	}
}

func TestOnlyAShortenedHistoryExplainsASnapshotThatIsTooOld(t *testing.T) {
	tooOld := func(name string) error { return errors.Join(clerk.ErrSnapshotTooOld, &txn.LimitError{Name: name}) }
	require.True(t, new(LoadOptions).isExpected(tooOld("age (shard 1 has shortened its history)")))
	require.False(t, new(LoadOptions).isExpected(tooOld("age")))
	require.True(t, (&LoadOptions{FullDisks: true}).isExpected(tooOld("age")))
}
