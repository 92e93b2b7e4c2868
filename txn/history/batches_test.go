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
