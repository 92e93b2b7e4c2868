package trace

import (
	"encoding/hex"
	"strconv"

	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// attemptsMax limits the attempts that one event lists.
const attemptsMax = 64

const resultNoEffect = "no effect"

func attemptOf(a txn.Attempt) *Attempt {
	if a.ID.Home == 0 {
		return nil
	}
	id := hex.EncodeToString(a.ID.Clerk[:]) + "-" + strconv.FormatUint(a.ID.Sequence, 10) + "-" + strconv.FormatUint(uint64(a.ID.Home), 10)
	return &Attempt{Txn: id, Number: a.Number, Timestamp: uint64(a.TS)}
}

// Proposed reports an operation that a shard's primary proposes. op is the expected op-number, or 0.
func (p *Probe) Proposed(view, op uint64, operation history.Operation) {
	if p.Active() {
		p.shardEntry(view, op, operation, nil)
	}
}

// Applied reports an operation that a shard's replica has applied. threshold is the shard's threshold afterwards.
func (p *Probe) Applied(op uint64, operation history.Operation, result *history.Result, threshold txn.Timestamp) {
	if p.Active() {
		if _, is := operation.(history.Advance); is { // one that raises only a horizon has an older threshold
			operation = history.Advance{Threshold: threshold}
		}
		p.shardEntry(result.Verdict.View, op, operation, result)
	}
}

// shardEntry reports an operation. result is nil for a proposal.
func (p *Probe) shardEntry(view, op uint64, operation history.Operation, result *history.Result) {
	name, attempt := describeOperation(operation)
	for _, s := range p.tap.active() {
		if !s.filter.admits(KindEntry, p.group) {
			continue
		}
		var (
			attempts []Attempt
			count    int
			sample   uint32
			kept     bool
		)
		switch o := operation.(type) {
		case history.CommitMany:
			count = len(o.Attempts)
			attempts = s.keptAttempts(count, func(i int) txn.Attempt { return o.Attempts[i] })
		case history.EndTxn:
			count = len(o.IDs)
			attempts = s.keptAttempts(count, func(i int) txn.Attempt { return txn.Attempt{ID: o.IDs[i]} })
		case history.Advance:
			sample, kept = s.keeps(subject{key: mix(op)})
		case history.BeginTerm, history.AssignSlots, history.Import, history.Drop, nil:
			sample, kept = s.keeps(subject{})
		default:
			sample, kept = s.keeps(subjectOf(attempt.ID))
		}
		if kept || len(attempts) > 0 {
			entry := &Entry{Op: op, View: view, Type: name, Attempt: attemptOf(attempt), Attempts: attempts, Count: count}
			entry.setResult(operation, result)
			s.push(p, Event{Kind: KindEntry, Sample: sample, Entry: entry})
		}
	}
}

// keptAttempts returns the attempts to list in an event about several transactions, or nil if the event is not kept.
func (s *Subscription) keptAttempts(count int, at func(int) txn.Attempt) (attempts []Attempt) {
	for _, i := range s.keepsAny(count, func(i int) txn.TxnID { return at(i).ID }) {
		if attempt := attemptOf(at(i)); attempt != nil {
			attempts = append(attempts, *attempt)
		}
	}
	return attempts
}

func describeOperation(operation history.Operation) (name string, attempt txn.Attempt) {
	switch o := operation.(type) {
	case history.PrepareTxn:
		return "prepare_txn", o.Txn.Attempt
	case history.CommitOnePhase:
		return "commit_one_phase", o.Txn.Attempt
	case history.CommitTxn:
		return "commit_txn", o.Attempt
	case history.AbortTxn:
		return "abort_txn", o.Attempt
	case history.AbortDependent:
		return "abort_dependent", o.Attempt
	case history.Fence:
		return "fence", o.Attempt
	case history.CommitMany:
		return "commit_many", attempt
	case history.EndTxn:
		return "end_txn", attempt
	case history.BeginTerm:
		return "begin_term", attempt
	case history.Advance:
		return "advance", attempt
	case history.AssignSlots:
		return "assign_slots", attempt
	case history.Import:
		return "import_page", attempt
	case history.Drop:
		return "drop_keys", attempt
	default:
		return "unknown", attempt
	}
}

func (e *Entry) setResult(operation history.Operation, result *history.Result) {
	if result == nil {
		return
	}
	e.Applied = true
	switch verdict := &result.Verdict; {
	case e.Attempt != nil && verdict.Status != txn.StatusUnknown:
		e.Result, e.Reason = verdict.Status.String(), reasonText(verdict.Reason)
	case !result.TookEffect:
		e.Result = resultNoEffect
	case e.Type == "prepare_txn":
		e.Result = "waiting"
	}
	switch o := operation.(type) {
	case history.CommitMany:
		if result.TookEffect {
			e.Result = txn.StatusCommitted.String()
		}
	case history.Advance:
		if result.TookEffect {
			e.Threshold = uint64(o.Threshold)
		}
	}
}

func reasonText(reason txn.Reason) string {
	if reason == txn.ReasonNone {
		return ""
	}
	return reason.String()
}

// CoordinatorProposed reports an encoded operation that the coordinator's primary proposes.
func (p *Probe) CoordinatorProposed(view uint64, encoded []byte) {
	if p.Active() {
		p.coordinatorEntry(Entry{View: view}, encoded)
	}
}

// CoordinatorApplied reports an encoded operation that a replica of the coordinator has applied.
func (p *Probe) CoordinatorApplied(op uint64, encoded []byte, tookEffect bool) {
	if !p.Active() {
		return
	}
	entry := Entry{Applied: true, Op: op, View: p.view.Load()}
	if !tookEffect {
		entry.Result = resultNoEffect
	}
	p.coordinatorEntry(entry, encoded)
}

// coordinatorEntry reports only the type of an operation, whose body may have users and tokens.
func (p *Probe) coordinatorEntry(entry Entry, encoded []byte) {
	var operation pb.CoordinatorOperation
	_ = proto.Unmarshal(encoded, &operation) // the type is then unknown
	entry.Type = bodyName(&operation)
	for _, s := range p.tap.active() {
		if !s.filter.admits(KindEntry, p.group) {
			continue
		}
		if _, kept := s.keeps(subject{}); kept {
			s.push(p, Event{Kind: KindEntry, Entry: &entry})
		}
	}
}

// bodyName returns the name of the field that is set in a message's oneof "body".
func bodyName(message proto.Message) string {
	reflected := message.ProtoReflect()
	if field := reflected.WhichOneof(reflected.Descriptor().Oneofs().ByName("body")); field != nil {
		return string(field.Name())
	}
	return "unknown"
}
