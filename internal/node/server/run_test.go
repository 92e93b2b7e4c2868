package server

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
)

// logLines passes on what is logged.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// TestRunKeepsGOMAXPROCS: a program may do other work while it runs nodes.
func TestRunKeepsGOMAXPROCS(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	done, err := provision.Initialise(localLayout(t))
	require.NoError(t, err)
	cfg, err := config.ReadNodeConfig(done.Nodes[0])
	require.NoError(t, err)
	lines, ended := make(logLines, 1000), make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		ended <- Run(ctx, cfg, NodeOptions{Logger: slog.New(slog.NewTextHandler(lines, nil))}, time.Second)
	}()
	for !strings.Contains(<-lines, "the coordinator's primary") {
	}
	require.Equal(t, 4, runtime.GOMAXPROCS(0))
	cancel()
	require.NoError(t, <-ended)
}
