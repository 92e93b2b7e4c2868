//go:build e2e && linux

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/verify/workload"
)

// loadedFleet is a cluster with the keys and the load of a benchmark.
type loadedFleet struct {
	*fleet
	clerk            *clerk.Clerk
	keys, valueBytes int
	zeros            bool // values are zeros instead of random bytes
}

func benchKey(n int) string { return fmt.Sprintf("key/%08d", n) }

func (l *loadedFleet) value() []byte {
	value := make([]byte, l.valueBytes)
	if !l.zeros {
		rand.Read(value)
	}
	return value
}

// fill loads the keys in order, in concurrent transactions of batch keys.
func (l *loadedFleet) fill(concurrency, batch int) {
	loaders, ctx := errgroup.WithContext(l.Context())
	loaders.SetLimit(concurrency)
	for first := 0; first < l.keys && ctx.Err() == nil; first += batch {
		loaders.Go(func() error {
			var keys []string
			for n := first; n < min(first+batch, l.keys); n++ {
				keys = append(keys, benchKey(n))
			}
			return benchload.Update(ctx, l.clerk, nil, keys, l.value)
		})
	}
	require.NoError(l, loaders.Wait())
}

// update reads and writes keys. A missing key is an error.
func (l *loadedFleet) update(ctx context.Context, keys ...string) error {
	return benchload.Update(ctx, l.clerk, keys, keys, l.value)
}

// startCallers starts callers that update the two keys that choose returns. It returns the counter of their commits.
func (l *loadedFleet) startCallers(
	driver *workload.Driver, options workload.Options, choose func(*workload.Client) (first, second int),
) *atomic.Int64 {
	var commits atomic.Int64
	options.Clerks = []*clerk.Clerk{l.clerk}
	driver.Start(func(ctx context.Context, c *workload.Client) error {
		defer commits.Add(1)
		first, second := choose(c)
		return l.update(ctx, benchKey(first), benchKey(second))
	}, options)
	return &commits
}

// procField returns a number from a file in a node's directory in /proc.
func (l *loadedFleet) procField(node int, file, name string) (number float64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", l.node(node).Process.Pid(), file))
	require.NoError(l, err)
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, err = fmt.Sscan(rest, &number)
	require.NoError(l, err)
	return number
}

func (l *loadedFleet) peakMiB(node int) float64 { return l.procField(node, "status", "VmHWM") / 1024 }
