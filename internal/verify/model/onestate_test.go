package model

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// commitPair records a transaction that puts a value into both keys of the pair.
func commitPair(w *Workload, value string) {
	commitStep(w, func(r *run) {
		r.addWrite("put", value, func(s *state) {
			s.set("bt", value, 0)
			s.set("it", value, 0)
		})
	})
}

// sendPair records an attempt that appends "+" to both keys, which are on two shards, and the shards' responses.
func sendPair(w *Workload, responses []*pb.Response) {
	stream := &loggedStream{log: &w.attempts, requests: map[uint64]sentRequest{}}
	for i, response := range responses {
		part := &txn.Transaction{
			Participants: []txn.ShardID{1, 2},
			Writes:       []txn.WriteEntry{{OID: []string{"bt", "it"}[i], Kind: txn.Append, Value: []byte("+")}},
		}
		part.Attempt = txn.Attempt{
			ID: txn.TxnID{Clerk: txn.ClerkID{1}, Sequence: 1, Home: 1}, Number: 1,
			TS: txn.TimestampAt(uint64(time.Now().UnixMilli())),
		}
		body := &pb.Request_PrepareTxn{PrepareTxn: &pb.PrepareTxnRequest{Transaction: wire.Transaction(part)}}
		stream.noteRequest(&pb.Request{Group: uint32(i + 1), Body: body})
		if response != nil {
			stream.noteResponse(response)
		}
	}
}

func TestEveryRunMustSeeOneState(t *testing.T) {
	vote := func(status txn.Status, reason txn.Reason) *pb.Response {
		verdict := wire.Verdict(txn.Verdict{Status: status, Reason: reason})
		return &pb.Response{Body: &pb.Response_Verdict{Verdict: verdict}}
	}
	type responses = []*pb.Response
	prepared, rejected := vote(txn.StatusPrepared, txn.ReasonNone), vote(txn.StatusRefused, txn.StaleRead)
	stalled, cascaded := vote(txn.StatusAborted, txn.ConflictWithPrepared), vote(txn.StatusAborted, txn.StaleRead)
	for name, test := range map[string]struct {
		responses     responses
		first, second string
		isValid       bool
	}{
		"the newest state":              {nil, "3", "3", true},
		"a stale state":                 {nil, "1", "1", true},
		"two states":                    {nil, "2", "3", false},
		"an attempt that is lost":       {responses{prepared, nil}, "2+", "2+", true},
		"half of it":                    {responses{prepared, nil}, "2+", "2", false},
		"it and a later commit":         {responses{prepared, nil}, "2+", "3", false},
		"it at a later position":        {responses{prepared, nil}, "3+", "3+", false},
		"two states beside it":          {responses{prepared, nil}, "1", "2", false},
		"an attempt that is rejected":   {responses{nil, rejected}, "2+", "2+", false},
		"an attempt that is half sent":  {responses{nil}, "2+", "2", false},
		"a stalled chain":               {responses{prepared, stalled}, "2+", "2+", true},
		"a chain with a rejected start": {responses{prepared, cascaded}, "2+", "2+", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := New(Options{})
			commitPair(w, "1")
			commitPair(w, "2")
			sendPair(w, test.responses)
			r := &record{start: time.Now()}
			commitPair(w, "3")
			r.addGet("bt", true, test.first)
			r.addGet("it", true, test.second)
			r.end = time.Now()
			w.runs = append(w.runs, r)
			if test.isValid {
				assert.NoError(t, w.Check(), name)
			} else {
				assert.ErrorContains(t, w.Check(), "did not see one state", name)
			}
		})
	}
}
