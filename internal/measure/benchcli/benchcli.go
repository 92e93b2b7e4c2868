// Package benchcli holds what the command line needs from package bench beyond its public API.
package benchcli

import (
	"context"
	"errors"
	"fmt"
)

// ErrRefused means that the state of the data forbids a load or an unload.
var ErrRefused = errors.New("bench: refused")

// SeededPrefix returns the key prefix of a run in a temporary cluster. The prefix determines the shards of the keys, so
// runs with the same seed have the same placement.
func SeededPrefix(seed uint64) string { return fmt.Sprintf("bench/%016x", seed) }

// Progress reports the steps before a measurement. Each function may be nil.
type Progress struct {
	// Loaded is called after each transaction of the initial load, with the number of keys written so far.
	Loaded func(keys int)
	// Joined is called when a client process has been admitted to a run, with its number.
	Joined func(client int)
}

type progressKey struct{}

// WithProgress returns a context in which benchmarks report to p.
func WithProgress(ctx context.Context, p Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// ReportLoaded calls the context's Progress.Loaded.
func ReportLoaded(ctx context.Context, keys int) {
	if p, _ := ctx.Value(progressKey{}).(Progress); p.Loaded != nil {
		p.Loaded(keys)
	}
}

// ReportJoined calls the context's Progress.Joined.
func ReportJoined(ctx context.Context, client int) {
	if p, _ := ctx.Value(progressKey{}).(Progress); p.Joined != nil {
		p.Joined(client)
	}
}
