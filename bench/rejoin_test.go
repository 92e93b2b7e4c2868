package bench

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMissedBytesNeedASuitableCluster(t *testing.T) {
	require.True(t, OwnOptions{}.allowsRejoin())
	require.True(t, OwnOptions{Replicas: 3}.allowsRejoin())
	for _, o := range []OwnOptions{
		{Replicas: 2}, {Together: true}, {TLS: true}, {Regions: &Regions{}}, {Cuttable: true}, {Ranged: 10},
	} {
		require.False(t, o.allowsRejoin(), "%+v", o)
	}
	_, err := Run(t.Context(), Target{}, Options{MissedBytes: 1})
	require.ErrorIs(t, err, ErrOptions)
	require.ErrorContains(t, err, "MissedBytes needs a temporary cluster")
}
