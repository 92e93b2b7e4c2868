package control

import (
	"slices"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Offer is a snapshot that a shard has read at the turn of a read. It is requested only if one shard has all keys of
// the read and of Compared, and that shard may decline. A nil Offer requests nothing.
type Offer struct {
	// Compared are the keys that the run has read before.
	Compared []string

	// At is 0 unless the shard has made the offer. It was issued after the read was sent.
	At     txn.Timestamp
	Reads  map[string]workset.Read
	Prints []uint64 // of Compared

	keys int // of the read
}

// IsMade reports whether the last read has returned a snapshot.
func (o *Offer) IsMade() bool { return o != nil && o.At != 0 }

// expect is called at the start of a read. It reports whether one shard has all keys, and so can make the offer.
func (o *Offer) expect(oids []string, l *link.Link) bool {
	if o == nil {
		return false
	}
	*o = Offer{Compared: o.Compared, keys: len(oids)}
	return len(l.ShardsOf(o.Compared, l.ShardsOf(oids, make([]txn.ShardID, 0, 4)))) == 1
}

// ask adds to a request of the read, and drops the offer of an earlier one.
func (o *Offer) ask(request *pb.ReadRequest, part *link.Part, l *link.Link) {
	if o == nil {
		return
	}
	o.At = 0
	current := l.Router.Map()
	isElsewhere := func(oid string) bool { return current.Locate(oid) != part.Shard }
	if len(part.OIDs) == o.keys && !slices.ContainsFunc(o.Compared, isElsewhere) {
		request.Snapshot = true
		request.Compared = wire.OIDs(o.Compared)
	}
}

// accept keeps the snapshot of a response, if it has a complete one.
func (o *Offer) accept(part *link.Part) {
	response := part.Response.GetRead()
	if o == nil || response.GetSnapshot() == 0 {
		return
	}
	if len(response.GetValues()) != len(part.OIDs) || len(response.GetCompared()) != len(o.Compared) {
		return
	}
	o.At = txn.Timestamp(response.GetSnapshot())
	o.Reads = make(map[string]workset.Read, len(part.OIDs))
	for i, value := range response.GetValues() {
		read := workset.ReadOf(part.OIDs[i], part.Shard, value, 0)
		read.InSnapshot = true
		o.Reads[part.OIDs[i]] = read
	}
	o.Prints = make([]uint64, len(o.Compared))
	for i, value := range response.GetCompared() {
		o.Prints[i] = value.GetPrint()
	}
}
