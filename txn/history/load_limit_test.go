package history

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// loadLimit is the rows.LoadLimit of a spiller. It records the most live data that a restore has held.
type loadLimit struct {
	replica     *spiller
	bytes, peak int64
	noDisk      bool
}

func (l *loadLimit) MemoryMax(dataBytes int64, _ bool) int64 {
	l.peak = max(l.peak, dataBytes)
	return l.bytes
}

func (l *loadLimit) Create() rows.Store {
	if l.noDisk {
		return nil
	}
	l.replica.store, _ = l.replica.engine.Create()
	return l.replica.store
}

func (s *spiller) restartWithin(limit *loadLimit, keep bool) error {
	limit.replica, s.options.LoadLimit = s, limit
	return s.restart(keep)
}

func (s *spiller) checkpointNow() {
	snap := s.Snapshot()
	head, err := s.writeSnapshot(snap)
	require.NoError(s.t, err)
	s.fileStorage.commit(head)
	s.Checkpointed(snap)
}

func TestARestoreSpillsAtItsLimit(t *testing.T) {
	const keys, limit = 400, 40_000
	for name, test := range map[string]struct {
		inBase, spilled, noDisk bool
		failingFold             int
		fits                    bool
	}{
		"a base file":                       {inBase: true, fits: true},
		"deltas with one compaction, last":  {fits: true},
		"deltas over a store":               {spilled: true, fits: true},
		"a full disk":                       {noDisk: true},
		"a base file, the first fold fails": {inBase: true, failingFold: 1},
		"a base file, a later fold fails":   {inBase: true, failingFold: 3},
	} {
		t.Run(name, func(t *testing.T) {
			s, folds := newSpiller(t, "", FormatSpill), 0
			s.engine.BeforeIngest = func() error {
				if folds++; folds == test.failingFold {
					return errors.New("no space")
				}
				return nil
			}
			if test.spilled {
				s.fold(5)
			}
			for i := 1; i <= keys; i++ {
				s.logged(s.txn(i, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), strings.Repeat("v", 1000)))
				if i%100 == 0 && !test.inBase {
					s.checkpointNow()
				}
			}
			s.advance(1000, 1000, 0)
			s.checkpointNow()
			want, within := s.Hash(), &loadLimit{bytes: limit, noDisk: test.noDisk}
			s.log = make([]Operation, s.Applied())

			require.NoError(t, s.restartWithin(within, true))
			require.Equal(t, want, s.Hash())
			require.Equal(t, test.fits, within.peak < limit && s.Bytes() < limit, "%d and %d", within.peak, s.Bytes())
			require.Equal(t, !test.noDisk, s.primary.SpillStatus().Frozen)

			s.checkpointNow()
			require.NoError(t, s.restartWithin(&loadLimit{}, true))
			require.Equal(t, want, s.Hash())
			require.Equal(t, !test.noDisk, s.Bytes() == 0)
		})
	}
}

func TestCompactingAheadKeepsTheOpNumberOfAnExpiredKey(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	s.checkpointNow()
	add, put := s.txn(1, txn.TimestampAt(50)), s.txn(2, txn.TimestampAt(10))
	add.Writes = []txn.WriteEntry{{OID: "x", Kind: txn.Add, Value: []byte("1")}}
	put.Writes = []txn.WriteEntry{{OID: "x", Kind: txn.Put, Value: []byte("1"), Lasts: 10}}
	s.logged(add)
	s.logged(put)
	s.logged(s.txn(3, txn.TimestampAt(30)).put("y", "1"))
	s.advance(txn.TimestampAt(60), txn.TimestampAt(60), 0)
	s.logged(s.txn(4, txn.TimestampAt(70)).put("z", strings.Repeat("v", 1000))) // keeps the base from being rewritten
	s.checkpointNow()
	want := s.Hash()
	s.log = make([]Operation, s.Applied())
	require.NoError(t, s.restartWithin(&loadLimit{bytes: 1}, true))
	require.Equal(t, want, s.Hash())
}

// The first delta file is in timestamp order, so the restore meets the expiry before it knows of the add.
func TestCompactingAheadWaitsForAnEarlierAtomicOperation(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	s.logged(s.txn(1, txn.TimestampAt(50)).plus(1))
	s.logged(s.txn(2, txn.TimestampAt(10)).putWithTTL("x", "1", 10))
	s.keepDeltaFile()
	s.checkpointNow()
	s.advance(txn.TimestampAt(60), txn.TimestampAt(60), 0)
	s.options.LoadLimit = &loadLimit{replica: s, bytes: 1}
	require.Equal(t, "equal", s.reopen(true))
}
