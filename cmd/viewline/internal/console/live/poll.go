package live

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/admin/operator/tracer"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/trace"
)

const (
	pollInterval = time.Second
	// surveyTimeout and detailsTimeout keep a node that hangs from delaying the next poll for long.
	surveyTimeout  = 800 * time.Millisecond
	detailsTimeout = 800 * time.Millisecond
	// hotKeysEvery is the number of polls between two requests for hot keys, which go to every shard.
	hotKeysEvery = 5
	hotKeysMax   = 20
	undecidedMax = 100
)

// poller queries the nodes.
type poller struct {
	summarizer
	groups  func() []operator.Group
	manager Manager
	pool    *operator.Pool
	dial    []grpc.DialOption // with the pool
	polls   int

	hotKeys  []HotKey
	hotError PanelError
}

func (p *poller) poll(ctx context.Context) *Summary {
	groups, now := p.groups(), time.Now()
	_ = p.pool.Retain(groups) // a connection to a former member has nothing to lose
	bounded, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var (
		planned sync.WaitGroup
		plan    Plan
		planErr error
	)
	if p.manager != nil {
		planned.Go(func() { plan, planErr = pollPlan(bounded, p.manager, !p.hotError.Denied) }) // the nodes need the same grant
	}
	replicas := operator.Survey(bounded, groups, p.dial...)
	s := p.summarize(replicas, now)
	planned.Wait()
	s.setPlan(plan, planErr)

	bounded, cancel = context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	if p.polls%hotKeysEvery == 0 {
		p.pollHotKeys(bounded, replicas)
	}
	p.polls++
	s.HotKeys = p.hotKeys
	s.setError(PanelHotKeys, p.hotError)
	if p.hotError.Denied { // both need the same grant
		s.setError(PanelUndecided, PanelError{Text: "only a user with the administer grant may see the transactions of others", Denied: true})
	} else {
		p.pollUndecided(bounded, replicas, s)
	}
	return s
}

func (p *poller) pollHotKeys(ctx context.Context, replicas []operator.Replica) {
	keys, missing := operator.HotObjectsOf(ctx, replicas, p.dial...)
	p.hotKeys, p.hotError = nil, shardsError(missing)
	for _, key := range keys[:min(len(keys), hotKeysMax)] {
		p.hotKeys = append(p.hotKeys,
			HotKey{trace.Key(key.OID), key.Shard, key.Refusals, key.Waits, key.MeanWait.Microseconds()})
	}
}

// pollUndecided queries only the shards that report prepared transactions.
func (p *poller) pollUndecided(ctx context.Context, replicas []operator.Replica, s *Summary) {
	prepared := map[uint32]bool{}
	for i := range replicas {
		if counters.OfShard(replicas[i].Counters).Prepared > 0 {
			prepared[replicas[i].Group] = true
		}
	}
	if len(prepared) == 0 {
		return
	}
	replicas = slices.DeleteFunc(slices.Clone(replicas), func(r operator.Replica) bool { return !prepared[r.Group] })
	txns, _, missing := operator.UndecidedTxnsOf(ctx, replicas, p.dial...)
	s.setError(PanelUndecided, shardsError(missing))
	for _, t := range txns[:min(len(txns), undecidedMax)] {
		described := UndecidedTxn{ID: t.ID, Shard: t.Shard, AgeSeconds: t.Age.Seconds(), Participants: t.Participants, WaitsFor: t.WaitsFor}
		described.Txn, _, _ = strings.Cut(t.ID, ".")
		described.Writes = t.Writes
		for _, key := range t.OIDs {
			described.Keys = append(described.Keys, trace.Key(key))
		}
		s.Undecided = append(s.Undecided, described)
	}
}

func (s *Summary) setError(panel string, err PanelError) {
	if err.Text == "" {
		return
	}
	if s.Errors == nil {
		s.Errors = map[string]PanelError{}
	}
	s.Errors[panel] = err
}

// denial returns a node's reason for a denial, without the node's address: all nodes enforce the same grants.
func denial(text string) PanelError {
	text = strings.TrimPrefix(text, operator.ErrDenied.Error()+": ")
	if address, reason, found := strings.Cut(text, ": "); found {
		if _, _, err := net.SplitHostPort(address); err == nil {
			text = reason
		}
	}
	return PanelError{Text: text, Denied: true}
}

func shardsError(missing []operator.ShardError) PanelError {
	if at := slices.IndexFunc(missing, func(e operator.ShardError) bool { return e.Denied }); at >= 0 {
		return denial(missing[at].Why)
	}
	if len(missing) == 0 {
		return PanelError{}
	}
	text := fmt.Sprintf("no data from shard %d (%s)", missing[0].Shard, missing[0].Why)
	if len(missing) > 1 {
		text += fmt.Sprintf(" and %d more", len(missing)-1)
	}
	return PanelError{Text: text}
}

// setTraceErrors adds the state of the nodes' trace streams.
func (s *Summary) setTraceErrors(streams map[string]error) {
	var panel PanelError
	for i := range s.Nodes {
		node := &s.Nodes[i]
		err := streams[node.Address]
		switch {
		case err == nil, errors.Is(err, tracer.ErrConnecting):
			continue
		case errors.Is(err, operator.ErrDenied):
			panel = denial(err.Error())
		case panel.Text == "" && node.Reachable:
			panel.Text = fmt.Sprintf("no events from %s: %v", node.Address, err)
		}
		node.TraceError = err.Error()
	}
	s.setError(PanelTrace, panel)
}
