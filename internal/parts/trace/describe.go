package trace

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// keysMax limits each list of keys or ranges in an event.
	keysMax      = 8
	keyBytesMax  = 128
	keyHashBytes = 6
)

// Key returns a key as printable text. A key of more than 128 bytes is cut, and ends with an ellipsis and a hash of
// the whole key, so that keys with the same beginning have different texts.
func Key[T ~string | ~[]byte](key T) string {
	if len(key) <= keyBytesMax {
		return keytext.Format(string(key))
	}
	end := keyBytesMax
	for end > keyBytesMax-utf8.UTFMax && !utf8.RuneStart(key[end]) {
		end--
	}
	hash := sha256.Sum256([]byte(key))
	return keytext.Format(string(key[:end])) + "…" + hex.EncodeToString(hash[:keyHashBytes])
}

func keyTexts(keys [][]byte) (texts []string) {
	for _, key := range keys[:min(len(keys), keysMax)] {
		texts = append(texts, Key(key))
	}
	return texts
}

func (r *Request) addRange(from, to string) {
	bound := func(key string) string {
		if key == "" {
			return ""
		}
		return Key(key)
	}
	if len(r.Ranges) < keysMax {
		r.Ranges = append(r.Ranges, Range{bound(from), bound(to)})
	}
}

// event describes a request that has a response. It copies fields one by one, so that a new field of the wire format cannot
// reveal a value.
func (c *call) event(sample uint32) Event {
	request := &pb.Request{}
	assign(&request.Body, c.body)
	r := &Request{
		Type: bodyName(request), Caller: c.arrival.caller, Micros: c.took.Microseconds(), Attempt: attemptOf(c.attempt), Claim: c.claim,
		Timestamp: c.timestamp, Heartbeat: c.isHeartbeat(), Wait: c.wait.describe(),
	}
	if c.code != pb.Code_CODE_UNSPECIFIED {
		r.Error = strings.ToLower(strings.TrimPrefix(c.code.String(), "CODE_"))
	}
	switch body := c.body.(type) {
	case *pb.Request_Read:
		r.Reads, r.ReadCount = keyTexts(body.Read.GetOids()), len(body.Read.GetOids())
	case *pb.Request_Snapshot:
		r.Reads = keyTexts(body.Snapshot.GetOids())
		r.ReadCount = len(body.Snapshot.GetOids())
		r.Timestamp = max(c.timestamp, body.Snapshot.GetTimestamp())
	case *pb.Request_Scan:
		r.Timestamp = body.Scan.GetTimestamp()
		r.addRange(string(body.Scan.GetFrom()), string(body.Scan.GetTo()))
	case *pb.Request_Watch:
		for _, watched := range body.Watch.GetRanges() {
			r.addRange(string(watched.GetFrom()), string(watched.GetTo()))
		}
	case *pb.Request_PrepareNow, *pb.Request_CommitNow:
		if r.Attempt != nil { // the request has only a placeholder
			if r.Attempt.Timestamp = c.verdict.GetTimestamp(); r.Attempt.Timestamp == uint64(c.attempt.TS) {
				r.Attempt.Timestamp = 0
			}
		}
	}
	if message, _ := c.transaction(); message != nil {
		if t, err := wire.ParseTransaction(message); err == nil {
			r.setTransaction(t)
		}
	}
	if v := c.verdict; v != nil {
		other, _ := wire.ParseAttempt(v.GetOther())
		r.Verdict = &Verdict{
			Status: txn.Status(v.GetStatus()).String(), Reason: reasonText(txn.Reason(v.GetReason())), Keys: keyTexts(v.GetOids()),
			Other: attemptOf(other), Op: v.GetOp(),
		}
	}
	return Event{Kind: KindRequest, Time: c.arrival.at.Add(c.took).UnixMicro(), Sample: sample, Request: r}
}

// assign sets a oneof field, whose type is not exported.
func assign[T any](field *T, value any) { *field, _ = value.(T) }

func (r *Request) setTransaction(t *txn.Transaction) {
	r.Participants, r.ReadCount, r.WriteCount = wire.Shards(t.Participants), len(t.Reads)+len(t.Conditions), len(t.Writes)
	for i := 0; i < len(t.Reads) && len(r.Reads) < keysMax; i++ {
		r.Reads = append(r.Reads, Key(t.Reads[i].OID))
	}
	for i := 0; i < len(t.Conditions) && len(r.Reads) < keysMax; i++ {
		r.Reads = append(r.Reads, Key(t.Conditions[i].OID))
	}
	for i := range min(len(t.Writes), keysMax) {
		r.Writes = append(r.Writes, Key(t.Writes[i].OID))
	}
	for i := range t.Ranges {
		r.addRange(t.Ranges[i].From, t.Ranges[i].To)
	}
}
