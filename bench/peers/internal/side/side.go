// Package side defines one side of a comparison: what it is told, what it can be asked, and the figures that it
// reports. Packages loads, features and costs implement it.
package side

import (
	"context"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
)

// The names of sides. The rows of features have further ones for simpler work.
const (
	Viewline = "viewline" // the build under test
	Old      = "old"      // another build
	Etcd     = "etcd"
	Postgres = "postgres"
	Badger   = "badger"
	Bbolt    = "bbolt"
)

// Spec is what all kinds of rows know about their side.
type Spec struct {
	Name string
	// Build is the directory of the side's programs.
	Build string
	// Directory is for the side's data. It lasts for the whole comparison.
	Directory string
	// Both sides of a pair have the same Seed and Round, and so draw the same keys.
	Seed  uint64
	Round int
	// WarmUp and Duration are those of a load that runs alone.
	WarmUp, Duration time.Duration
	// Etcd is the path of that program, and Postgres the directory of PostgreSQL's programs.
	Etcd, Postgres string
}

// Program returns the path of a program of the side's build.
func (s Spec) Program(name string) string { return filepath.Join(s.Build, name) }

// RoundSeed returns a seed that is new in each round.
func (s Spec) RoundSeed() uint64 { return s.Seed<<32 + uint64(s.Round) }

// Subject is a running system that is ready for its row. A row uses either Turn or Run.
type Subject interface {
	// Turn runs a short turn of load.
	Turn(ctx context.Context, request alternate.Request) (alternate.Response, error)
	// Run makes the whole measurement, while the other side does not run.
	Run(ctx context.Context) (Figures, error)
	// Counters returns the costs so far. It fails if a part of the system has ended.
	Counters(ctx context.Context) (Counters, error)
	// Audit fails if the data are wrong after the measurement. A warning reports operations that have failed.
	Audit(ctx context.Context) (warning string, err error)
	// Close stops the system.
	Close() error
}

// Figures are the results of one side of a pair, by name.
type Figures map[string]float64

// The names of figures. Those of CPU time and fsyncs are per operation.
const (
	Millis     = "ms"
	Rate       = "operations/s"
	P50        = "p50 ms"
	P99        = "p99 ms"
	CPU        = "CPU µs"
	ServerCPU  = "servers' CPU µs"
	ClientCPU  = "client's CPU µs"
	Fsyncs     = "fsyncs"
	Leased     = "reads under a lease %"
	RestCores  = "cores at rest"
	PeakMiB    = "peak MiB"
	ClientsP99 = "clients' p99 ms"
	ProgramMB  = "program MB"
	IdleCPU    = "idle CPU %"
	IdleBytes  = "idle bytes/s"
)

// InMillis converts a duration to the unit of the figures.
func InMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

// SetTime records the time of one operation, and the rate that follows from it.
func (f Figures) SetTime(d time.Duration) {
	f[Millis] = InMillis(d)
	f[Rate] = 1 / d.Seconds()
}

// Counters are totals since the start of a system. Those that it does not have are 0.
type Counters struct {
	ServerCPU, ClientCPU time.Duration
	Fsyncs               uint64
	// LeaseReads and RoundReads are as in bench.Cost.
	LeaseReads, RoundReads uint64
}

// SetCosts records what the operations between two readings have cost.
func (f Figures) SetCosts(before, after Counters, operations float64) {
	micros := func(d time.Duration) float64 { return d.Seconds() * 1e6 / operations }
	if after.ClientCPU > 0 {
		f[ServerCPU] = micros(after.ServerCPU - before.ServerCPU)
		f[ClientCPU] = micros(after.ClientCPU - before.ClientCPU)
		f[CPU] = f[ServerCPU] + f[ClientCPU]
	}
	if after.Fsyncs > 0 {
		f[Fsyncs] = float64(after.Fsyncs-before.Fsyncs) / operations
	}
	leased := after.LeaseReads - before.LeaseReads
	if reads := leased + after.RoundReads - before.RoundReads; reads > 0 {
		f[Leased] = 100 * float64(leased) / float64(reads)
	}
}
