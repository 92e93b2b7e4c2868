package clerk

import (
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A shard that rejects a transaction for a conflict returns the current values of the keys it read, and reserves those
// keys for the duration of a run. Most transactions therefore run at most twice.

// begin starts one run of Update, with the values that it need not read again.
func (c *Clerk) begin(claim uint64, known map[string]readValue, course *updateTrace) *Txn {
	t := c.Begin()
	t.claim, t.known, t.trace = claim, known, course
	return t
}

// staleWaitDivisor decides when a value is probably stale: when the transaction has since waited for more than
// 1/staleWaitDivisor of the value's age. Reading it again costs a round trip, but a conflict costs a commit that others
// wait for.
const staleWaitDivisor = 8

// outdated returns the keys that have probably been overwritten while the transaction was queued at another shard.
func (t *Txn) outdated(parts []*readPart) (oids []string) {
	if len(parts) < 2 || t.piggybacked == 0 { // the transaction was not queued
		return nil
	}
	last := slices.MaxFunc(parts, func(a, b *readPart) int { return a.received.Compare(b.received) }).received
	for _, p := range parts {
		waited := uint64(last.Sub(p.received).Milliseconds())
		since := t.piggybacked.Before((staleWaitDivisor + 1) * waited) // the piggybacked timestamp was just issued
		if waited > 0 && slices.ContainsFunc(p.oids, func(oid string) bool { return t.reads[oid].entry.Version > since }) {
			oids = append(oids, p.oids...)
		}
	}
	return oids
}

// readLocally adds the known and cached values to the reads, and returns the remaining keys.
func (t *Txn) readLocally(oids []string) (others []string) {
	if len(t.known) == 0 && t.cache == nil {
		return oids
	}
	for _, oid := range oids {
		if _, twice := t.reads[oid]; twice {
			continue
		}
		read, known := t.known[oid]
		if !known {
			if read, known = t.cache.get(oid, t.clerk.env); known {
				t.ask(oids)
			}
		}
		if !known || t.checkLimits(t.newKeys(oid), len(oid)) != nil { // the remote read reports the limit
			others = append(others, oid)
			continue
		}
		t.keys += t.newKeys(oid)
		t.bytes += len(oid)
		t.reads[oid] = read
	}
	return others
}

// recordNewest keeps the current values that a shard returns when it rejects its part of the transaction.
func (d *commitCall) recordNewest(send commit.Send, verdict txn.Verdict, newest *pb.ReadResponse) {
	if send.Txn == nil || verdict.Status != txn.StatusRefused && verdict.Status != txn.StatusAborted || verdict.Reason.Retimeable() {
		return
	}
	if d.newest == nil {
		d.newest = map[string]*readValue{}
	}
	for i, read := range send.Txn.Reads {
		d.newest[read.OID] = nil // must be read again
		if len(newest.GetValues()) == len(send.Txn.Reads) {
			value := readOf(read.OID, send.Shard, newest.GetValues()[i], newest.GetAt())
			d.newest[read.OID] = &value
			d.clerk.cache.addRead(value)
		} else {
			d.clerk.cache.drop(read.OID)
		}
	}
}

func readOf(oid string, shard txn.ShardID, value *pb.Value, at uint64) readValue {
	return readValue{
		entry: txn.ReadEntry{
			OID: oid, Version: txn.Timestamp(value.GetVersion()), At: txn.OpNumber(at), Shard: shard, Print: value.GetPrint(), Printed: value.Print != nil,
		},
		present: value.GetPresent(), value: value.GetValue(), expires: txn.Timestamp(value.GetExpires()),
	}
}

// knownForRetry returns the values that the retry need not read again, or nil if the shard sent no newer ones. A
// multi-shard transaction backs off and reads everything again: the shards' wait queues are independent, so immediate
// retries would conflict again.
func (t *Txn) knownForRetry(d *commitCall) map[string]readValue {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.parts) > 1 {
		return nil
	}
	known, news := map[string]readValue{}, false
	for oid, read := range t.reads {
		newer, refused := d.newest[oid]
		if newer != nil {
			read, news = *newer, true
		}
		if newer != nil || !refused {
			known[oid] = read
		}
	}
	if !news {
		return nil
	}
	return known
}
