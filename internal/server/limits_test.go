package server

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The numbers in this file are those of docs/CONFIGURATION.md and docs/SECURITY.md, as literals.

// layoutOfSize returns a valid layout whose groups share their nodes.
func layoutOfSize(shards, replicas int) *Layout {
	l := &Layout{Placement: PlacementHash, Durability: "sync"}
	for i := range replicas {
		l.Coordinator = append(l.Coordinator, Member{Replica: uint32(i + 1), Address: fmt.Sprintf("node%d:7001", i)})
	}
	for i := range shards {
		l.Shards = append(l.Shards, ShardLayout{ID: uint32(i + 1), Replicas: l.Coordinator})
	}
	return l
}

func TestLimitsOfALayout(t *testing.T) {
	const second, milli = int(time.Second), int(time.Millisecond)
	for _, c := range []struct {
		name     string
		at, past int
		set      func(l *Layout, n int)
	}{
		{"fewest shards", 1, 0, func(l *Layout, n int) { *l = *layoutOfSize(n, 1) }},
		{"most shards", 1024, 1025, func(l *Layout, n int) { *l = *layoutOfSize(n, 7) }},
		{"most shards by range", 1024, 1025, func(l *Layout, n int) {
			*l = *layoutOfSize(n, 1)
			l.Placement = PlacementRange
			for i := range n - 1 {
				l.Splits = append(l.Splits, fmt.Sprint(i))
			}
		}},
		{"fewest replicas", 1, 0, func(l *Layout, n int) { l.Shards = layoutOfSize(1, n).Shards }},
		{"most replicas", 7, 8, func(l *Layout, n int) { l.Shards = layoutOfSize(1, n).Shards }},
		{"fewest coordinators", 1, 0, func(l *Layout, n int) { l.Coordinator = layoutOfSize(1, n).Coordinator }},
		{"most coordinators", 7, 8, func(l *Layout, n int) { l.Coordinator = layoutOfSize(1, n).Coordinator }},
		{"replicas for async", 3, 2, func(l *Layout, n int) { *l = *layoutOfSize(1, n); l.Durability = "async" }},
		{"replicas for memory", 3, 2, func(l *Layout, n int) { *l = *layoutOfSize(1, n); l.Durability = "memory" }},
		{"address", 255, 256, func(l *Layout, n int) {
			l.Coordinator = []Member{{Replica: 1, Address: strings.Repeat("h", n-len(":7001")) + ":7001"}}
		}},
		{"pins", 1000, 1001, func(l *Layout, n int) {
			for i := range n {
				l.Pins = append(l.Pins, Pin{OID: fmt.Sprint(i), Shard: 1})
			}
		}},
		{"bytes of splits and pins", 256 << 10, 256<<10 + 1, func(l *Layout, n int) {
			*l = *layoutOfSize(2, 1)
			for i := range 63 {
				l.Pins = append(l.Pins, Pin{OID: fmt.Sprintf("%04096d", i), Shard: 1})
			}
			l.Pins = append(l.Pins, Pin{OID: "pin", Shard: 1})
			l.Placement, l.Splits = PlacementRange, []string{strings.Repeat("s", n-63*4096-len("pin"))}
		}},
		{"least memory", 32 << 20, 32<<20 - 1, func(l *Layout, n int) { l.Memory = Size(n) }},
		{"fewest sessions", 1, -1, func(l *Layout, n int) { l.SessionsMax = n }}, // 0 is the default
		{"most sessions", 1_048_576, 1_048_577, func(l *Layout, n int) { l.SessionsMax = n }},
		{"shortest history", 120 * second, 120*second - 1, func(l *Layout, n int) { l.History = time.Duration(n) }},
		{"longest history", 24 * 3600 * second, 24*3600*second + 1, func(l *Layout, n int) { l.History = time.Duration(n) }},
		{"shortest snapshot", 120 * second, 120*second - 1, func(l *Layout, n int) { l.Timeouts.Snapshot = time.Duration(n) }},
		{"longest snapshot", 3600 * second, 3600*second + 1, func(l *Layout, n int) { l.Timeouts.Snapshot = time.Duration(n) }},
		{"shortest heartbeat", 10 * milli, 10*milli - 1, func(l *Layout, n int) { l.Timeouts.Heartbeat = time.Duration(n) }},
		{"longest view_change", 60 * second, 60*second + 1, func(l *Layout, n int) { l.Timeouts.ViewChange = time.Duration(n) }},
		{"view_change of three heartbeats", 30 * milli, 30*milli - 1, func(l *Layout, n int) {
			l.Timeouts = Timeouts{Heartbeat: 10 * time.Millisecond, ViewChange: time.Duration(n)}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			validate := func(n int) error {
				l := layoutOfSize(1, 1)
				c.set(l, n)
				return l.Validate()
			}
			require.NoError(t, validate(c.at))
			require.ErrorIs(t, validate(c.past), ErrConfig)
		})
	}
}

func TestLimitOfTheAuditFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, 64<<20-1)) // a sparse file
	audit, err := openAudit(path, auditBytesMax, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer audit.Close()
	_, err = audit.Write([]byte("\n"))
	require.NoError(t, err)
	require.NoFileExists(t, path+".1")
	_, err = audit.Write([]byte("\n"))
	require.NoError(t, err)
	rotated, err := os.Stat(path + ".1")
	require.NoError(t, err)
	require.EqualValues(t, 64<<20, rotated.Size())
}
