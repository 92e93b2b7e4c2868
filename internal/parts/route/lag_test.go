package route

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/txn"
)

func TestOnlyALaterTimestampLowersTheLag(t *testing.T) {
	var r Router
	for _, response := range []struct {
		name      string
		lag, want pace.Lag
		asOf      txn.Timestamp
	}{
		{"the first lag", pace.Lag{Until: 100, Millis: 9}, pace.Lag{Until: 100, Millis: 9}, 110},
		{"an earlier timestamp", pace.Lag{}, pace.Lag{Until: 100, Millis: 9}, 90},
		{"a shard", pace.Lag{Until: 120, Millis: 5}, pace.Lag{Until: 120, Millis: 9}, 0},
		{"a later timestamp", pace.Lag{}, pace.Lag{}, 130},
	} {
		r.recordLag(response.lag, response.asOf)
		require.Equal(t, response.want, r.Lag(), response.name)
	}
}
