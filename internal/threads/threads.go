// Package threads adapts the number of threads that run Go code at once (GOMAXPROCS) to what a node needs.
//
// With a thread for each core, Go wakes further threads for every small burst of messages. Where several nodes share a
// few cores, that costs a quarter of their CPU time. A node therefore begins with one thread and gets more as soon as it
// keeps those busy that it has.
package threads

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/viewline/viewline/internal/platform"
)

const (
	// interval is how often the CPU time is looked at.
	interval = 250 * time.Millisecond
	// patience is how many times in a row fewer threads must be enough before there are fewer.
	patience = 4
)

// Adapt sets the number of threads of this process until ctx ends. It does nothing if the environment variable
// GOMAXPROCS has set it.
func Adapt(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	cores := runtime.GOMAXPROCS(0) // which respects the limits of a container
	if cores == 1 {
		return
	}
	defer runtime.GOMAXPROCS(cores)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	n := need{cores: cores, threads: 1}
	for before, began := used(), time.Now(); ; {
		runtime.GOMAXPROCS(n.threads)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now, ended := used(), time.Now()
		n.look(float64(now-before) / float64(ended.Sub(began)))
		before, began = now, ended
	}
}

// used returns the CPU time of this process.
func used() time.Duration {
	spent, _ := platform.CPUTime() // 0 if it is not known
	return spent
}

// need decides how many threads there should be.
type need struct {
	cores, threads int
	fewer          int // how many times in a row fewer threads were enough
}

// look takes how many cores were busy lately, on average.
func (n *need) look(busy float64) {
	switch {
	case busy > 0.85*float64(n.threads):
		n.threads, n.fewer = min(2*n.threads, n.cores), 0
	case n.threads > 1 && busy < 0.6*float64(n.threads-1):
		if n.fewer++; n.fewer >= patience {
			n.threads, n.fewer = n.threads-1, 0
		}
	default:
		n.fewer = 0
	}
}
