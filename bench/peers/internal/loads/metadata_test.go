//go:build e2e

package loads

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

func TestEtcdPreventsWriteSkew(t *testing.T) {
	program, err := FindEtcd("etcd")
	if err != nil {
		t.Skip(err)
	}
	s, err := startEtcd(t.Context(), program, Row{})
	require.NoError(t, err)
	requireNoWriteSkew(t, s)
}

func TestPostgresPreventsWriteSkew(t *testing.T) { requireNoWriteSkew(t, newPostgres(t, 2)) }

// requireNoWriteSkew races the removal of a directory with a create in it, in both orders. Each reads what the other
// writes, so the one that commits second must run again.
func requireNoWriteSkew(t *testing.T, s store) {
	defer func() { require.NoError(t, s.close()) }()
	for first, directory := range []string{"a", "b"} {
		racers := []metadata.Operation{
			{Run: func(ctx context.Context, r metadata.Reader) (metadata.Change, error) {
				return changeOf(directory), r.Scan(ctx, directory+"/", 1, func(string, []byte) {})
			}},
			{Run: func(ctx context.Context, r metadata.Reader) (metadata.Change, error) {
				_, err := r.Get(ctx, directory, directory+"/file")
				return changeOf(directory + "/file"), err
			}},
		}
		runs := 0
		overtaken := func(ctx context.Context, r metadata.Reader) (metadata.Change, error) {
			runs++
			change, err := racers[1-first].Run(ctx, r)
			if err == nil && runs == 1 {
				_, err = s.runMetadata(ctx, racers[first])
			}
			return change, err
		}
		_, err := s.runMetadata(t.Context(), metadata.Operation{Run: overtaken})
		require.NoError(t, err)
		require.Equal(t, 2, runs)
	}
}

func changeOf(key string) metadata.Change {
	return metadata.Change{Writes: []metadata.Write{{Key: key, Value: []byte("changed")}}}
}
