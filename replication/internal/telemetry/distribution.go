// Package telemetry provides latency histograms and rate-limited warnings for the replication backends and their transport.
package telemetry

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/replication"
)

// The upper bounds of the buckets double from 0.1 ms to 3.3 s. An overflow bucket counts longer durations.
const (
	bucketMin = 100 * time.Microsecond
	buckets   = 16
)

// Distribution counts durations in a histogram. All replication backends use it with the same buckets, so that their measurements can be
// compared. The zero value is ready to use. It is safe for concurrent use.
type Distribution struct {
	counts      [buckets + 1]atomic.Uint64
	nanoseconds atomic.Uint64
}

// Add counts a duration. A negative one counts as 0.
func (d *Distribution) Add(took time.Duration) {
	took = max(took, 0)
	d.counts[bucket(took)].Add(1)
	d.nanoseconds.Add(uint64(took))
}

func bucket(took time.Duration) int {
	return min(bits.Len64(uint64(max(took, 1)-1)/uint64(bucketMin)), buckets)
}

// Histogram returns the counts, with the buckets in seconds.
func (d *Distribution) Histogram() replication.Histogram {
	h := replication.Histogram{Sum: time.Duration(d.nanoseconds.Load()).Seconds()}
	for i := range d.counts {
		h.Counts = append(h.Counts, d.counts[i].Load())
		if i < buckets {
			h.Bounds = append(h.Bounds, (bucketMin << i).Seconds())
		}
	}
	return h
}
