package cluster

import "time"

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
