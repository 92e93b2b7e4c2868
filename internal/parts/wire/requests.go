package wire

import (
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file builds the requests that every transaction sends. Each shares one allocation with the messages in it.

// ReadRequest returns a Read request for the keys.
func ReadRequest(mode pb.ReadMode, oids []string) *pb.Request {
	m := &struct {
		request pb.Request
		field   pb.Request_Read
		body    pb.ReadRequest
		oids    [2][]byte
		bytes   [64]byte
	}{}
	m.request.Body, m.field.Read = &m.field, &m.body
	m.body.Mode, m.body.Oids = mode, appendOIDs(m.oids[:0], m.bytes[:0], oids)
	return &m.request
}

// OIDs converts keys for a message.
func OIDs(oids []string) [][]byte { return appendOIDs(nil, nil, oids) }

// appendOIDs appends copies of the keys to list. It stores them in buffer if they fit.
func appendOIDs(list [][]byte, buffer []byte, oids []string) [][]byte {
	size := 0
	for _, oid := range oids {
		size += len(oid)
	}
	list, buffer = slices.Grow(list, len(oids)), slices.Grow(buffer, size)
	for _, oid := range oids {
		buffer = append(buffer[len(buffer):], oid...)
		list = append(list, slices.Clip(buffer))
	}
	return list
}

// PrepareRequest returns a PrepareTxn request, or a PrepareNow if the shard assigns the timestamp. The transaction in
// it is opaque; see EncodedTransaction.
func PrepareRequest(t *txn.Transaction, shardAssigned bool) *pb.Request {
	m := &struct {
		request     pb.Request
		field       pb.Request_PrepareTxn
		nowField    pb.Request_PrepareNow
		body        pb.PrepareTxnRequest
		transaction pb.Transaction
	}{}
	m.body.Transaction = setEncoded(&m.transaction, encodeTransaction(t))
	if shardAssigned {
		m.request.Body, m.nowField.PrepareNow = &m.nowField, &m.body
	} else {
		m.request.Body, m.field.PrepareTxn = &m.field, &m.body
	}
	return &m.request
}

// OnePhaseRequest is PrepareRequest for CommitOnePhase and CommitNow.
func OnePhaseRequest(t *txn.Transaction, shardAssigned bool) *pb.Request {
	m := &struct {
		request     pb.Request
		field       pb.Request_CommitOnePhase
		nowField    pb.Request_CommitNow
		body        pb.CommitOnePhaseRequest
		transaction pb.Transaction
	}{}
	m.body.Transaction = setEncoded(&m.transaction, encodeTransaction(t))
	if shardAssigned {
		m.request.Body, m.nowField.CommitNow = &m.nowField, &m.body
	} else {
		m.request.Body, m.field.CommitOnePhase = &m.field, &m.body
	}
	return &m.request
}

// CommitRequest returns a CommitTxn request.
func CommitRequest(a txn.Attempt) *pb.Request {
	m := &struct {
		request pb.Request
		field   pb.Request_CommitTxn
		body    pb.CommitTxnRequest
		attempt attemptMessage
	}{}
	m.request.Body, m.field.CommitTxn, m.body.Attempt = &m.field, &m.body, m.attempt.set(a)
	return &m.request
}

// EndRequest returns an EndTxn request. It does not retain ids.
func EndRequest(ids []txn.TxnID, deferrable bool) *pb.Request {
	messages := make([]idMessage, len(ids))
	body := &pb.EndTxnRequest{Ids: make([]*pb.TxnID, len(ids)), Deferrable: deferrable}
	for i, id := range ids {
		body.Ids[i] = messages[i].set(id)
	}
	return &pb.Request{Body: &pb.Request_EndTxn{EndTxn: body}}
}
