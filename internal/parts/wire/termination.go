package wire

import (
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn/terminate"
)

// TerminationRequest returns the request for a Send of a terminate.Machine.
func TerminationRequest(send terminate.Send) *pb.Request {
	request := &pb.Request{Group: uint32(send.Shard)}
	switch send.Kind {
	case terminate.Fence:
		fence := &pb.FenceRequest{Attempt: Attempt(send.Attempt), EveryLater: send.EveryLater}
		request.Body = &pb.Request_Fence{Fence: fence}
	case terminate.CommitTxn:
		request.Body = &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: Attempt(send.Attempt)}}
	case terminate.AbortTxn:
		request.Body = &pb.Request_AbortTxn{AbortTxn: &pb.AbortTxnRequest{Attempt: Attempt(send.Attempt)}}
	case terminate.EndTxn:
		request.Body = &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{ID(send.Attempt.ID)}}}
	}
	return request
}
