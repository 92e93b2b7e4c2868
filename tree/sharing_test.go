package tree

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// Each creator reads its session after it has found the path vacant.
func TestGoroutinesOfATransactionCreateANodeOnce(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		var sessions []string
		for range 5 {
			session, err := f.OpenSession(f.ctx, time.Minute)
			require.NoError(t, err)
			sessions = append(sessions, session.ID())
		}
		var created atomic.Int64
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			created.Store(0)
			var creators sync.WaitGroup
			for _, session := range sessions {
				creators.Go(func() {
					_, err := f.In(tx).CreateWith(f.ctx, "/leader", nil, CreateOptions{Session: session})
					if err == nil {
						created.Add(1)
					} else {
						assert.ErrorIs(t, err, ErrExists)
					}
				})
			}
			creators.Wait()
			return nil
		}))
		require.EqualValues(t, 1, created.Load())
	})
}
