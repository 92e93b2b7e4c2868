//go:build e2e

package loads

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/benchload"
)

func TestMissingPostgresIsExplained(t *testing.T) {
	_, err := FindPostgres(t.TempDir())
	require.ErrorContains(t, err, "package postgresql")
}

func newPostgres(t *testing.T, callers int) *postgres {
	programs, err := FindPostgres("")
	if err != nil {
		t.Skip(err)
	}
	started, err := startPostgres(t.Context(), programs, Row{Callers: callers})
	require.NoError(t, err)
	return started.(*postgres)
}

// The comparison is fair only if PostgreSQL gives the same guarantees.
func TestPostgresIsSerializableAndReplicated(t *testing.T) {
	t.Setenv("PGOPTIONS", "-c synchronous_commit=off")
	ctx, client := t.Context(), newPostgres(t, 8)
	defer func() { require.NoError(t, client.close()) }()
	for setting, want := range map[string]string{
		"transaction_isolation": "serializable", "synchronous_commit": "on", "fsync": "on",
	} {
		var have string
		require.NoError(t, client.pool.QueryRow(ctx, "show "+setting).Scan(&have))
		require.Equal(t, want, have, setting)
	}

	oids := []string{"k/1", "k/2"}
	require.ErrorIs(t, client.get(ctx, "k/1"), benchload.ErrMissing)
	require.ErrorIs(t, client.update(ctx, oids, oids, nil), benchload.ErrMissing)
	require.NoError(t, fill(ctx, client, oids, 8))
	var writers sync.WaitGroup
	for range 32 {
		writers.Go(func() { assert.NoError(t, client.update(ctx, oids, oids, []byte("new")), "conflicts are retried") })
	}
	writers.Wait()

	require.NoError(t, client.openAccounts(ctx, oids))
	_, err := client.pool.Exec(ctx, "update accounts set balance = case when k = $1 then 3 else 1997 end", integerKey("k/2"))
	require.NoError(t, err)
	for range 32 {
		writers.Go(func() { assert.NoError(t, client.transfer(ctx, "k/2", "k/1")) })
	}
	writers.Wait()
	require.NoError(t, client.transfer(ctx, "k/1", "k/2"))
	balances, err := client.balances(ctx, oids)
	require.NoError(t, err)
	require.Equal(t, []int64{1999, 1}, balances, "only three of the 32 transfers had an effect")
	require.NoError(t, auditBank(ctx, client, oids))
	require.Error(t, auditBank(ctx, client, oids[:1]))

	standbys := client.cluster.servers[1:]
	require.NoError(t, stopPostgres(standbys[0]))
	require.NoError(t, client.put(ctx, "k/1", nil), "one standby is enough")
	require.NoError(t, stopPostgres(standbys[1]))
	limited, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	require.ErrorIs(t, client.put(limited, "k/1", nil), context.DeadlineExceeded, "the primary alone commits nothing")
}
