package link

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// RefuseOldShards returns the dial option with which one clerk refuses the shards below wire.FormatServed. They would
// silently ignore parts of its requests.
//
// A node whose greeting has no format may serve any. Until a shard's format is known, each read or commit for such a
// node is replaced with a probe under the same id. The response becomes an error that means "no effect": a final one
// for an old shard, and otherwise one after which the router sends the request again.
//
// Such a node also would not check a prefetched timestamp against the keys of conditions. It gets a probe instead of a
// commit with both, and the response becomes a rejection that asks for a newer timestamp.
//
// For 1.4.0: its nodes report a format only in the response to a scan. Afterwards, the greeting suffices.
func RefuseOldShards() grpc.DialOption {
	known := &shardFormats{}
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, connection, method, options...)
		if err != nil || method != pb.SessionService_Session_FullMethodName {
			return stream, err
		}
		return &probingStream{ClientStream: stream, known: known}, nil
	})
}

// shardFormats has the results of a clerk's probes, as sets of shards. A format never decreases.
type shardFormats struct {
	current sync.Map
	// unreadable has the shards that have denied the probe for a commit. A user who may only write cannot learn the
	// format, so the shard judges the commits itself.
	unreadable sync.Map
}

// probingStream is a session. Nothing is sent between the first frame and the greeting, so isOld needs no lock.
type probingStream struct {
	grpc.ClientStream
	known          *shardFormats
	greeted, isOld bool
	probes         sync.Map // probe by request id
	rejections     sync.Map // *pb.Verdict by request id
}

// probe describes the request that a probe has replaced.
type probe struct {
	shard    uint32
	isCommit bool
}

func (s *probingStream) SendMsg(message any) error {
	if s.isOld {
		requests := message.(*pb.SessionRequest).GetRequests()
		for i := range requests {
			requests[i] = s.replace(requests[i])
		}
	}
	return s.ClientStream.SendMsg(message)
}

// replace returns the request, or the probe that must precede it.
func (s *probingStream) replace(request *pb.Request) *pb.Request {
	if t := prefetchedPart(request); t != nil && len(t.Conditions) > 0 {
		s.rejections.Store(request.GetId(), wire.Verdict(txn.Verdict{
			Status: txn.StatusRefused, Reason: txn.NeedsNewerTimestamp,
			Attempt: t.Attempt, Shard: txn.ShardID(request.GetGroup()),
		}))
		return probeFor(request, t.Conditions[0].OID)
	}
	p := probe{shard: request.GetGroup(), isCommit: wire.TransactionOf(request) != nil}
	if _, isCurrent := s.known.current.Load(p.shard); isCurrent {
		return request
	}
	_, isUnreadable := s.known.unreadable.Load(p.shard)
	key, hasKey := firstKey(request)
	if !hasKey || p.isCommit && isUnreadable {
		return request
	}
	s.probes.Store(request.GetId(), p)
	return probeFor(request, key)
}

// prefetchedPart returns the transaction of a commit with a prefetched timestamp, and otherwise nil.
func prefetchedPart(request *pb.Request) *txn.Transaction {
	if !request.GetPrepareTxn().GetPrefetched() && !request.GetCommitOnePhase().GetPrefetched() {
		return nil
	}
	t, err := wire.ParseTransaction(wire.TransactionOf(request))
	if err != nil { // the shard refuses it too
		return nil
	}
	return t
}

// probeFor returns a scan of one key, with the id of a request.
func probeFor(request *pb.Request, key string) *pb.Request {
	key = max(key[:min(len(key), txn.OIDBytesMax)], "\x00") // the start of a range need not be a valid key
	scan := &pb.ScanRequest{From: []byte(key), To: []byte(txn.Successor(key)), NamesOnly: true, Limit: 1, Packed: true}
	return &pb.Request{
		Id: request.GetId(), Group: request.GetGroup(), RemainingMillis: request.GetRemainingMillis(),
		Body: &pb.Request_Scan{Scan: scan},
	}
}

// firstKey returns the key of a read or commit that the user is most likely permitted to scan. Other requests have none.
func firstKey(request *pb.Request) (key string, found bool) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		return string(body.Read.GetOids()[0]), true
	case *pb.Request_Snapshot:
		return string(body.Snapshot.GetOids()[0]), true
	case *pb.Request_Scan:
		return string(body.Scan.GetFrom()), true
	case *pb.Request_Watch:
		return string(body.Watch.GetRanges()[0].GetFrom()), true
	}
	message := wire.TransactionOf(request)
	if message == nil {
		return "", false
	}
	switch t, err := wire.ParseTransaction(message); {
	case err != nil: // the shard refuses it too
		return "", false
	case len(t.Reads) > 0:
		return t.Reads[0].OID, true
	case len(t.Conditions) > 0:
		return t.Conditions[0].OID, true
	case len(t.Ranges) > 0:
		return t.Ranges[0].From, true
	case len(t.Writes) > 0:
		return t.Writes[0].OID, true
	}
	return "", false
}

func (s *probingStream) RecvMsg(message any) error {
	if err := s.ClientStream.RecvMsg(message); err != nil {
		return err
	}
	frame := message.(*pb.SessionResponse)
	if !s.greeted {
		s.greeted = true
		s.isOld = frame.GetShardFormat() < wire.FormatServed
	}
	if !s.isOld {
		return nil
	}
	for _, response := range frame.GetResponses() {
		if rejection, found := s.rejections.LoadAndDelete(response.GetId()); found {
			response.Body = &pb.Response_Verdict{Verdict: rejection.(*pb.Verdict)}
		} else if refusal := s.judge(response); refusal != nil {
			response.Body = &pb.Response_Error{Error: refusal}
		}
	}
	return nil
}

// judge returns the error that replaces a response, or nil.
func (s *probingStream) judge(response *pb.Response) *pb.Error {
	page, code := response.GetScan(), response.GetError().GetCode()
	sent, isProbe := s.probes.LoadAndDelete(response.GetId())
	if !isProbe {
		if page != nil && len(page.ProtoReflect().GetUnknown()) > 0 { // 1.3.0 has the format, but sends lists of keys
			return &pb.Error{Code: pb.Code_CODE_VERSION, Message: "a scan needs nodes of release 1.4.0 or later"}
		}
		return nil
	}
	switch p := sent.(probe); {
	case page.GetFormat() >= wire.FormatServed:
		s.known.current.Store(p.shard, true)
	case page != nil, code == pb.Code_CODE_VERSION, code == pb.Code_CODE_INVALID_ARGUMENT: // or it has no scans at all
		message := fmt.Sprintf("shard %d has a log format below %d; run `viewline upgrade` once all nodes have 1.4.0, "+
			"or stop all nodes and start them with this release", p.shard, wire.FormatServed)
		return &pb.Error{Code: pb.Code_CODE_VERSION, Message: message}
	case code == pb.Code_CODE_DENIED && p.isCommit:
		s.known.unreadable.Store(p.shard, true)
	default: // the request would have failed in the same way
		return nil
	}
	return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "the clerk has only checked the shard's log format"}
}
