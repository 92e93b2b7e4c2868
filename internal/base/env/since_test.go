package env_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
)

// aheadEnv is the machine with a clock that is an hour ahead.
type aheadEnv struct{ env.Env }

func (e aheadEnv) Now() time.Time { return e.Env.Now().Add(time.Hour) }

func TestSinceUsesTheClockOfItsEnv(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		time.Sleep(time.Minute)
		require.Equal(t, time.Minute, env.Since(env.Machine(), began))
		require.Equal(t, time.Hour+time.Minute, env.Since(aheadEnv{env.Machine()}, began))
	})
}
