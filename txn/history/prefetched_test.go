package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestAPrefetchedTimestampIsRefusedBelowALaterWrite: with a timestamp that was issued at the commit, each of these is admitted.
func TestAPrefetchedTimestampIsRefusedBelowALaterWrite(t *testing.T) {
	for name, c := range map[string]struct {
		later    txn.WriteKind
		own      func(*txnBuilder) *txnBuilder
		admitted bool
	}{
		"a put":                   {txn.Put, func(b *txnBuilder) *txnBuilder { return b.put("x", "2") }, false},
		"a read":                  {txn.Put, func(b *txnBuilder) *txnBuilder { return b.readByFingerprint("x").put("y", "2") }, false},
		"an add below a put":      {txn.Put, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Add, "x", "2") }, false},
		"an append below another": {txn.Append, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Append, "x", "2") }, false},
		"an add below another":    {txn.Add, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Add, "x", "2") }, true},
		"other keys":              {txn.Put, func(b *txnBuilder) *txnBuilder { return b.readByFingerprint("y").put("z", "2") }, true},
	} {
		for _, state := range []string{"applied", "in flight", "prepared"} {
			t.Run(name+", "+state, func(t *testing.T) {
				f := newShard(t).upgraded(2)
				own := c.own(f.txn(1, 10))
				f.runStep(2, step{20, c.later, "1", state})
				verdict, admitted := f.primary.AdmitPrefetched(own.Transaction, true)
				require.Equal(t, c.admitted, admitted)
				if !admitted {
					require.Equal(t, "refused: needs newer timestamp", describe(verdict))
					_, admitted = f.admit(own)
					require.True(t, admitted)
				}
			})
		}
	}
}

// TestAPrefetchedOperationAppliesToTheValueAtTheCommit: the value below its timestamp has been replaced, or may have expired.
func TestAPrefetchedOperationAppliesToTheValueAtTheCommit(t *testing.T) {
	f := newShard(t).upgraded(2)
	f.admitAndApply(f.txn(1, 5).put("replaced", "word").putWithTTL("expiring", "1", 50).putWithTTL("lasting", "1", 5000))
	f.admitAndApply(f.txn(2, 20).put("replaced", "5"))
	for i, key := range []string{"replaced", "expiring", "lasting"} {
		verdict, admitted := f.primary.AdmitPrefetched(f.txn(3+i, 10).atomicOp(txn.Add, key, "1").Transaction, true)
		if require.Equal(t, key == "lasting", admitted, key); !admitted {
			require.Equal(t, "refused: needs newer timestamp", describe(verdict), key)
		}
	}
}
