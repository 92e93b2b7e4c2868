package trace

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// String describes the event in one line of printable text, without its time and node.
func (e *Event) String() string {
	var l line
	switch {
	case e.Fault != nil:
	case e.Group == 0:
		l.add("coordinator/%d", e.Replica)
	default:
		l.add("shard-%d/%d", e.Group, e.Replica)
	}
	l.add("%-7s", e.Kind)
	switch {
	case e.State != nil:
		l.state(e.State)
	case e.Message != nil:
		l.message(e.Message)
	case e.Entry != nil:
		l.entry(e.Entry)
	case e.Request != nil:
		l.request(e.Request)
	case e.Fault != nil:
		l.add("%s", e.Fault.Text)
	}
	l.addIf(e.Sample > 1, "[1 in %d]", e.Sample)
	l.addIf(e.Dropped > 0, "[%d earlier events dropped]", e.Dropped)
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return unicode.ReplacementChar
		}
		return r
	}, strings.Join(l, " "))
}

// String returns the attempt as client errors print it, or only its transaction if the rest is unknown.
func (a Attempt) String() string {
	switch {
	case a.Number == 0:
		return a.Txn
	case a.Timestamp == 0:
		return fmt.Sprintf("%s.%d", a.Txn, a.Number)
	default:
		return fmt.Sprintf("%s.%d@%d", a.Txn, a.Number, a.Timestamp)
	}
}

// line is the words of an event's text.
type line []string

func (l *line) add(format string, arguments ...any) {
	*l = append(*l, fmt.Sprintf(format, arguments...))
}

func (l *line) addIf(condition bool, format string, arguments ...any) {
	if condition {
		l.add(format, arguments...)
	}
}

// list adds the first elements of a list that has count elements.
func (l *line) list(name string, first []string, count int) {
	if more := count - len(first); more > 0 {
		first = append(first[:len(first):len(first)], fmt.Sprintf("+%d", more))
	}
	l.addIf(len(first) > 0, "%s=[%s]", name, strings.Join(first, " "))
}

func (l *line) attempts(one *Attempt, several []Attempt, count int) {
	l.addIf(one != nil, "txn=%v", one)
	var first []string
	for _, a := range several[:min(len(several), 3)] {
		first = append(first, a.String())
	}
	l.list("txns", first, max(count, len(several)))
}

func (l *line) state(s *ReplicaState) {
	l.add("%s: %s view=%d", s.Changed, s.Status, s.View)
	l.addIf(s.Primary != 0, "primary=%d", s.Primary)
	l.add("op=%d commit=%d", s.Op, s.Commit)
	l.addIf(s.Checkpoint > 0, "checkpoint=%d", s.Checkpoint)
	l.addIf(s.Changed == ChangedMembers || s.Changed == ChangedNothing, "epoch=%d members=%v", s.Epoch, s.Members)
	l.addIf(s.Reason != "" && (s.Changed == ChangedView || s.Changed == ChangedNothing), "(%s)", s.Reason)
}

func (l *line) message(m *Message) {
	l.addIf(m.Sent, "sent %s to %d", m.Type, m.To)
	l.addIf(!m.Sent, "received %s from %d", m.Type, m.From)
	l.addIf(m.View > 0, "view=%d", m.View)
	if m.FirstOp != 0 && m.FirstOp != m.Op {
		l.add("ops=%d..%d", m.FirstOp, m.Op)
	} else {
		l.addIf(m.Op > 0, "op=%d", m.Op)
	}
	l.addIf(m.Commit > 0, "commit=%d", m.Commit)
	l.addIf(m.Bytes > 0, "bytes=%d", m.Bytes)
	l.addIf(m.Skipped > 0, "[%d earlier messages skipped]", m.Skipped)
}

func (l *line) entry(e *Entry) {
	l.addIf(e.Applied, "applied %s", e.Type)
	l.addIf(!e.Applied, "proposed %s", e.Type)
	l.addIf(e.Op > 0, "op=%d", e.Op)
	l.attempts(e.Attempt, e.Attempts, e.Count)
	l.addIf(e.Threshold > 0, "threshold=%d", e.Threshold)
	l.addIf(e.Result != "", "-> %s", statusText(e.Result))
	l.addIf(e.Reason != "", "(%s)", e.Reason)
}

func (l *line) request(r *Request) {
	l.add("%s", r.Type)
	l.addIf(r.Caller != "", "from %s", r.Caller)
	l.attempts(r.Attempt, r.Attempts, 0)
	l.addIf(r.Claim != 0, "claim=%d", r.Claim)
	l.addIf(r.Timestamp != 0, "timestamp=%d", r.Timestamp)
	l.addIf(len(r.Participants) > 1, "shards=%v", r.Participants)
	l.list("reads", r.Reads, r.ReadCount)
	l.list("writes", r.Writes, r.WriteCount)
	for _, keys := range r.Ranges {
		l.add("range=[%s .. %s]", keys.From, keys.To)
	}
	l.add("took=%v", time.Duration(r.Micros)*time.Microsecond)
	if w := r.Wait; w != nil {
		l.add("waited=%v", time.Duration(w.Micros)*time.Microsecond)
		l.addIf(w.Key != "", "for=%s", w.Key)
		l.addIf(w.Blocked, "-> blocked")
	}
	l.addIf(r.Error != "", "-> error %s", r.Error)
	if v := r.Verdict; v != nil {
		l.add("-> %s", statusText(v.Status))
		l.addIf(v.Reason != "", "(%s)", v.Reason)
		l.list("keys", v.Keys, 0)
		l.addIf(v.Other != nil, "cause=%v", v.Other)
		l.addIf(v.Op > 0, "op=%d", v.Op)
	}
}

// statusText returns the glossary's word for the status of a verdict. JSON keeps the protocol's word.
func statusText(status string) string {
	if status == "refused" {
		return "rejected"
	}
	return status
}
