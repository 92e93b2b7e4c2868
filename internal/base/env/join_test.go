package env

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/ctxerr"
)

type joinKey struct{}

func TestJoinEndsWithEitherContext(t *testing.T) {
	for name, timeouts := range map[string][2]time.Duration{
		"own":           {time.Second, time.Minute},
		"other":         {time.Minute, time.Second},
		"already ended": {time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				own, cancelOwn := context.WithTimeout(context.WithValue(t.Context(), joinKey{}, 1), timeouts[0])
				defer cancelOwn()
				other, cancelOther := context.WithTimeoutCause(t.Context(), timeouts[1], errors.New("a cause"))
				defer cancelOther()
				want := time.Now().Add(min(timeouts[0], timeouts[1]))

				both, release := Join(own, other, Machine())
				defer release()
				deadline, _ := both.Deadline()
				require.Equal(t, want, deadline)
				require.Equal(t, 1, both.Value(joinKey{}))
				<-both.Done()
				require.Equal(t, want, time.Now())
				require.ErrorIs(t, ctxerr.Cause(both), context.DeadlineExceeded)
				require.NotErrorIs(t, ctxerr.Cause(both), context.Canceled)
			})
		})
	}
}

func TestJoinOfOneContextIsFree(t *testing.T) {
	withValue := context.WithValue(t.Context(), joinKey{}, 1)
	for _, other := range []context.Context{t.Context(), context.Background()} {
		require.Zero(t, testing.AllocsPerRun(10, func() {
			_, release := Join(withValue, other, Machine())
			release()
		}))
	}
}
