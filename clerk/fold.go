package clerk

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A commit has one write for each key, so several operations on a key that do not merge would need a read, and the key
// would become hot. But for a range of stored numbers, they amount to one add: those that keep every add within its
// bounds, and on which SetIfAbsent, Max and Min have no effect. The clerk guesses that the stored value is in that
// range, and sends a bounded add that fits only then.
//
// If the guess was wrong, the clerk looks at the key and commits again, without running the function. It creates an
// absent key under the condition that it is still absent. A read is the last resort: when a hot key expires, all its
// callers guess wrong at once, and their reads would take turns.

// foldWrites returns a bounded add that has the same effect as a key's writes on every value that it fits. It returns
// false if there is no such add.
func foldWrites(writes []txn.WriteEntry) (txn.WriteEntry, bool) {
	add, ok := foldFor(txn.Bounds{Lower: math.MinInt64, Upper: math.MaxInt64}, writes)
	if _, _, fitsAbsent := add.Apply(nil, false); !ok || !fitsAbsent {
		return add, ok
	}
	created, err := applyWrites(Value{}, writes[0], writes[1:])
	if err == nil && created.Lasts == 0 && bytes.Equal(created.Value, add.Value) { // rule: FoldExcludesAbsent
		return add, true
	}
	// An add cannot tell an absent key from 0, so it must fit neither. A number usually keeps its first sign.
	likely, unlikely := txn.Bounds{Lower: 1, Upper: math.MaxInt64}, txn.Bounds{Lower: math.MinInt64, Upper: -1}
	if first, _ := txn.Number(created.Value); err == nil && first < 0 {
		likely, unlikely = unlikely, likely
	}
	if add, ok = foldFor(likely, writes); ok {
		return add, true
	}
	return foldFor(unlikely, writes) // as for a quota of 1: even a wrong guess avoids the read
}

// foldFor is foldWrites for a key that exists, with a value in a range. It follows that range through the writes.
func foldFor(values txn.Bounds, writes []txn.WriteEntry) (add txn.WriteEntry, ok bool) {
	var total int64
	for _, write := range writes {
		n, _ := txn.Number(write.Value)
		switch write.Kind {
		case txn.SetIfAbsent:
		case txn.Max:
			values.Lower = max(values.Lower, n)
		case txn.Min:
			values.Upper = min(values.Upper, n)
		case txn.Add:
			var lowerFits, upperFits bool
			values.Lower, lowerFits = saturatingAdd(values.Lower, n)
			values.Upper, upperFits = saturatingAdd(values.Upper, n)
			if total, ok = saturatingAdd(total, n); !ok || !lowerFits && !upperFits {
				return add, false
			}
		default:
			return add, false
		}
		if bounds := write.Bounds; bounds != nil {
			values = txn.Bounds{Lower: max(values.Lower, bounds.Lower), Upper: min(values.Upper, bounds.Upper)}
		}
		if values.Lower > values.Upper {
			return add, false
		}
	}
	add = txn.WriteEntry{OID: writes[0].OID, Kind: txn.Add, Value: strconv.AppendInt(nil, total, 10), Bounds: &values}
	return add, ok // without an add, Max and Min are likely to have an effect
}

// saturatingAdd returns a+b, or else the nearest int64 and false.
func saturatingAdd(a, b int64) (sum int64, exact bool) {
	switch {
	case b > 0 && a > math.MaxInt64-b:
		return math.MaxInt64, false
	case b < 0 && a < math.MinInt64-b:
		return math.MinInt64, false
	}
	return a + b, true
}

// unmergedWrites returns all writes of a key that has laterWrites.
func (t *Txn) unmergedWrites(oid string) []txn.WriteEntry {
	first, _ := t.writes.get(oid)
	return append([]txn.WriteEntry{first}, t.laterWrites[oid]...)
}

// canFold reports whether the commit can do without a read of a key that has laterWrites.
func (t *Txn) canFold(oid string) bool {
	_, expected := t.conditions[oid]
	_, folds := foldWrites(t.unmergedWrites(oid))
	return folds && !expected && !t.reads.has(oid) && t.sendsBounds()
}

// isFolded reports whether a commit folds the writes of a key. It is valid after resolveLaterWrites.
func (t *Txn) isFolded(oid string) bool { return len(t.laterWrites[oid]) > 0 }

// foldMissesMax is the number of wrong guesses after which a commit reads its folded keys. An expiry costs up to two.
const foldMissesMax = 4

// foldGuess is what a commit assumes about its folded keys. The zero value assumes that their adds fit.
type foldGuess struct {
	absent map[string]txn.WriteEntry // the puts that create the keys that seem to be absent
	misses int                       // the earlier guesses that a shard has rejected
}

// commit commits with the first guess. If a shard is too old for an add, it reads the folded keys and sends puts.
func (t *Txn) commit(ctx context.Context) (txn.Timestamp, error) {
	timestamp, err := t.commitWith(ctx, foldGuess{})
	tooOld := errors.Is(err, ErrUpgrade) || errors.Is(err, route.ErrVersion)
	if !tooOld || len(t.laterWrites) == 0 || errors.Is(err, ErrOutcomeUnknown) {
		return timestamp, err
	}
	if err := t.fetchMissing(ctx, slices.Collect(maps.Keys(t.laterWrites))); err != nil {
		return 0, err
	}
	return t.commitWith(ctx, foldGuess{})
}

// fold replaces the writes of the folded keys in the content of a commit.
func (t *Txn) fold(all *content, guess foldGuess) {
	if len(t.laterWrites) == 0 {
		return
	}
	for i, write := range all.writes {
		if !t.isFolded(write.OID) {
			continue
		}
		if put, absent := guess.absent[write.OID]; absent {
			all.writes[i] = put
			all.conditions = append(all.conditions, txn.Condition{OID: write.OID}) // rule: FoldCreatesIfAbsent
		} else {
			all.writes[i], _ = foldWrites(t.unmergedWrites(write.OID))
		}
	}
	slices.SortFunc(all.conditions, func(a, b txn.Condition) int { return strings.Compare(a.OID, b.OID) })
}

// refutesGuess reports whether a shard has rejected a commit for the value of a folded key.
func (t *Txn) refutesGuess(verdict txn.Verdict) bool {
	return (verdict.Reason == txn.Unfit || verdict.Reason == txn.ConditionFailed) &&
		slices.ContainsFunc(verdict.OIDs, t.isFolded)
}

// commitWithNextGuess commits again after a wrong guess, with one that suits the latest values of the folded keys. It
// reads the keys for which there is none. If the writes themselves seem to fail, it explains the rejection.
func (t *Txn) commitWithNextGuess(
	ctx context.Context, wrong foldGuess, rejection *AbortedError,
) (txn.Timestamp, error) {
	oids := slices.Sorted(maps.Keys(t.laterWrites))
	next := foldGuess{absent: map[string]txn.WriteEntry{}, misses: wrong.misses + 1}
	latest := t.clerk.peek(ctx, oids)
	var unguessed []string
	for _, oid := range oids {
		value, known := latest[oid]
		writes := t.unmergedWrites(oid)
		result, err := applyWrites(value, writes[0], writes[1:])
		add, _ := foldWrites(writes)
		switch _, _, fits := add.Apply(value.Bytes, value.Present); {
		case known && err != nil:
			t.countBoundsConflict(rejection.Verdict)
			return 0, t.explainRejection(ctx, rejection)
		case !known, next.misses >= foldMissesMax, value.Present && !fits:
			unguessed = append(unguessed, oid)
		case !fits:
			next.absent[oid] = result
		}
	}
	if err := t.fetchMissing(ctx, unguessed); err != nil {
		return 0, err
	}
	return t.commitWith(ctx, next)
}

// peek returns the latest values of those keys that it can get. It joins no wait queue, and nothing validates them.
func (c *Clerk) peek(ctx context.Context, oids []string) map[string]Value {
	latest := map[string]Value{}
	_ = c.readAll(ctx, oids, func(part []string) *pb.Request { // a read of the missing keys reports the error
		return wire.ReadRequest(pb.ReadMode_READ_MODE_LATEST, part)
	}, func(p *readPart) error {
		if values := p.response.GetRead().GetValues(); len(values) == len(p.oids) {
			for i, value := range values {
				latest[p.oids[i]] = valueOf(value.GetPresent(), value.GetValue())
			}
		}
		return nil
	})
	return latest
}
