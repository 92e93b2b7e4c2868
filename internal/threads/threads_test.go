package threads

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// More threads come at once, and go one by one when it is quiet.
func TestThreadsFollowTheLoad(t *testing.T) {
	n := need{cores: 6, threads: 1}
	look := func(busy float64, times int) int {
		for range times {
			n.look(busy, 0)
		}
		return n.threads
	}
	require.Equal(t, 1, look(0.7, 1000))
	require.Equal(t, 2, look(0.9, 1))
	require.Equal(t, 2, look(1.5, 1000), "two are enough")
	require.Equal(t, 4, look(1.9, 1))
	require.Equal(t, 6, look(5, 2), "never more than cores")
	require.Equal(t, 6, look(0.1, patience-1))
	require.Equal(t, 6, look(4, 1), "busy again: the quiet time begins anew")
	require.Equal(t, 5, look(0.1, patience))
	require.Equal(t, 1, look(0.1, 4*patience))
	require.Equal(t, 1, look(0, 1000))
}

// The process has its threads back at the end.
func TestAdapt(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		Adapt(ctx)
	}()
	var seen []int
	require.Eventually(t, func() bool {
		seen = append(seen, runtime.GOMAXPROCS(0))
		return slices.Contains(seen, 1)
	}, 10*time.Second, time.Millisecond)
	cancel()
	<-ended
	require.Equal(t, 4, runtime.GOMAXPROCS(0))
	t.Setenv("GOMAXPROCS", "3")
	Adapt(context.Background()) // returns: the user has decided
}
