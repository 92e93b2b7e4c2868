package cluster

import (
	"time"

	"github.com/viewline/viewline/sim/virtual"
	"github.com/viewline/viewline/txn/history"
)

// rare are mixtures that take turns in one of 64 seeds. A short run has the first ones, with events that others lack.
func rare() []func(*Params) {
	return []func(*Params){
		crowded, held, watches, merged, full, misled, late, ancient, folded, silent, horizons, copies, twice, caches, careless, foreign, hasty, peeks, pairs, slow, aged,
	}
}

// Drawn draws the parameters of a seed: mostly those of Ordinary, sometimes with one of the mixtures below.
func Drawn(seed uint64) Params {
	p := Ordinary(seed)
	if r := virtual.NewRandom(seed, 105); r.Below(3) == 0 {
		p.CacheBytes = r.Between(200, 1500) // an object takes about 200
	}
	p.Within = virtual.NewRandom(seed, 106).Below(2) * 400
	p.PeriodicMarks = virtual.NewRandom(seed, 107).Below(2) == 0
	switch seed % 64 {
	case 3:
		primaries(&p)
	case 7:
		doubt(&p)
	case 11:
		away(&p)
	case 13:
		old(&p)
	case 23:
		behind(&p)
	case 27:
		others(&p)
	case 29:
		scans(&p)
	case 30:
		changes(&p)
	case 31:
		mixtures := rare()
		mixtures[seed/64%uint64(len(mixtures))](&p)
	case 33:
		limits(&p)
	case 35:
		expiry(&p)
	}
	return p
}

// The mixtures. Each keeps what Ordinary draws, but for what its rules need more often.

// primaries: one shard, whose primary changes again and again, and many snapshots of few objects.
func primaries(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 1, 2, [4]int{1, 3, 3, 3}, true
	p.Clerks, p.Callers, p.Calls, p.PauseMax = 3, 3, 15, 30*time.Millisecond
	p.Views, p.Latest, p.Outcomes, p.Deletes, p.Blind = 400, 100, 0, 0, 500
	p.Trouble, p.FaultEvery, p.AwayMax = 1500*time.Millisecond, 60*time.Millisecond, 500*time.Millisecond
	p.Faults = [faultCount]int{faultIsolate: 10, faultOneWay: 10, faultFreeze: 10, faultHandover: 30}
}

// full: shards with room for few transactions.
func full(p *Params) {
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Callers, p.Calls, p.PreparedMax, p.DecisionsMax, p.InFlightMax = 3, 6, 2, 6, 1
}

// crowded: a shard whose log takes few operations at a time, and refuses commits that others have read.
func crowded(p *Params) {
	primaries(p)
	p.Format, p.Upgrade, p.QueueMax = history.FormatNewest, 0, 3
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Views = 3, 4, 15, 3*time.Millisecond, 100
	p.Trouble, p.FaultEvery = 500*time.Millisecond, 200*time.Millisecond
}

// behind: replicas are away until the others have only a checkpoint of what they lack.
func behind(p *Params) {
	primaries(p)
	p.CheckpointEvery, p.Calls, p.PauseMax, p.Views = 5, 20, 20*time.Millisecond, 100
	p.FaultEvery, p.AwayMax = 200*time.Millisecond, 1500*time.Millisecond
	p.Faults = [faultCount]int{faultIsolate: 10, faultCrash: 10}
}

// doubt: two shards, clerks that die and callers that give up.
func doubt(p *Params) {
	p.Shards, p.Objects, p.Replicas, p.Steady = 2, 2, [4]int{1, 1, 1, 1}, true
	p.Clerks, p.Callers, p.Calls, p.Views, p.Latest, p.Outcomes, p.Inquiries = 3, 3, 15, 50, 0, 200, 100
	p.Impatient, p.Network.Tail, p.Network.TailMax = 500, 200, 60*time.Millisecond
	p.Trouble, p.FaultEvery, p.AwayMax = 1500*time.Millisecond, 50*time.Millisecond, 200*time.Millisecond
	p.Faults = [faultCount]int{faultClerkDies: 10, faultClerkCut: 10, faultSever: 10, faultCrash: 10, faultOneWay: 10, faultFreeze: 10}
}

// scans: objects come and go during many scans, while requests arrive late.
func scans(p *Params) {
	doubt(p)
	p.Format, p.Upgrade, p.Objects, p.Clerks, p.Calls = history.FormatNewest, 0, 5, 2, 8
	p.Views, p.Outcomes, p.Inquiries, p.Scans, p.ReadOnly, p.Deletes, p.Blind, p.WritesMax = 400, 50, 0, 700, 200, 800, 700, 3
	p.Impatient, p.FaultEvery, p.Trouble = 50, 200*time.Millisecond, 700*time.Millisecond
}

// changes: few objects are changed all the time, mostly without being read, and expire.
func changes(p *Params) {
	scans(p)
	p.Objects, p.Changes, p.Deletes, p.Blind, p.ReadsMax, p.WritesMax = 2, 900, 200, 600, 2, 2
	p.Views, p.Latest, p.Scans, p.Ago = 200, 200, 300, 0
}

// limits: atomic operations overflow, and appends exceed the size of a value, in some orders.
func limits(p *Params) {
	changes(p)
	p.Limits, p.Blind, p.Views, p.Latest, p.Scans, p.PauseMax = 700, 900, 100, 50, 0, 5*time.Millisecond
}

// expiry: keys expire while the coordinator's primary changes, and all clocks are correct.
func expiry(p *Params) {
	changes(p)
	p.Shards, p.Replicas, p.Steady, p.ClockOffset, p.ClockPPM = 1, [4]int{3, 1, 1, 1}, false, 0, 0
	p.Calls, p.PauseMax, p.Latest, p.Patience = 12, 300*time.Millisecond, 400, 3*time.Second
	p.Trouble, p.FaultEvery = 2*time.Second, 200*time.Millisecond
	p.Faults = [faultCount]int{faultHandover: 20, faultCrash: 10}
}

// watches: as changes, while others watch, and connections and primaries change.
func watches(p *Params) {
	changes(p)
	p.Watchers, p.Replicas, p.Objects, p.WritesMax, p.PageBytesMax = 2, [4]int{1, 3, 3, 3}, 4, 3, 20
	p.Clerks, p.Callers, p.PauseMax, p.Trouble, p.FaultEvery = 2, 2, 60*time.Millisecond, time.Second, 60*time.Millisecond
	p.Faults = [faultCount]int{faultClerkDies: 10, faultClerkCut: 10, faultSever: 20, faultHandover: 30, faultIsolate: 10, faultCrash: 5}
}

// merged: clerks keep what they have read until the shards have merged its versions, while some writes come late.
func merged(p *Params) {
	changes(p)
	p.Threshold, p.CacheBytes, p.Delays = boundAhead, 1<<10, Delays{Requests: 200, Max: time.Second}
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Trouble, p.Patience = 3, 3, 12, 2*time.Second, 12*time.Second, 4*time.Second
	p.Views, p.Latest, p.Scans, p.ReadOnly, p.Blind = 0, 0, 0, 0, 500
}

// ago: the replicas of one shard answer reads as of a while ago.
func ago(p *Params) {
	scans(p)
	p.Shards, p.Replicas, p.Views, p.Ago, p.Network.Tail = 2, [4]int{1, 3, 3, 3}, 600, 900, 300
}

// marks: the replicas of one shard answer reads as of a short while ago, so that the shard often closes the time up to then, while some
// commits arrive late.
func marks(p *Params) {
	crowded(p)
	p.Objects, p.Clerks, p.QueueMax, p.PauseMax, p.Views, p.Latest, p.Ago = 5, 4, 0, 20*time.Millisecond, 150, 100, 1000
	p.Network.LatencyMin, p.Network.LatencyMax = 4*time.Millisecond, 15*time.Millisecond
	p.Delays = Delays{Requests: 300, Max: 60 * time.Millisecond}
}

// away: shards are cut off for long, while others finish the transactions of clerks that died.
func away(p *Params) {
	doubt(p)
	p.AwayMax, p.FaultEvery = 1200*time.Millisecond, 100*time.Millisecond
	p.Faults = [faultCount]int{faultClerkDies: 20, faultIsolate: 20, faultOneWay: 10}
}

// copies: connections break again and again, so that requests are sent twice.
func copies(p *Params) {
	doubt(p)
	p.Impatient, p.Outcomes, p.FaultEvery, p.Objects = 100, 100, 15*time.Millisecond, 3
	p.Faults = [faultCount]int{faultSever: 50, faultCrash: 5, faultClerkCut: 5}
}

// horizons: threshold and horizons follow the timestamps as closely as they can.
func horizons(p *Params) {
	doubt(p)
	p.Threshold = boundAhead
	p.Versions, p.Records = p.Threshold, p.Threshold
	p.Deletes, p.Blind = 400, 300
}

// old: seeds that last until shards forget what they have decided.
func old(p *Params) {
	horizons(p)
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Inquiries = 2, 3, 8, 3*time.Second, 300
	p.Trouble, p.FaultEvery, p.AwayMax = 12*time.Second, 400*time.Millisecond, 8*time.Second
	p.Faults = [faultCount]int{faultClerkDies: 10, faultIsolate: 20, faultOneWay: 10, faultClerkCut: 10}
}

// late: requests overtake each other, and arrive again when the log has decided about them.
func late(p *Params) {
	doubt(p)
	p.Delays, p.Future = Delays{Requests: 50, Answers: 50, Copies: 300, Max: time.Second}, 200
}

// ancient: shards and clerks are cut off until others have forgotten what they ask about, and callers wait that long.
func ancient(p *Params) {
	old(p)
	p.Patience, p.Impatient = 25*time.Second, 100
	p.Trouble, p.FaultEvery, p.AwayMax = 25*time.Second, 1500*time.Millisecond, 16*time.Second
	p.Delays = Delays{Requests: 200, Answers: 50, Max: 2 * time.Second}
}

// folded: the same, and much is deleted while writers are in doubt.
func folded(p *Params) {
	ancient(p)
	p.Shards, p.Objects, p.Clerks, p.Callers, p.Calls, p.PauseMax = 2, 2, 3, 4, 12, 1500*time.Millisecond
	p.Delays, p.Views, p.Inquiries, p.WritesMax, p.Blind, p.Deletes = Delays{}, 50, 0, 3, 700, 900
	p.Faults = [faultCount]int{faultIsolate: 20, faultOneWay: 10, faultClerkDies: 20, faultClerkCut: 5}
}

// held: snapshots are held for seconds before they are read.
func held(p *Params) {
	folded(p)
	p.Views, p.Pondering = 300, 8*time.Second
}

// silent: clerks are cut off for seconds between two attempts of a transaction, while others ask for its outcome.
func silent(p *Params) {
	horizons(p)
	p.Clerks, p.Callers, p.Calls, p.PauseMax, p.Views, p.Outcomes, p.Inquiries = 6, 2, 12, time.Second, 0, 0, 500
	p.Patience, p.Impatient = 25*time.Second, 0
	p.Trouble, p.FaultEvery, p.AwayMax = 25*time.Second, 300*time.Millisecond, 5*time.Second
	p.Faults = [faultCount]int{faultClerkCut: 10}
	p.Delays = Delays{Requests: 200, Max: 2 * time.Second}
}
