package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// Others configures the raw clients. They speak the same protocol as package clerk, but take shortcuts that a clerk
// does not, so the shards must decide whether their transactions may commit. Rates are per thousand.
type Others struct {
	// Clients is the number of raw clients. Each has as many callers and calls as a clerk.
	Clients int
	// Cached: reads that are served from a cache entry no older than CacheAge.
	Cached   int
	CacheAge time.Duration
	// LatestAt: cached reads that claim the shard's latest known log position instead of that of the read.
	LatestAt int
	// ForeignAt: reads that claim another shard and its log position.
	ForeignAt int
	// Hasty: transactions that fetch their first timestamp before they read.
	Hasty int
	// Slow: transactions that wait, for up to SlowMax, between their timestamp and the commit.
	Slow    int
	SlowMax time.Duration
	// Peeks: transactions that first read the keys that they write in a snapshot at their own timestamp.
	Peeks int
	// Pairs: transactions that are sent together with another one, at the same timestamp.
	Pairs int
	// Copies limits how often a prepare request is sent; default 1.
	Copies int
	// Undated: transactions with a shard-assigned timestamp.
	Undated int
	// Misled: transactions that send their writes to the wrong shard, as with the shard map of another cluster.
	Misled int
}

// rawClient is the state of a raw client's process.
type rawClient struct {
	*client
	process        *virtual.Process
	router         *route.Router
	id             txn.ClerkID
	sequence       uint64
	cache          map[string]cacheEntry
	latestPosition map[txn.ShardID]txn.OpNumber // the latest log position that each shard has reported
}

// cacheEntry is a cached read.
type cacheEntry struct {
	entry txn.ReadEntry
	seen  observation
	since time.Duration
}

// rawTxn is a transaction before its commit.
type rawTxn struct {
	call  *call
	run   *run
	parts []commit.Part
}

// runRaw is the main function of a raw client's process.
func (c *client) runRaw(p *virtual.Process) {
	o := &rawClient{
		client: c, process: p, router: c.cluster.connect(p), id: env.ID(p), cache: map[string]cacheEntry{}, latestPosition: map[txn.ShardID]txn.OpNumber{},
	}
	callers := c.cluster.params.Callers
	for range callers {
		p.Go(func() {
			for c.left > 0 {
				c.left--
				o.pause(c.cluster.params.PauseMax)
				o.transact()
			}
			callers--
		})
	}
	p.Block(func() bool { return callers == 0 })
	_ = o.router.Close()
	c.busy--
}

func (rc *rawClient) pause(most time.Duration) {
	_ = env.Sleep(context.Background(), rc.process, rc.cluster.random.Span(0, most))
}

func (rc *rawClient) withTimeout() (context.Context, context.CancelFunc) {
	return env.WithTimeout(context.Background(), rc.process, rc.cluster.params.Patience)
}

// transact runs one transaction, or two at the same timestamp.
func (rc *rawClient) transact() {
	c, params := rc.cluster, &rc.cluster.params.Others
	ctx, cancel := rc.withTimeout()
	defer cancel()
	var ts txn.Timestamp
	var err error
	early, count := c.random.Chance(params.Hasty), 1
	if !early && c.random.Chance(params.Pairs) {
		count = 2
	}
	started := c.now()
	if early {
		if ts, err = rc.router.Timestamp(ctx); err != nil {
			return
		}
	}
	var intents []*rawTxn
	for range count {
		t := rc.begin(ctx, started)
		if t == nil {
			return
		}
		intents = append(intents, t)
	}
	if !early {
		if ts, err = rc.router.Timestamp(ctx); err != nil {
			return
		}
	}
	if c.random.Chance(params.Peeks) {
		rc.peek(ctx, ts, intents[0])
	}
	if c.random.Chance(params.Slow) && !c.healing {
		rc.pause(params.SlowMax)
	}
	left := len(intents)
	for _, t := range intents {
		rc.process.Go(func() {
			rc.commit(t, ts)
			left--
		})
	}
	rc.process.Block(func() bool { return left == 0 })
}

// begin reads some keys and chooses the writes. It returns nil if a read fails.
func (rc *rawClient) begin(ctx context.Context, started uint64) *rawTxn {
	c := rc.cluster
	u := &call{}
	r := &run{call: u, number: len(c.runs) + 1, start: started}
	u.runs = append(u.runs, r)
	c.calls, c.runs = append(c.calls, u), append(c.runs, r)
	t := &rawTxn{call: u, run: r}
	if !c.random.Chance(c.params.Blind) {
		for _, oid := range sorted(c.randomKeys(c.params.ReadsMax)) {
			k, ok := rc.read(ctx, oid)
			if !ok {
				return nil
			}
			r.seen = append(r.seen, k.seen)
			part := t.part(rc.router.Map().Locate(oid))
			part.Reads = append(part.Reads, rc.claim(k.entry))
		}
	}
	writes, deletes, wrongShard := sorted(c.randomKeys(c.params.WritesMax)), 0, txn.ShardID(0)
	if c.random.Chance(c.params.Others.Misled) {
		wrongShard = txn.ShardID(c.random.Between(1, c.params.Shards))
	}
	if c.random.Chance(c.params.Deletes) {
		deletes = c.random.Below(len(writes)) // at least one value is written, which identifies the run
	}
	for i, oid := range writes {
		write := txn.WriteEntry{OID: oid, Kind: txn.Put, Value: binary.BigEndian.AppendUint32(nil, uint32(r.number))}
		if i < deletes {
			write.Kind, write.Value = txn.Delete, nil
		}
		part := t.part(cmp.Or(wrongShard, rc.router.Map().Locate(oid)))
		part.Writes = append(part.Writes, write)
	}
	return t
}

func sorted(oids []string) []string {
	slices.Sort(oids)
	return oids
}

// part returns a shard's part of the transaction.
func (t *rawTxn) part(shard txn.ShardID) *commit.Part {
	i, found := slices.BinarySearchFunc(t.parts, shard, func(p commit.Part, shard txn.ShardID) int { return int(p.Shard) - int(shard) })
	if !found {
		t.parts = slices.Insert(t.parts, i, commit.Part{Shard: shard})
	}
	return &t.parts[i]
}

// read reads a key from the cache or from its shard.
func (rc *rawClient) read(ctx context.Context, oid string) (cacheEntry, bool) {
	c, params := rc.cluster, &rc.cluster.params.Others
	if k, known := rc.cache[oid]; known && c.random.Chance(params.Cached) && c.world.Now()-k.since <= params.CacheAge {
		if c.random.Chance(params.LatestAt) {
			k.entry.At = rc.latestPosition[k.entry.Shard]
		}
		c.covered[EventCached]++
		return k, true
	}
	shard := rc.router.Map().Locate(oid)
	response, err := rc.router.Do(ctx, route.Call{Group: uint32(shard), Resend: true, Paced: true, Request: &pb.Request{
		Body: &pb.Request_Read{Read: &pb.ReadRequest{Mode: pb.ReadMode_READ_MODE_UPDATE, Oids: [][]byte{[]byte(oid)}}},
	}})
	if err != nil || len(response.GetRead().GetValues()) != 1 {
		return cacheEntry{}, false
	}
	value, at := response.GetRead().GetValues()[0], txn.OpNumber(response.GetRead().GetAt())
	rc.latestPosition[shard] = max(rc.latestPosition[shard], at)
	k := cacheEntry{
		entry: txn.ReadEntry{OID: oid, Version: txn.Timestamp(value.GetVersion()), At: at, Shard: shard},
		seen:  observeProto(oid, value), since: c.world.Now(),
	}
	rc.cache[oid] = k
	return k, true
}

func observeProto(oid string, value *pb.Value) observation {
	return observe(oid, clerk.Value{Present: value.GetPresent(), Bytes: value.GetValue()})
}

// claim returns the read entry that the client sends, which may name the wrong shard.
func (rc *rawClient) claim(entry txn.ReadEntry) txn.ReadEntry {
	if rc.cluster.random.Chance(rc.cluster.params.Others.ForeignAt) {
		entry.Shard = entry.Shard%txn.ShardID(rc.cluster.params.Shards) + 1
		entry.At = rc.latestPosition[entry.Shard]
	}
	return entry
}

// peek reads the keys that a transaction writes, in a snapshot at the transaction's own timestamp.
func (rc *rawClient) peek(ctx context.Context, ts txn.Timestamp, t *rawTxn) {
	c := rc.cluster
	v := view{timestamp: ts, start: t.run.start}
	for _, part := range t.parts {
		for _, write := range part.Writes {
			response, err := rc.router.Do(ctx, route.Call{Group: uint32(part.Shard), Resend: true, Paced: true, Request: &pb.Request{
				Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{Timestamp: uint64(ts), Oids: [][]byte{[]byte(write.OID)}}},
			}})
			if err != nil || len(response.GetSnapshot().GetValues()) != 1 {
				return
			}
			v.seen = append(v.seen, observeProto(write.OID, response.GetSnapshot().GetValues()[0]))
		}
	}
	v.end = c.now()
	c.views = append(c.views, v)
}

// commit commits a transaction, first at the given timestamp.
func (rc *rawClient) commit(t *rawTxn, ts txn.Timestamp) {
	ctx, cancel := rc.withTimeout()
	defer cancel()
	rc.sequence++
	id := txn.TxnID{Clerk: rc.id, Sequence: rc.sequence, Home: t.parts[0].Shard}
	options := commit.Options{TriesMax: 3, CopiesMax: rc.cluster.params.Others.Copies}
	rc.cluster.params.Omit.Apply(&options)
	machine, err := commit.New(options, id, t.parts, rc.router.Map().Version)
	if err != nil {
		panic(err) // a bug of the simulator
	}
	d := &driver{rawClient: rc, rawTxn: t, commit: machine, ts: ts, shardAssigned: rc.cluster.random.Chance(rc.cluster.params.Others.Undated)}
	d.perform(ctx, machine.Start())
	for gaveUp := false; !d.done; {
		rc.process.Block(func() bool { return len(d.events) > 0 || !gaveUp && ctx.Err() != nil })
		if len(d.events) == 0 {
			gaveUp = true
			d.events = append(d.events, commit.Cancelled{})
		}
		event := d.events[0]
		d.events = d.events[1:]
		d.perform(ctx, machine.Step(event))
	}
}

// driver performs the actions of a commit's state machine.
type driver struct {
	*rawClient
	*rawTxn
	commit        *commit.Machine
	ts            txn.Timestamp // for the first attempt
	shardAssigned bool          // ts is a placeholder for a shard-assigned timestamp
	events        []commit.Event
	done          bool
}

func (d *driver) perform(ctx context.Context, actions []commit.Action) {
	for _, action := range slices.Clone(actions) {
		switch action := action.(type) {
		case commit.Send:
			d.send(action)
		case commit.WantTimestamp:
			ts, err := d.ts, error(nil)
			if d.commit.Attempt().Number > 0 {
				ts, err = d.router.Timestamp(ctx)
			}
			if err != nil {
				d.events = append(d.events, commit.Cancelled{})
			} else {
				d.events = append(d.events, commit.Timestamp{TS: ts, Earlier: d.shardAssigned && d.commit.Attempt().Number == 0})
			}
		case commit.WantTimer:
			d.process.AfterFunc(time.Duration(action.Millis)*time.Millisecond, func() { d.events = append(d.events, commit.Timer{Token: action.Token}) })
		case commit.Answer:
			d.recordOutcome(action.Outcome)
		case commit.Done:
			d.done = true
		}
	}
}

func (d *driver) send(send commit.Send) {
	d.router.Send(route.Call{Group: uint32(send.Shard), Request: requestOf(send), Paced: true}, func(response *pb.Response, err error) {
		if err == nil {
			var verdict txn.Verdict
			if verdict, err = wire.ParseVerdict(response.GetVerdict(), send.Attempt.ID); err == nil {
				d.events = append(d.events, commit.Reply{Send: send, Verdict: verdict})
				return
			}
		}
		d.events = append(d.events, commit.Failed{Send: send, Certain: route.Certain(err)})
	})
}

func requestOf(send commit.Send) *pb.Request {
	switch send.Kind {
	case commit.PrepareTxn:
		body := &pb.PrepareTxnRequest{Transaction: wire.EncodedTransaction(send.Txn)}
		if send.Undated {
			return &pb.Request{Body: &pb.Request_PrepareNow{PrepareNow: body}}
		}
		return &pb.Request{Body: &pb.Request_PrepareTxn{PrepareTxn: body}}
	case commit.CommitOnePhase:
		body := &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(send.Txn)}
		if send.Undated {
			return &pb.Request{Body: &pb.Request_CommitNow{CommitNow: body}}
		}
		return &pb.Request{Body: &pb.Request_CommitOnePhase{CommitOnePhase: body}}
	case commit.CommitTxn:
		return &pb.Request{Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: wire.Attempt(send.Attempt)}}}
	case commit.AbortTxn:
		return &pb.Request{Body: &pb.Request_AbortTxn{AbortTxn: &pb.AbortTxnRequest{Attempt: wire.Attempt(send.Attempt)}}}
	case commit.Fence:
		return &pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: wire.Attempt(send.Attempt)}}}
	default:
		return &pb.Request{Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{wire.ID(send.Attempt.ID)}}}}
	}
}

// recordOutcome records the outcome. After an abort, the client evicts the keys that it read from its cache.
func (d *driver) recordOutcome(outcome commit.Outcome) {
	c, u := d.cluster, d.call
	if c.trace {
		d.machine.Tracef("run %d of a raw client: %v read %v: %v %v", d.run.number, outcome.Attempt, d.run.seen, outcome.Kind, outcome.Verdict.Reason)
	}
	switch outcome.Kind {
	case commit.Committed:
		u.reported, d.run.end = outcomeCommitted, c.now()
		c.covered[EventOtherCommitted]++
	case commit.Unknown:
		u.reported, u.attempt = outcomeUnknown, outcome.Attempt
	default:
		u.reported = outcomeAborted
		for _, seen := range d.run.seen {
			delete(d.cache, seen.oid)
		}
	}
}
