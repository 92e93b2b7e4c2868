package history

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestARestoreDecodesWhileItInstalls(t *testing.T) {
	const keys, valueBytes = 350, 10_000
	for name, test := range map[string]struct{ inBase, spills bool }{
		"a base file":               {inBase: true},
		"a delta file":              {},
		"a base file, with spills":  {inBase: true, spills: true},
		"a delta file, with spills": {spills: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, overlaps := newSpiller(t, "", FormatSpill), 0
			s.options.Overlap = func(first, second func()) {
				overlaps++
				var running sync.WaitGroup
				running.Go(first)
				second()
				running.Wait()
			}
			if !test.inBase {
				s.checkpointNow()
			}
			for i := 1; i <= keys; i++ {
				s.logged(s.txn(i, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), strings.Repeat("v", valueBytes)))
			}
			s.advance(1000, 1000, 0)
			s.checkpointNow()
			want, within := s.Hash(), &loadLimit{}
			if test.spills {
				within.bytes = batchBytes / 2
			}
			s.log = make([]Operation, s.Applied())

			require.NoError(t, s.restartWithin(within, true))
			require.Equal(t, want, s.Hash())
			require.Equal(t, keys*valueBytes/batchBytes, overlaps)
			require.Equal(t, test.spills, s.versions.base != nil)
		})
	}
}

func TestARestoreAllocatesPagesAhead(t *testing.T) {
	const keys, valueBytes = 3000, 2000
	s := newSpiller(t, "", FormatSpill)
	write := s.txn(1, 10)
	for i := 1; i <= keys; i++ {
		write.put(fmt.Sprint("k", i), strings.Repeat("v", valueBytes))
		if i%100 == 0 {
			s.logged(write)
			write = s.txn(1+i, txn.Timestamp(10+i))
		}
	}
	storage := &fileStorage{}
	storage.checkpoint(t, s.State)

	var reserves []int
	loader, options := &fileLoader{open: storage.open, buffer: newFileBuffer()}, s.options
	options.Overlap = func(first, second func()) {
		reserves = append(reserves, len(loader.state.objects.reserve))
		runInTurn(first, second)
	}
	restored, err := restoreRecords(options, recordReader(storage.head), loader)
	require.NoError(t, err)
	require.Equal(t, s.Hash(), restored.Hash())

	const pagesPerBatch = batchBytes / (valueBytes + entryBytes) / pageItems
	require.InDelta(t, pagesPerBatch/aheadShare, reserves[len(reserves)-1], 1)
	require.Nil(t, restored.objects.reserve)
	require.False(t, restored.objects.loading)
	require.Less(t, restored.objects.capacity(), keys+pageItems)
}

func TestAPageFromTheReserveIsNotCopiedAgain(t *testing.T) {
	p := pages[int]{reserve: newPages[int](1)}
	reserved := p.reserve[0]
	p.copy()
	*p.mutable(0) = 1
	require.Same(t, reserved, p.all[0])

	shared := p.copy()
	*p.mutable(0) = 2
	require.Equal(t, 1, *shared.at(0))
}

func TestARestoreGrowsOnlyOneBucket(t *testing.T) {
	const buckets, perBucket = 20, 1000
	var s versionStore
	var want [][]recentVersion
	for bucket := range buckets {
		want = append(want, nil)
		for number := range uint32(perBucket) {
			want[bucket] = append(want[bucket], recentVersion{ts: txn.TimestampAt(256 << bucket), number: number})
		}
	}
	allocations := testing.AllocsPerRun(1, func() {
		s = versionStore{loading: true}
		for _, list := range want {
			for _, v := range list {
				s.addRecent(v, true)
			}
		}
	})
	require.Equal(t, want, s.recent)
	require.Less(t, allocations, float64(4*buckets))
}
