// Package search selects and runs the seeds of a seeded test. It gives every such test the same two flags:
//
//	-for DURATION  start consecutive seeds until this much real time has passed
//	-seed N        the first seed; without -for, the only one, which replays it
//
// Without these flags, a test runs its fixed sample of seeds. `make search` runs the searches by name.
package search

import (
	"context"
	"flag"
	"fmt"
	"iter"
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/seeds"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of a search; without -for, the only one")
	duration  = flag.Duration("for", 0, "the real time for which a search starts seeds")
)

// First returns the first seed, which is 1 by default.
func First() uint64 { return *firstSeed }

// Requested reports whether the flags select the seeds. A test must then not require events that only its sample is
// known to have.
func Requested() bool { return *duration > 0 || Replaying() }

// Replaying reports whether the flags select a single seed.
func Replaying() (hasSeed bool) {
	flag.Visit(func(f *flag.Flag) { hasSeed = hasSeed || f.Name == "seed" })
	return hasSeed && *duration <= 0
}

// Sample returns count consecutive seeds.
func Sample(first, count uint64) (sample []uint64) {
	for i := range count {
		sample = append(sample, first+i)
	}
	return sample
}

// Run runs a subtest for each selected seed, on all cores. A search ends at its first failure. Without flags, a test
// with an empty sample is skipped.
func Run(t *testing.T, sample []uint64, test func(t *testing.T, seed uint64)) {
	t.Helper()
	runOn(t, runtime.GOMAXPROCS(0), sample, test)
}

// RunSerially is Run for a test that changes the environment or the working directory.
func RunSerially(t *testing.T, sample []uint64, test func(t *testing.T, seed uint64)) {
	t.Helper()
	runOn(t, 1, sample, test)
}

func runOn(t *testing.T, workers int, sample []uint64, test func(t *testing.T, seed uint64)) {
	t.Helper()
	if !Requested() && len(sample) == 0 {
		t.Skip("it has no sample: run `make search`")
	}
	Range(t, uint64(len(sample)), func(ctx context.Context, first, count uint64) uint64 {
		var ran atomic.Uint64
		seeds.Share(ctx, workers, first, count, func(share iter.Seq[uint64]) {
			for seed := range share {
				if !Requested() {
					seed = sample[seed-first]
				}
				ran.Add(1)
				if !t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) }) {
					t.Log(Command(t, seed))
				}
				if Requested() && t.Failed() {
					return
				}
			}
		})
		return ran.Load()
	})
}

// Range passes the selected seeds to a simulator that runs whole ranges. Its sample is the seeds from 1 to sampleSize.
// run must start no seed after ctx has ended, and returns the number of seeds that it ran.
func Range(t *testing.T, sampleSize uint64, run func(ctx context.Context, first, count uint64) (ran uint64)) {
	t.Helper()
	if !Requested() {
		run(t.Context(), 1, sampleSize)
		return
	}
	ctx, count, began := t.Context(), uint64(1), time.Now()
	if !Replaying() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *duration)
		defer cancel()
		count = math.MaxInt64
	}
	ran := run(ctx, First(), count)
	if ran == 0 {
		t.Fatalf("no seed has started within -for %v", *duration)
	}
	if !t.Failed() {
		fmt.Printf("%s: %d seeds from %d have passed in %v; the next is %d\n",
			t.Name(), ran, First(), time.Since(began).Round(time.Second), First()+ran)
	}
}

// Command tells how to replay a seed of a test, in the root of the module.
func Command(t *testing.T, seed uint64) string {
	command := "go test"
	if testutil.Full() {
		command = "VIEWLINE_TEST_FULL=1 " + command
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		if i := slices.IndexFunc(build.Settings, func(s debug.BuildSetting) bool { return s.Key == "-tags" }); i >= 0 {
			command += " -tags " + build.Settings[i].Value
		}
		command += " ." + strings.TrimSuffix(strings.TrimPrefix(build.Path, build.Main.Path), ".test")
	}
	return fmt.Sprintf("replay: %s -run '^%s$' -v -seed %d", command, strings.ReplaceAll(t.Name(), "/", "$/^"), seed)
}
