package cluster

import (
	"time"

	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// rareProfiles returns the profiles that share one seed in 64, round-robin. A short batch reaches only the first ones,
// which cover events that no other profile does.
func rareProfiles() []func(*Params) {
	return []func(*Params){
		shortLogQueue, longSnapshots, watchedKeys, foldedCachedReads, fullShards, rawWrongShard, lateRequests,
		longOutages, deletesInDoubt, restartsFromFiles, silentClerks, tightHorizons, brokenConnections, rawRetries, rawCache,
		rawLatestPosition, rawForeignPosition, rawEarlyTimestamp, rawOwnSnapshot, rawSharedTimestamp, rawSlowCommit, rawOldReads,
	}
}

// DrawParams draws the parameters of a seed: those of DrawBaseParams, for some seeds modified by one of the profiles
// below.
func DrawParams(seed uint64) Params {
	p := DrawBaseParams(seed)
	if r := virtual.NewRandom(seed, 105); r.Below(3) == 0 {
		p.CacheBytes = r.Between(200, 1500) // an entry takes about 200
	}
	p.Within = virtual.NewRandom(seed, 106).Below(2) * 400
	p.bounded = virtual.NewRandom(seed, 151).Below(2) * 300
	p.consistent = virtual.NewRandom(seed, 183).Below(2) * 500
	p.speculative = virtual.NewRandom(seed, 187).Below(3) / 2 * 500
	p.successive = min(1, virtual.NewRandom(seed, 188).Below(3)) * 400
	p.shared = virtual.NewRandom(seed, 185).Below(3) / 2 * 500
	p.stamped = virtual.NewRandom(seed, 186).Below(3) / 2 * 400
	p.PeriodicMarks = virtual.NewRandom(seed, 107).Below(2) == 0
	switch seed % 64 {
	case 3:
		failovers(&p)
	case 7:
		inDoubt(&p)
	case 11:
		longPartitions(&p)
	case 13:
		forgottenOutcomes(&p)
	case 23:
		laggingReplicas(&p)
	case 27:
		rawClients(&p)
	case 29:
		manyScans(&p)
	case 30:
		atomicOps(&p)
	case 31:
		profiles := rareProfiles()
		profiles[seed/64%uint64(len(profiles))](&p)
	case 33:
		overflows(&p)
	case 34:
		boundedAdds(&p)
	case 35:
		expiryInFailover(&p)
	case 19:
		chains(&p)
	case 21, 53:
		successiveReads(&p)
	case 39:
		atomicChains(&p)
	case 43:
		brokenChains(&p)
	case 47:
		profiles := moveProfiles()
		profiles[seed/64%uint64(len(profiles))](&p)
	case 51:
		joins(&p)
	case 15, 55:
		watchesInDoubt(&p)
	}
	// Some seeds have no watcher, because its read timestamps can hide the loss of another reader's.
	if r := virtual.NewRandom(seed, 184); r.Below(3) > 0 {
		p.Watchers = max(p.Watchers, r.Between(1, 2))
	}
	return p
}

// The fault profiles. Each keeps the base parameters, except those that make its target rules matter more often.

// failovers: one shard whose primary changes frequently, and many snapshots of few keys.
func failovers(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 1, 2, [4]int{1, 3, 3, 3}, true
	p.Clerks, p.Callers, p.Calls, p.PauseMax = 3, 3, 15, 30*time.Millisecond
	p.Views, p.Latest, p.Outcomes, p.Deletes, p.Blind = 400, 100, 0, 0, 500
	p.Trouble, p.FaultEvery, p.AwayMax = 1500*time.Millisecond, 60*time.Millisecond, 500*time.Millisecond
	p.Faults = [faultCount]int{faultIsolate: 10, faultOneWay: 10, faultFreeze: 10, faultHandover: 30}
}

// suspensions: primaries are suspended for longer than a failover takes, while many clerks read.
func suspensions(p *Params) {
	failovers(p)
	p.Leases, p.Clerks, p.Callers, p.Calls, p.Views, p.Latest, p.Ago = false, 4, 3, 30, 200, 500, 0
	p.Trouble, p.FaultEvery, p.AwayMax = 3*time.Second, 400*time.Millisecond, 1500*time.Millisecond
	p.PauseMax, p.Faults = 200*time.Millisecond, [faultCount]int{faultSuspend: 10}
}

// fullShards: shards with capacity for only a few transactions.
func fullShards(p *Params) {
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Callers, p.Calls, p.PreparedMax, p.DecisionsMax, p.InFlightMax = 3, 6, 2, 6, 1
}

// shortLogQueue: a shard whose log accepts few proposals at a time, so that it rejects commits that others have already
// read.
func shortLogQueue(p *Params) {
	failovers(p)
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Views, p.QueueMax = 3, 4, 15, 3*time.Millisecond, 100, 3
	p.Trouble, p.FaultEvery = 500*time.Millisecond, 200*time.Millisecond
}

// laggingReplicas: replicas are down until they need a checkpoint to catch up, or return with a damaged one.
func laggingReplicas(p *Params) {
	failovers(p)
	p.CheckpointEvery, p.Calls, p.PauseMax, p.Views, p.DamagedFile = 5, 20, 150*time.Millisecond, 100, 700
	p.Trouble, p.FaultEvery, p.AwayMax = 3*time.Second, 300*time.Millisecond, 800*time.Millisecond
	p.Faults = [faultCount]int{faultIsolate: 10, faultCrash: 10}
}

// inDoubt: two shards, crashing clerks, and callers that time out.
func inDoubt(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 2, 2, [4]int{1, 1, 1, 1}, true
	p.Clerks, p.Callers, p.Calls, p.Views, p.Latest, p.Outcomes, p.Inquiries = 3, 3, 15, 50, 0, 200, 100
	p.Impatient, p.Network.Tail, p.Network.TailMax = 500, 200, 60*time.Millisecond
	p.Trouble, p.FaultEvery, p.AwayMax = 1500*time.Millisecond, 50*time.Millisecond, 200*time.Millisecond
	p.Faults = [faultCount]int{faultClerkCrash: 10, faultClerkCut: 10, faultSever: 10, faultCrash: 10, faultOneWay: 10, faultFreeze: 10}
}

// chains: many callers update a few keys on several shards, so that they depend on each other, while primaries change
// and clerks crash.
func chains(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 3, 3, [4]int{1, 3, 3, 1}, true
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.ReadsMax, p.WritesMax = 3, 3, 8, 10*time.Millisecond, 3, 3
	p.Views, p.Latest, p.Outcomes, p.Inquiries, p.Scans, p.Blind, p.Impatient = 30, 20, 50, 50, 0, 100, 100
	p.Trouble, p.FaultEvery, p.AwayMax = 1500*time.Millisecond, 80*time.Millisecond, 500*time.Millisecond
	p.Faults = [faultCount]int{faultHandover: 30, faultCrash: 10, faultIsolate: 10, faultClerkCrash: 5, faultClerkCut: 5, faultSever: 10}
}

// atomicChains: like chains, with values that several undecided atomic operations produce.
func atomicChains(p *Params) {
	chains(p)
	p.Changes, p.Blind, p.Deletes, p.Delays = 900, 500, 50, Delays{Requests: 50, Max: 100 * time.Millisecond}
}

// brokenChains: like chains, but the log rejects proposals on which others already depend, and requests are delayed.
func brokenChains(p *Params) {
	chains(p)
	p.QueueMax, p.Delays = 3, Delays{Requests: 30, Answers: 30, Copies: 200, Max: 400 * time.Millisecond}
}

// manyScans: keys are inserted and deleted during many scans, and requests are delayed.
func manyScans(p *Params) {
	inDoubt(p)
	p.Objects, p.Clerks, p.Calls = 5, 2, 8
	p.Views, p.Outcomes, p.Inquiries, p.Scans, p.ReadOnly, p.Deletes, p.Blind, p.WritesMax = 400, 50, 0, 700, 200, 800, 700, 3
	p.Impatient, p.FaultEvery, p.Trouble = 50, 200*time.Millisecond, 700*time.Millisecond
}

// atomicOps: a few keys are updated constantly, mostly by blind writes and atomic operations, and expire.
func atomicOps(p *Params) {
	manyScans(p)
	p.Objects, p.Changes, p.Deletes, p.Blind, p.ReadsMax, p.WritesMax = 2, 900, 200, 600, 2, 2
	p.Views, p.Latest, p.Scans, p.Ago = 200, 200, 300, 0
}

// overflows: atomic operations overflow, and appends exceed the size limit of a value, in some orders.
func overflows(p *Params) {
	atomicOps(p)
	p.Limits, p.Blind, p.Views, p.Latest, p.Scans, p.PauseMax = 700, 900, 100, 50, 0, 5*time.Millisecond
}

// boundedAdds: most transactions add to numbers that are close to their bounds, and few read.
func boundedAdds(p *Params) {
	atomicOps(p)
	p.bounded, p.Blind, p.Views, p.Latest, p.Scans, p.PauseMax = 800, 850, 50, 50, 0, 5*time.Millisecond
}

// expiryInFailover: keys expire while the coordinator's primary changes, and all clocks are correct.
func expiryInFailover(p *Params) {
	atomicOps(p)
	p.Shards, p.Replicas, p.Steady, p.ClockOffset, p.ClockPPM = 1, [4]int{3, 1, 1, 1}, false, 0, 0
	p.Calls, p.PauseMax, p.Latest, p.Patience = 12, 300*time.Millisecond, 400, 3*time.Second
	p.Trouble, p.FaultEvery = 2*time.Second, 200*time.Millisecond
	p.Faults = [faultCount]int{faultHandover: 20, faultCrash: 10}
}

// watchedKeys: like atomicOps, with watchers, broken connections and failovers.
func watchedKeys(p *Params) {
	atomicOps(p)
	p.Watchers, p.Replicas, p.Objects, p.WritesMax, p.PageBytesMax = 2, [4]int{1, 3, 3, 3}, 4, 3, 20
	p.Clerks, p.Callers, p.PauseMax, p.Trouble, p.FaultEvery = 2, 2, 60*time.Millisecond, time.Second, 60*time.Millisecond
	p.Faults = [faultCount]int{faultClerkCrash: 10, faultClerkCut: 10, faultSever: 20, faultHandover: 30, faultIsolate: 10, faultCrash: 5}
}

// watchesInDoubt: watches start while atomic operations and writes with a TTL are undecided. Few callers read, because
// a read would have those writers terminated.
func watchesInDoubt(p *Params) {
	atomicOps(p)
	p.Watchers = 4
	p.Calls = 12
	p.PauseMax = 60 * time.Millisecond
	p.WritesMax = 3
	p.Blind = 950
	p.Views = 20
	p.Latest = 0
	p.Scans = 0
	p.Delays = Delays{Requests: 200, Max: 200 * time.Millisecond}
}

// foldedCachedReads: clerks cache their reads until the shards have folded those versions, and some writes are delayed.
func foldedCachedReads(p *Params) {
	atomicOps(p)
	p.Threshold, p.CacheBytes, p.Delays = boundAhead, 1<<10, Delays{Requests: 200, Max: time.Second}
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Trouble, p.Patience = 3, 3, 12, 2*time.Second, 12*time.Second, 4*time.Second
	p.Views, p.Latest, p.Scans, p.ReadOnly, p.Blind = 0, 0, 0, 0, 500
}

// restartsFromFiles: replicas restart from checkpoints whose base files are rewritten, and some writes are delayed.
func restartsFromFiles(p *Params) {
	foldedCachedReads(p)
	p.CheckpointEvery, p.DamagedFile, p.PauseMax, p.Calls = 5, 300, time.Second, 20
	p.Replicas, p.FaultEvery, p.AwayMax = [4]int{1, 3, 3, 3}, time.Second, 300*time.Millisecond
	p.Faults = [faultCount]int{faultCrash: 1}
}

// staleReads: the replicas of a shard serve stale reads.
func staleReads(p *Params) {
	manyScans(p)
	p.Shards, p.Replicas, p.Views, p.Ago, p.Network.Tail = 2, [4]int{1, 3, 3, 3}, 600, 900, 300
}

// recentStaleReads: stale reads of a small age make the shard advance its resolved timestamp often, while some commits
// are delayed.
func recentStaleReads(p *Params) {
	shortLogQueue(p)
	p.Objects, p.Clerks, p.QueueMax, p.PauseMax, p.Views, p.Latest, p.Ago = 5, 4, 0, 20*time.Millisecond, 150, 100, 1000
	p.Network.LatencyMin, p.Network.LatencyMax = 4*time.Millisecond, 15*time.Millisecond
	p.Delays = Delays{Requests: 300, Max: 60 * time.Millisecond}
}

// longPartitions: shards are partitioned for a long time while other shards terminate the transactions of crashed
// clerks.
func longPartitions(p *Params) {
	inDoubt(p)
	p.AwayMax, p.FaultEvery = 1200*time.Millisecond, 100*time.Millisecond
	p.Faults = [faultCount]int{faultClerkCrash: 20, faultIsolate: 20, faultOneWay: 10}
}

// brokenConnections: connections break frequently, so that requests are sent twice.
func brokenConnections(p *Params) {
	inDoubt(p)
	p.Impatient, p.Outcomes, p.FaultEvery, p.Objects = 100, 100, 15*time.Millisecond, 3
	p.Faults = [faultCount]int{faultSever: 50, faultCrash: 5, faultClerkCut: 5}
}

// tightHorizons: the threshold and the horizons follow the timestamps as closely as they can.
func tightHorizons(p *Params) {
	inDoubt(p)
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Deletes, p.Blind = 400, 300
}

// forgottenOutcomes: runs that last until the shards discard their transaction records.
func forgottenOutcomes(p *Params) {
	tightHorizons(p)
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Inquiries = 2, 3, 8, 3*time.Second, 300
	p.Trouble, p.FaultEvery, p.AwayMax = 12*time.Second, 400*time.Millisecond, 8*time.Second
	p.Faults = [faultCount]int{faultClerkCrash: 10, faultIsolate: 20, faultOneWay: 10, faultClerkCut: 10}
}

// lateRequests: requests are reordered, and arrive again after the log has decided them.
func lateRequests(p *Params) {
	inDoubt(p)
	p.Delays, p.Future = Delays{Requests: 50, Answers: 50, Copies: 300, Max: time.Second}, 200
}

// longOutages: shards and clerks are partitioned until the records that they ask for have been discarded, and callers
// wait that long.
func longOutages(p *Params) {
	forgottenOutcomes(p)
	p.Patience, p.Impatient = 25*time.Second, 100
	p.Trouble, p.FaultEvery, p.AwayMax = 25*time.Second, 1500*time.Millisecond, 16*time.Second
	p.Delays = Delays{Requests: 200, Answers: 50, Max: 2 * time.Second}
}

// deletesInDoubt: like longOutages, with many deletes while writers are in doubt.
func deletesInDoubt(p *Params) {
	longOutages(p)
	p.Shards, p.Objects, p.Clerks, p.Callers, p.Calls, p.PauseMax = 2, 2, 3, 4, 12, 1500*time.Millisecond
	p.Delays, p.Views, p.Inquiries, p.WritesMax, p.Blind, p.Deletes = Delays{}, 50, 0, 3, 700, 900
	p.Faults = [faultCount]int{faultIsolate: 20, faultOneWay: 10, faultClerkCrash: 20, faultClerkCut: 5}
}

// longSnapshots: snapshots are held for seconds before they are read.
func longSnapshots(p *Params) {
	deletesInDoubt(p)
	p.Views, p.Pondering = 300, 8*time.Second
}

// silentClerks: clerks are partitioned for seconds between two attempts of a transaction, while others look up its
// outcome.
func silentClerks(p *Params) {
	tightHorizons(p)
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Views, p.Outcomes, p.Inquiries = 6, 2, 12, time.Second, 0, 0, 500
	p.Patience, p.Impatient = 25*time.Second, 0
	p.Trouble, p.FaultEvery, p.AwayMax = 25*time.Second, 300*time.Millisecond, 5*time.Second
	p.Faults = [faultCount]int{faultClerkCut: 10}
	p.Delays = Delays{Requests: 200, Max: 2 * time.Second}
}

// The profiles with raw clients.

// rawClients: raw clients and clerks update the same few keys, with few faults.
func rawClients(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 2, 4, [4]int{1, 1, 1, 1}, true
	p.Clerks, p.Callers, p.Calls, p.PauseMax = 1, 3, 12, 30*time.Millisecond
	p.Views, p.Latest, p.Deletes, p.Blind = 100, 0, 200, 200
	p.Threshold, p.Versions, p.Records = 0, 0, 0
	p.ReadsMax, p.WritesMax, p.Patience, p.Impatient = 3, 2, 3*time.Second, 0
	p.Trouble, p.FaultEvery, p.AwayMax = time.Second, 200*time.Millisecond, 100*time.Millisecond
	p.Faults = [faultCount]int{faultSever: 10, faultClerkCrash: 10, faultHandover: 10}
	p.Others = Others{Clients: 2, Cached: 300, CacheAge: time.Second, LatestAt: 300, Hasty: 200, Peeks: 200}
}

// rawCache: raw clients cache their reads, with the log position of each read.
func rawCache(p *Params) {
	rawClients(p)
	p.Others = Others{Clients: 2, Cached: 800, CacheAge: time.Second}
}

// rawLatestPosition: like rawCache, but the reads claim the shard's latest known log position.
func rawLatestPosition(p *Params) {
	rawCache(p)
	p.Others.LatestAt = 1000
}

// rawForeignPosition: the reads claim another shard and its log position.
func rawForeignPosition(p *Params) {
	rawCache(p)
	p.Others.ForeignAt = 500
}

// rawEarlyTimestamp: raw clients fetch the timestamp before they read.
func rawEarlyTimestamp(p *Params) {
	rawClients(p)
	p.Others = Others{Clients: 2, Hasty: 1000}
}

// rawOwnSnapshot: raw clients read a snapshot at the timestamp of their own transaction.
func rawOwnSnapshot(p *Params) {
	rawClients(p)
	p.Others = Others{Clients: 2, Peeks: 1000}
}

// rawSharedTimestamp: raw clients use one timestamp for two transactions. There is one shard, because only a shard that
// both use can reject the second.
func rawSharedTimestamp(p *Params) {
	rawClients(p)
	p.Shards, p.Others = 1, Others{Clients: 2, Pairs: 500}
}

// rawSlowCommit: raw clients wait between the timestamp and the commit until the threshold, or even the horizon, has
// passed.
func rawSlowCommit(p *Params) {
	rawClients(p)
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Callers, p.Calls, p.PauseMax, p.Views, p.ReadsMax = 4, 8, 2*time.Second, 0, 1
	p.WritesMax, p.Deletes, p.Blind, p.Trouble = 3, 900, 800, 15*time.Second
	p.Others = Others{Clients: 2, Slow: 700, SlowMax: 5 * time.Second}
}

// rawOldReads: raw clients use reads from seconds ago, of keys that have since been deleted and garbage-collected.
func rawOldReads(p *Params) {
	rawSlowCommit(p)
	p.Blind, p.Others = 100, Others{Clients: 2, Cached: 900, CacheAge: 10 * time.Second}
}

// rawRetries: raw clients resend a request after a timeout, and some requests are delayed.
func rawRetries(p *Params) {
	rawClients(p)
	p.Objects, p.Calls, p.Others = 2, 20, Others{Clients: 2, Copies: 3}
	p.Trouble, p.FaultEvery, p.AwayMax = 5*time.Second, 100*time.Millisecond, 1500*time.Millisecond
	p.Faults = [faultCount]int{faultIsolate: 5, faultOneWay: 10, faultSever: 20, faultClerkCut: 20}
	p.Delays = Delays{Requests: 500, Max: 2 * time.Second}
}

// rawWrongShard: raw clients write to a shard that does not own the key.
func rawWrongShard(p *Params) {
	rawClients(p)
	p.Others = Others{Clients: 2, Misled: 300}
}

// rawShardAssigned: like rawRetries, with shard-assigned timestamps.
func rawShardAssigned(p *Params) {
	rawRetries(p)
	p.Shards, p.Objects, p.Blind, p.ReadsMax, p.WritesMax = 1, 2, 800, 1, 1
	p.Others = Others{Clients: 2, Copies: 3, Undated: 1000}
}

// rawOverdue: like rawShardAssigned, but some requests arrive after the shard has discarded its records of other
// transactions.
func rawOverdue(p *Params) {
	rawShardAssigned(p)
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Callers, p.Calls, p.PauseMax, p.Views, p.Others.Copies = 3, 12, 2*time.Second, 0, 1
	p.Patience, p.Trouble, p.FaultEvery, p.AwayMax = 8*time.Second, 25*time.Second, 300*time.Millisecond, 3*time.Second
	p.Faults = [faultCount]int{faultClerkCut: 20, faultSever: 20}
	p.Delays = Delays{Requests: 300, Max: 15 * time.Second}
}
