package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cluster"
)

// applyWorkload sets the workload that the flags name, and refuses flags that have no meaning for it.
func (f *benchFlags) applyWorkload(given func(flag string) bool) error {
	f.Kind = bench.Kind(strings.ToLower(f.kind))
	if given("ycsb") {
		if given("kind") && f.Kind != bench.RunYCSB {
			return fmt.Errorf("--ycsb is for --kind %s, not for --kind %s", bench.RunYCSB, f.Kind)
		}
		f.Kind = bench.RunYCSB
		file, err := readYCSB(f.ycsb)
		if err != nil {
			return err
		}
		f.ycsbFile, f.YCSB = file, &file.Workload
	} else if f.Kind == bench.RunYCSB {
		return fmt.Errorf("--kind %s needs --ycsb: a letter from a to f, or a property file", bench.RunYCSB)
	}
	if (f.Kind == bench.Counter || f.Kind == bench.Queue) && !given("keys") {
		f.Keys = 0
	}
	if err := f.checkUnusedFlags(given); err != nil {
		return err
	}
	if f.Kind != bench.Transaction {
		f.Reads, f.Writes = 0, 0
	} else if f.Reads == 0 && f.Writes == 0 {
		return errors.New("--reads 0 and --writes 0: a transaction reads or writes something")
	}
	if f.cluster.Log == "" { // the results name it
		f.cluster.Log = "wal"
		if f.cluster.Backend == cluster.BackendRaft {
			f.cluster.Log = "bbolt"
		}
	}
	return nil
}

// checkUnusedFlags names a flag that was given although the workload does not use it.
func (f *benchFlags) checkUnusedFlags(given func(flag string) bool) error {
	for _, flag := range []string{"reads", "writes"} {
		if given(flag) && f.Kind != bench.Transaction {
			return fmt.Errorf("--%s is for --kind %s, not for --kind %s", flag, bench.Transaction, f.Kind)
		}
	}
	for _, flag := range []string{"keys", "value-bytes", "theta", "spread", "one-shard"} {
		if given(flag) && f.Kind == bench.RunYCSB {
			return fmt.Errorf("--%s has no meaning with --ycsb, whose workload says it", flag)
		}
	}
	for _, flag := range []string{"keys", "theta", "spread", "one-shard", "placement"} {
		if given(flag) && f.Kind == bench.Queue {
			return fmt.Errorf("--%s has no meaning with --kind %s", flag, bench.Queue)
		}
	}
	return nil
}

// rejectZeros names a flag that was set to 0 although a run cannot have that: in the options of a run, 0 stands for the default.
func rejectZeros(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(flag *pflag.Flag) {
		if !slices.Contains([]string{"callers", "clerks", "keys", "value-bytes", "spread", "duration"}, flag.Name) {
			return
		}
		for _, value := range valuesOf(flag) {
			if value == "0" || value == "0s" {
				err = errors.Join(err, fmt.Errorf("--%s %s: it must be more", flag.Name, value))
			}
		}
	})
	return err
}

// checkCluster refuses a cluster that cannot be started, and leases that were asked for where there are none.
func (f *benchFlags) checkCluster(given func(flag string) bool, own bool) error {
	if f.cluster.Backend == cluster.BackendRaft && f.cluster.Leases && given("leases") {
		return errors.New("backend raft has no leases: leave --leases away")
	}
	if !own {
		return nil
	}
	if f.Shards > f.cluster.Shards && f.cluster.Shards > 0 {
		return fmt.Errorf("--spread %d needs --shards %d or more, not %d", f.Shards, f.Shards, f.cluster.Shards)
	}
	return f.cluster.Validate()
}

// applyPlacement sets how the cluster that is started places the objects of a run.
func (f *benchFlags) applyPlacement(own bool) error {
	switch {
	case f.placement != cluster.PlacementHash && f.placement != cluster.PlacementRange:
		return fmt.Errorf("--placement is %q, need %s or %s", f.placement, cluster.PlacementHash, cluster.PlacementRange)
	case f.placement == cluster.PlacementHash || !own:
		return nil
	case len(f.callers)*len(f.thetas) > 1:
		return errors.New("--placement range has a cluster for each run: for several, take viewline bench sweep")
	}
	f.Prefix, f.cluster.Ranged = bench.RangedPrefix, f.Names()
	return nil
}
