package clerk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
)

func TestLinkTokenHasOneHolderForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		token := newLinkToken()
		take := func(timeout time.Duration) (*linkHold, time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			hold := token.take(ctx, env.Machine(), 10*time.Second)
			return hold, time.Since(began)
		}
		hung, waited := take(time.Minute)
		require.Zero(t, waited)
		next, waited := take(time.Minute)
		require.Equal(t, 10*time.Second, waited)

		hung.release()
		none, _ := take(time.Second)
		require.Nil(t, none, "an expired hold cannot release its successor's")
		none.release()

		next.release()
		last, waited := take(time.Minute)
		require.Zero(t, waited)
		last.release()
	})
}
