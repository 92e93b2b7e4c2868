package server

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/provision"
)

// blockedLog is a log handler that blocks until it is closed. Those of slog would hold a mutex, and so stop virtual
// time.
type blockedLog chan struct{}

func (blockedLog) Enabled(context.Context, slog.Level) bool { return true }
func (l blockedLog) WithAttrs([]slog.Attr) slog.Handler     { return l }
func (l blockedLog) WithGroup(string) slog.Handler          { return l }

func (l blockedLog) Handle(context.Context, slog.Record) error {
	<-l
	return nil
}

func TestNodesServeWhileTheirLogIsBlocked(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		log := make(blockedLog)
		defer close(log)
		f.logger = slog.New(log)
		all, _ := f.foundWithData()
		require.NoError(f, f.stop(1))
		f.requireWrites(all...)

		node := f.nodes[2].node
		for range 5 {
			node.options.Logger.Info(strings.Repeat("x", 1<<20))
		}
		require.Positive(f, node.counters()["dropped_lines.log"])
	})
}
