package clerk

import (
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// store is a fake shard that applies each transaction immediately.
type store struct {
	*fake
	objects map[string]stored
	// commits are the transactions received. refuse holds the reasons with which the next ones are rejected
	// unconditionally.
	commits []*pb.Transaction
	refuse  []pb.Reason
	// newest makes a rejection carry the current values, as on a real shard.
	newest bool
	// before is called when a transaction has arrived.
	before func(*pb.Transaction)
}

type stored struct {
	value   []byte
	version uint64
	expires uint64 // in milliseconds
}

func startStore(t *testing.T) (*store, *Clerk) { return startStoreWith(t, Options{}) }

func startStoreWith(t *testing.T, options Options) (*store, *Clerk) {
	s := &store{fake: &fake{}, objects: map[string]stored{}}
	s.shard, s.last = s.serve, uint64(txn.TimestampAt(1000))
	return s, dialFakeWith(t, s.fake, options)
}

func (s stored) fingerprint() uint64 {
	if s.version == 0 {
		return 0
	}
	return txn.WriteFingerprint(txn.Timestamp(s.version))
}

func (s *store) put(oid, value string) {
	s.last++
	s.objects[oid] = stored{value: []byte(value), version: s.last}
}

// serve is called with the fake's lock held.
func (s *store) serve(request *pb.Request) *pb.Response {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: s.values(body.Read.GetOids())}}}
	case *pb.Request_Snapshot:
		return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: s.values(body.Snapshot.GetOids())}}}
	case *pb.Request_Scan:
		return &pb.Response{Body: &pb.Response_Scan{Scan: s.scan(body.Scan)}}
	case *pb.Request_CommitOnePhase:
		part := body.CommitOnePhase.GetTransaction()
		s.commits = append(s.commits, part)
		if s.before != nil {
			s.before(part)
		}
		reason, oids := s.commit(part)
		if reason == 0 {
			return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, part.GetAttempt())
		}
		answer := verdictOn(request, pb.Status_STATUS_REFUSED, reason, part.GetAttempt())
		answer.GetVerdict().Oids = oids
		if s.newest {
			var reads [][]byte
			for _, read := range part.GetReads() {
				reads = append(reads, read.GetOid())
			}
			answer.Newest = &pb.ReadResponse{Values: s.values(reads)}
		}
		return answer
	default:
		return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
	}
}

func isBounded(write *pb.WriteEntry) bool {
	return write.GetKind() == pb.WriteKind_WRITE_KIND_ADD_BOUNDED
}

func (s *store) values(oids [][]byte) (values []*pb.Value) {
	for _, oid := range oids {
		value := &pb.Value{Print: new(uint64)}
		if object, present := s.objects[string(oid)]; present {
			value = &pb.Value{Present: true, Value: object.value, Version: object.version, Print: proto.Uint64(object.fingerprint())}
			value.Expires = uint64(txn.TimestampAt(object.expires))
		}
		values = append(values, value)
	}
	return values
}

func (s *store) scan(request *pb.ScanRequest) *pb.ScanResponse {
	page, within := &pb.ScanResponse{}, Range{From: string(request.GetFrom()), To: string(request.GetTo())}
	var entries []wire.PageEntry
	for _, oid := range slices.Sorted(maps.Keys(s.objects)) {
		if object := s.objects[oid]; within.Contains(oid) {
			entries = append(entries, wire.PageEntry{
				OID: oid, Value: object.value, Version: txn.Timestamp(object.version),
				Expires: txn.TimestampAt(object.expires), Fingerprint: object.fingerprint(),
			})
		}
	}
	if limit := int(request.GetLimit()); limit > 0 && len(entries) > limit {
		page.More, page.Next, entries = true, []byte(entries[limit].OID), entries[:limit]
	}
	page.Packed = pack(entries, request.GetNamesOnly())
	return page
}

// commit applies a transaction's writes, or returns the reason for rejecting it and the keys involved.
func (s *store) commit(part *pb.Transaction) (reason pb.Reason, oids [][]byte) {
	if len(s.refuse) > 0 {
		reason, s.refuse = s.refuse[0], s.refuse[1:]
		for _, condition := range part.GetConditions() {
			oids = append(oids, condition.GetOid())
		}
		for _, write := range part.GetWrites() {
			oids = append(oids, write.GetOid())
		}
		return reason, oids
	}
	for _, condition := range part.GetConditions() {
		object, present := s.objects[string(condition.GetOid())]
		if present != condition.GetPresent() || string(object.value) != string(condition.GetValue()) {
			return pb.Reason_REASON_CONDITION, [][]byte{condition.GetOid()}
		}
	}
	for _, read := range part.GetReads() {
		if read.Print == nil || s.objects[string(read.GetOid())].fingerprint() != read.GetPrint() {
			return pb.Reason_REASON_STALE_READ, [][]byte{read.GetOid()}
		}
	}
	now, objects := txn.Timestamp(part.GetAttempt().GetTimestamp()), maps.Clone(s.objects)
	for i, write := range part.GetWrites() {
		oid := string(write.GetOid())
		object, present := objects[oid]
		entry := txn.WriteEntry{Kind: txn.WriteKind(write.GetKind()), Value: write.GetValue()}
		ttl := write.GetLastsMillis()
		if write.GetKind() == pb.WriteKind_WRITE_KIND_PUT_UNTIL {
			entry.Kind, ttl = txn.Put, txn.Timestamp(write.GetUntil()).Millis()-now.Millis()
		}
		if isBounded(write) {
			parsed, err := wire.ParseTransaction(part)
			if err != nil {
				return pb.Reason_REASON_INVARIANT, nil
			}
			entry = parsed.Writes[i]
		}
		value, exists, fits := entry.Apply(object.value, present)
		if !fits {
			return pb.Reason_REASON_UNFIT, [][]byte{write.GetOid()}
		}
		if entry.Kind <= txn.Delete || !present {
			object.expires = 0
			if ttl > 0 {
				object.expires = now.Millis() + ttl
			}
		}
		object.value, object.version = value, uint64(now)
		if objects[oid] = object; !exists {
			delete(objects, oid)
		}
	}
	s.objects = objects
	return 0, nil
}

// expiresAfter returns a key's expiry, relative to the start of the fake's clock.
func (s *store) expiresAfter(oid string) time.Duration {
	return time.Duration(s.objects[oid].expires) * time.Millisecond
}
