package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
)

// records are the lines of a log.
type records struct {
	mu   sync.Mutex
	text strings.Builder
}

func (r *records) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(line)
}

// primaries returns the replicas that became primary, in order.
func (r *records) primaries(t *testing.T, group uint32) (replicas []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for line := range strings.Lines(r.text.String()) {
		var record struct {
			Audit          string
			Group, Replica uint32
		}
		require.NoError(t, json.Unmarshal([]byte(line), &record))
		if record.Audit == "primary" && record.Group == group {
			replicas = append(replicas, record.Replica)
		}
	}
	return replicas
}

// The audit log records each new primary, including after a failover.
func TestANewPrimaryIsRecorded(t *testing.T) { onBackends(t, testANewPrimaryIsRecorded) }

func testANewPrimaryIsRecorded(t *testing.T, backend string) {
	log := &records{}
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Backend: backend, Logger: slog.New(slog.NewJSONHandler(log, nil))})
	first, err := c.Primary(within(t), 1)
	require.NoError(t, err)
	require.Equal(t, []uint32{1}, log.primaries(t, cluster.CoordinatorGroup))
	require.NoError(t, c.Kill(1, first))
	require.NoError(t, operator.Poll(within(t), func() error {
		if all := log.primaries(t, 1); len(all) < 2 || all[len(all)-1] == first {
			return errors.New(fmt.Sprint("the primaries were ", all))
		}
		return nil
	}))
}
