package model

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/recorder"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// ledger records what the table, the tree and the lease write. It takes the writes from the commit requests, because
// hooks miss the transactions with an unknown outcome, and a library need not report those to its caller.
type ledger struct {
	mu           sync.Mutex
	transactions map[txn.TxnID]*ledgerEntry
}

type ledgerEntry struct {
	// attempt is the one that committed, or else the last one that was sent.
	attempt   txn.Attempt
	committed bool
	writes    map[uint32]map[string]txn.WriteEntry // by the number of the attempt, and by key
}

func isLibraryKey(key string) bool {
	return !slices.Contains(plainKeys(""), strings.TrimPrefix(key, hashTag)) &&
		!strings.HasPrefix(key, ballastPrefix) && !stampedLog.Range().Contains(key)
}

// observe records the writes of a request.
func (l *ledger) observe(request *pb.Request) {
	message := wire.TransactionOf(request)
	if message == nil {
		return
	}
	part, err := wire.ParseTransaction(message)
	if err != nil {
		return // the shard rejects it
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, write := range part.Writes {
		if !isLibraryKey(write.OID) {
			continue
		}
		entry := l.transactions[part.ID]
		if entry == nil {
			entry = &ledgerEntry{writes: map[uint32]map[string]txn.WriteEntry{}}
			l.transactions[part.ID] = entry
		}
		if entry.writes[part.Number] == nil {
			entry.writes[part.Number] = map[string]txn.WriteEntry{}
		}
		entry.writes[part.Number][write.OID] = write
		if !entry.committed && part.Number > entry.attempt.Number {
			entry.attempt = part.Attempt
		}
	}
}

// commit records that an attempt has committed.
func (l *ledger) commit(attempt txn.Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if entry := l.transactions[attempt.ID]; entry != nil {
		entry.attempt, entry.committed = attempt, true
	}
}

// resolve looks up the outcome of every transaction that is not known to have committed.
func (l *ledger) resolve(ctx context.Context, c *clerk.Clerk) error {
	var open recorder.Unresolved[struct{}]
	l.mu.Lock()
	for _, entry := range l.transactions {
		if !entry.committed {
			open.Add(entry.attempt, struct{}{})
		}
	}
	l.mu.Unlock()
	return open.Resolve(ctx, c, func(_ struct{}, outcome clerk.Outcome) {
		if outcome.Committed {
			l.commit(outcome.Attempt)
		}
	})
}

// records returns the committed writes.
func (l *ledger) records() (all []*record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range l.transactions {
		if !entry.committed {
			continue
		}
		r := &record{kind: libraryWrites, ts: entry.attempt.TS}
		for _, write := range txn.WritesAt(slices.Collect(maps.Values(entry.writes[entry.attempt.Number])), r.ts) {
			key := write.OID
			if write.Kind == txn.Delete {
				r.addWrite("a library deletes", strconv.Quote(key), func(s *state) { s.remove(key) })
				continue
			}
			c := cell{string(write.Value), write.Expires(r.ts)}
			r.addWrite("a library puts", fmt.Sprintf("%q %v", key, c), func(s *state) { s.set(key, c.value, c.expires) })
		}
		all = append(all, r)
	}
	return all
}
