package table

import (
	"context"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/omit"
)

func (t *rowStore) SetOmitted(rules omit.Set) { t.omitted = rules }

func (t *rowStore) omits(rule omit.Rule) bool { return t.omitted.Has(rule) }

// readerFor returns a reader whose reads are not validated if the rule is omitted.
func (t *rowStore) readerFor(ctx context.Context, tx *clerk.Txn, rule omit.Rule) clerk.Reader {
	if t.omits(rule) {
		if snapshot, err := tx.Snapshot(ctx); err == nil {
			return snapshot
		}
	}
	return tx
}

// expectFor returns tx.Expect, or a function without effect if the rule is omitted.
func (t *rowStore) expectFor(tx *clerk.Txn, rule omit.Rule) func(string, []byte) error {
	if t.omits(rule) {
		return func(string, []byte) error { return nil }
	}
	return tx.Expect
}

type omitSet = omit.Set
