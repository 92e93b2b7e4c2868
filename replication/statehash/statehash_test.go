package statehash_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/statehash"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// adder adds up the lengths of its operations. With odd set it is a machine that is not deterministic.
type adder struct {
	total, odd uint64
	blocked    chan struct{} // closed when a snapshot write starts; that write then never ends
}

func (a *adder) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	results := make([][]byte, len(operations))
	for i, operation := range operations {
		a.total += uint64(len(operation)) + a.odd
		results[i] = binary.LittleEndian.AppendUint64(nil, a.total)
	}
	return results
}

func (a *adder) Snapshot() (replication.Snapshot, error) {
	return &state{total: a.total, blocked: a.blocked}, nil
}

func (a *adder) Restore(r io.Reader) error { return binary.Read(r, binary.LittleEndian, &a.total) }

type state struct {
	total   uint64
	blocked chan struct{}
}

func (s *state) WriteTo(w io.Writer) (int64, error) {
	if s.blocked != nil {
		close(s.blocked)
	}
	for {
		if err := binary.Write(w, binary.LittleEndian, s.total); err != nil || s.blocked == nil {
			return 8, err
		}
	}
}

func (s *state) Release() {}

func operations(count int) [][]byte {
	all := make([][]byte, count)
	for i := range all {
		all[i] = make([]byte, i%7)
	}
	return all
}

// TestHashesDetectDivergence checks that equal states have equal hashes and different states do not, however the
// operations are batched.
func TestHashesDetectDivergence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := operations(35)
		hashOf := func(own *adder, batch int) uint64 {
			machine := statehash.New(own, 10)
			defer func() { require.NoError(t, machine.Close()) }()
			var results [][]byte
			for first := 0; first < len(all); first += batch {
				results = append(results, machine.Apply(replication.OpNumber(first+1), all[first:min(first+batch, len(all))])...)
				synctest.Wait()
			}
			require.Len(t, results, len(all))
			require.EqualValues(t, own.total, binary.LittleEndian.Uint64(results[len(all)-1]))
			at, hash := machine.Newest()
			require.EqualValues(t, 30, at)
			return hash
		}
		want := hashOf(&adder{}, 1)
		for _, batch := range []int{2, 3, 5, 9} {
			require.Equal(t, want, hashOf(&adder{}, batch), "batches of %d", batch)
		}
		require.NotEqual(t, want, hashOf(&adder{odd: 1}, 1))
	})
}

// TestHashingResumesAfterRestore checks that the first hash is delayed by an interval, because the op-number of the
// restored state is unknown.
func TestHashingResumesAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		always, restored := statehash.New(&adder{}, 10), statehash.New(&adder{}, 10)
		always.Apply(1, operations(8))
		snapshot, err := always.Snapshot()
		require.NoError(t, err)
		reader, writer := io.Pipe()
		go func() {
			_, err := snapshot.WriteTo(writer)
			writer.CloseWithError(err)
		}()
		require.NoError(t, restored.Restore(reader))
		// Operations 9 to 12 are internal to the backend.
		for _, machine := range []*statehash.Machine{always, restored} {
			machine.Apply(13, operations(3))
			synctest.Wait()
		}
		at, _ := always.Newest()
		require.EqualValues(t, 10, at)
		at, _ = restored.Newest()
		require.Zero(t, at)
		for _, machine := range []*statehash.Machine{always, restored} {
			machine.Apply(16, operations(9))
			synctest.Wait()
		}
		at, hash := always.Newest()
		require.EqualValues(t, 20, at)
		at, same := restored.Newest()
		require.EqualValues(t, 20, at)
		require.Equal(t, hash, same)
		require.NoError(t, always.Close())
		require.NoError(t, restored.Close())
	})
}

// largeAdder claims a number of records, and restores from files.
type largeAdder struct {
	adder
	records int
}

type largeState struct {
	state
	records int
}

func (a *largeAdder) Snapshot() (replication.Snapshot, error) {
	return &largeState{state: state{total: a.total}, records: a.records}, nil
}

func (a *largeAdder) RestoreFiles(head io.Reader, _ replication.FileReader) error {
	return a.Restore(head)
}

func (s *largeState) Records() int { return s.records }

func TestLargeStatesAreHashedLessOften(t *testing.T) {
	for records, want := range map[int]int{0: 70, 1<<19 - 1: 70, 1 << 19: 60, 1 << 20: 40, 1 << 21: 0} {
		synctest.Test(t, func(t *testing.T) {
			machine := statehash.New(&largeAdder{records: records}, 10)
			for op := range replication.OpNumber(75) {
				machine.Apply(op+1, operations(1))
				synctest.Wait()
			}
			at, _ := machine.Newest()
			require.EqualValues(t, want, at, "%d records", records)
			require.NoError(t, machine.Close())
		})
	}
}

func TestRestoreFilesReachesTheWrappedMachine(t *testing.T) {
	head, own := binary.LittleEndian.AppendUint64(nil, 42), &largeAdder{}
	require.NoError(t, statehash.New(own, 0).RestoreFiles(bytes.NewReader(head), nil))
	require.EqualValues(t, 42, own.total)
	require.ErrorContains(t, statehash.New(&adder{}, 0).RestoreFiles(bytes.NewReader(head), nil), "cannot restore")
}

// TestCloseCancelsHash checks that Close cancels the hash of a large state, and that no hash starts afterwards.
func TestCloseCancelsHash(t *testing.T) {
	blocked := make(chan struct{})
	machine := statehash.New(&adder{blocked: blocked}, 2)
	machine.Apply(1, operations(3))
	<-blocked
	machine.Apply(4, operations(3)) // would close blocked again if a second hash began
	require.NoError(t, machine.Close())
	machine.Apply(7, operations(3))
	require.NoError(t, machine.Close())
	at, _ := machine.Newest()
	require.Zero(t, at)
}
