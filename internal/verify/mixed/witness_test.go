//go:build e2e

package mixed

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

func putOf(value string) txn.WriteEntry {
	return txn.WriteEntry{OID: "k", Kind: txn.Put, Value: []byte(value)}
}

// historyOfPuts returns a history in which the key "k" gets the values a, b and c at the timestamps 1, 2 and 3.
func historyOfPuts() *History {
	h := New("a/")
	for i, value := range []string{"a", "b", "c"} {
		commit := clerk.Committed{Writes: []txn.WriteEntry{putOf(value)}}
		commit.Attempt.TS = txn.Timestamp(i + 1)
		h.recorder.Committed(commit)
	}
	return h
}

func TestEveryReadOfAWitnessIsJudged(t *testing.T) {
	saw := func(values ...string) (reads []check.Read) {
		for _, value := range values {
			read := check.Read{OID: "k", Present: value != "", Bytes: new([]byte(value)), AnyVersion: true}
			reads = append(reads, read)
		}
		return reads
	}
	all := []txn.Range{{}}
	for name, test := range map[string]struct {
		witness *witness
		want    error
	}{
		"before and after its put": {&witness{reads: saw("b", "c", "b")}, nil},
		"a scan of its put":        {&witness{reads: saw("c"), ranges: all}, nil},
		"an older value":           {&witness{reads: saw("a", "b")}, ErrViolation},
		"an absent key":            {&witness{reads: saw("", "c")}, ErrViolation},
		"a scan without the key":   {&witness{ranges: all}, ErrViolation},
	} {
		h := historyOfPuts()
		test.witness.omitOwn(putOf("c"))
		h.addWitness(3, test.witness)
		assert.ErrorIs(t, h.checkHistory(nil), test.want, name)
	}
}

func TestAWitnessNeedsItsCommitAndItsEntries(t *testing.T) {
	h := historyOfPuts()
	h.addWitness(3, &witness{entries: []string{"entry"}})
	assert.ErrorContains(t, h.checkHistory(nil), "the follower missed")
	h.follower.Received = []stamplog.Entry{{Key: h.follower.Log.Key(3, 0), Value: "entry"}}
	assert.NoError(t, h.checkHistory(nil))
	h.addWitness(4, &witness{})
	assert.ErrorContains(t, h.checkHistory(nil), "not reported")
}
