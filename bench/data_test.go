package bench

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

func TestLoadWaitsForOverloadedShards(t *testing.T) {
	for _, test := range []struct {
		failure, want error
		duration      time.Duration
	}{
		{clerk.ErrOverloaded, nil, time.Minute},
		{clerk.ErrOverloaded, clerk.ErrOverloaded, time.Hour},
		{errors.Join(clerk.ErrOverloaded, clerk.ErrOutcomeUnknown), clerk.ErrOutcomeUnknown, time.Minute},
		{clerk.ErrUnavailable, clerk.ErrUnavailable, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			require.ErrorIs(t, retryOverloaded(t.Context(), func() error {
				if time.Since(began) < test.duration {
					return test.failure
				}
				return nil
			}), test.want)
		})
	}
}
