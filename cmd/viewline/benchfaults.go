package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// applyFaults sets the faults and the regions that the flags name.
func (f *benchFlags) applyFaults(ownCluster bool) error {
	if !ownCluster && (len(f.faults) > 0 || f.regions != "") {
		return errors.New("--fault and --regions need a cluster that bench starts: leave --coordinators away")
	}
	for _, text := range f.faults {
		faults, err := readFaults(text)
		if err != nil {
			return fmt.Errorf("--fault: %w", err)
		}
		f.Faults = append(f.Faults, faults...)
	}
	slices.SortStableFunc(f.Faults, func(a, b bench.Fault) int { return int(a.At - b.At) })
	if len(f.Faults) > 0 || f.regions != "" && f.regions != sweep.None {
		f.cluster.Together = false
	}
	f.cluster.Cuttable = slices.ContainsFunc(f.Faults, bench.Fault.CutsLinks)
	for _, fault := range f.Faults {
		if int(fault.Group) > f.cluster.Shards {
			return fmt.Errorf("--fault: %v: the cluster has %d shards", fault, f.cluster.Shards)
		}
	}
	if f.regions == "" || f.regions == sweep.None {
		return nil
	}
	regions, err := parseFile(f.regions, bench.ParseRegions)
	if err != nil {
		return fmt.Errorf("--regions: %w", err)
	}
	f.cluster.Regions = regions
	return nil
}

// readFaults returns the faults in a file, or those that the text itself names.
func readFaults(text string) ([]bench.Fault, error) {
	if _, err := os.Stat(text); err == nil {
		return parseFile(text, bench.ParseFaults)
	}
	words := strings.Fields(text)
	switch {
	case text == sweep.None:
		return nil, nil
	case len(words) == 1:
		return nil, fmt.Errorf("%s: there is no such file, and a fault is such as: kill primary at 5s", text)
	}
	return bench.ParseFaults(strings.NewReader(text))
}

// parseFile reads a file with a parser of package bench.
func parseFile[T any](path string, parse func(io.Reader) (T, error)) (parsed T, err error) {
	file, err := os.Open(path)
	if err != nil {
		return parsed, err
	}
	defer func() { _ = file.Close() }()
	if parsed, err = parse(file); err != nil {
		return parsed, fmt.Errorf("%s: %w", path, err)
	}
	return parsed, nil
}
