package trace

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// ErrFilter matches every error of Filter.Validate.
var ErrFilter = errors.New("invalid trace filter")

// Filter selects events. The zero value selects all but heartbeats.
type Filter struct {
	Groups []uint32 // empty: all
	Kinds  []Kind   // empty: all
	// Txn selects the requests and entries of one transaction, and the rejections that it has caused. It is an Attempt.Txn, or an
	// attempt's id as client errors print it, which stands for all attempts of its transaction.
	Txn        string
	Heartbeats bool
}

// Validate returns an ErrFilter for an unknown kind or a malformed transaction id.
func (f Filter) Validate() error {
	for _, kind := range f.Kinds {
		if !slices.Contains([]Kind{KindReplica, KindMessage, KindEntry, KindRequest, KindFault}, kind) {
			return fmt.Errorf("%w: unknown kind %.40q; the kinds are replica, message, entry and request", ErrFilter, kind)
		}
	}
	if _, ok := f.txnID(); f.Txn != "" && !ok {
		return fmt.Errorf("%w: %.100q is not a transaction id; copy one from an error, a trace or viewline txns", ErrFilter, f.Txn)
	}
	return nil
}

func (f Filter) txnID() (txn.TxnID, bool) {
	id, _, _ := strings.Cut(f.Txn, ".")
	attempt, err := txn.ParseAttempt(id + ".1@1")
	return attempt.ID, err == nil
}

// admits applies the conditions that need no event body.
func (f *Filter) admits(kind Kind, group uint32) bool {
	return (len(f.Kinds) == 0 || slices.Contains(f.Kinds, kind)) && (len(f.Groups) == 0 || slices.Contains(f.Groups, group)) &&
		(f.Txn == "" || kind == KindEntry || kind == KindRequest)
}

// Matches reports whether the filter selects an event.
func (f Filter) Matches(e *Event) bool {
	switch {
	case !f.admits(e.Kind, e.Group):
		return false
	case e.Message != nil && e.Message.Heartbeat, e.Request != nil && e.Request.Heartbeat:
		return f.Heartbeats && f.Txn == ""
	case f.Txn == "":
		return true
	}
	id, _, _ := strings.Cut(f.Txn, ".")
	is := func(a Attempt) bool { return strings.EqualFold(a.Txn, id) }
	refers := func(a *Attempt) bool { return a != nil && is(*a) }
	if r := e.Request; r != nil {
		return refers(r.Attempt) || slices.ContainsFunc(r.Attempts, is) || r.Verdict != nil && refers(r.Verdict.Other)
	}
	return e.Entry != nil && (refers(e.Entry.Attempt) || slices.ContainsFunc(e.Entry.Attempts, is))
}
