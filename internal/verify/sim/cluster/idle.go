package cluster

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/check"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A primary omits an idle write from its log: a Delete of an absent key, or a SetIfAbsent on a present one. The checker
// finds such writes by comparing the logs with the requests, and checks each as a read of its key.

// requestedWrites has the writes that the shards have received, by attempt and key. The attempts have no timestamps,
// because a shard may assign them.
type requestedWrites map[txn.Attempt][]txn.WriteEntry

// observe implements rpc.Options.RequestObserver.
func (r requestedWrites) observe(request *pb.Request) func(*pb.Response, time.Duration) {
	message := wire.TransactionOf(request)
	if message == nil {
		return nil
	}
	t, err := wire.ParseTransaction(message)
	if err != nil { // the shard refuses it too
		return nil
	}
	id := txn.Attempt{ID: t.ID, Number: t.Number}
	for _, write := range t.Writes {
		if !slices.ContainsFunc(r[id], func(known txn.WriteEntry) bool { return known.OID == write.OID }) {
			r[id] = append(r[id], write)
		}
	}
	return nil
}

func (r requestedWrites) of(a txn.Attempt) []txn.WriteEntry {
	return r[txn.Attempt{ID: a.ID, Number: a.Number}]
}

// hasLogged reports whether a log has the attempt's write of a key.
func (a *attempt) hasLogged(oid string) bool {
	return slices.ContainsFunc(a.writes, func(w check.Write) bool { return w.OID == oid })
}

// idleReads returns what a committed attempt must have found at the keys whose writes no log has.
func (chk *checker) idleReads(a *attempt) (reads []check.Read) {
	for _, write := range chk.cluster.requested.of(a.Attempt) {
		switch {
		case a.hasLogged(write.OID):
		case write.Kind == txn.Delete, write.Kind == txn.SetIfAbsent:
			reads = append(reads, check.Read{OID: write.OID, Present: write.Kind == txn.SetIfAbsent, AnyVersion: true})
		default:
			chk.cluster.problem("%v is committed without its write of %s", a, write.OID)
		}
	}
	return reads
}
