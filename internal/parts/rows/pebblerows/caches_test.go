package pebblerows

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheCachesFollowTheMemory(t *testing.T) {
	const rowCount, valueBytes = 1500, 10_000
	f := newFixture(t, Options{}, "")
	require.NoError(t, f.Ingest(func(add func(string, []byte) error) (err error) {
		for i := 0; i < rowCount && err == nil; i++ {
			err = add(fmt.Sprintf("k%04d", i), []byte(strings.Repeat("v", valueBytes)))
		}
		return err
	}))
	caches := f.engine.options.Caches
	for _, memory := range []int64{1, 512 << 20} {
		caches.Memory = func() int64 { return memory }
		caches.Resize()
		hits := f.Stats().CacheHits
		for i := range 2 * rowCount {
			_, err := f.Get(fmt.Sprintf("k%04d", i%rowCount))
			require.NoError(t, err)
		}
		fits := memory > 1
		require.Equal(t, fits, f.Stats().CacheHits-hits == rowCount, "rows, with %d", memory)
		require.Equal(t, fits, caches.blocks.Size() > cacheBytesMin+1<<20, "blocks, with %d", memory)
	}
}
