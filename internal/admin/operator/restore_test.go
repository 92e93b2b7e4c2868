package operator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAwaitRestoring(t *testing.T) {
	opening := Replica{Error: "the node has no such replica"}
	for name, test := range map[string]struct {
		later Replica
		want  error
	}{
		"a replica opens late":     {later: Replica{Restoring: true}},
		"a replica never opens":    {later: opening, want: ErrRestoreBlocked},
		"a replica serves clients": {want: ErrNotForRestore},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			pending, err := AwaitRestoring(ctx, func() []Replica {
				if time.Since(began) < time.Second {
					return []Replica{{Restoring: true}, opening}
				}
				return []Replica{{Restoring: true}, test.later}
			})
			require.ErrorIs(t, err, test.want, name)
			require.Equal(t, test.want == nil, pending, name)
			require.Equal(t, test.later.Error != "", ctx.Err() != nil, name)
		})
	}
}
