package bubble

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSettleWaitsForBackgroundWork(t *testing.T) {
	require.False(t, Inside())
	synctest.Test(t, func(t *testing.T) {
		const yields = 1000
		var done atomic.Int64
		var all sync.WaitGroup
		all.Go(func() {
			for range yields {
				runtime.Gosched()
				done.Add(1)
			}
		})
		for range 3 {
			all.Go(func() {
				Settle()
				assert.EqualValues(t, yields, done.Load())
			})
		}
		all.Wait()
	})
}
