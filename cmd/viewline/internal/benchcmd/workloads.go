package benchcmd

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
	"github.com/viewline/viewline/internal/measure/smallbank"
	"github.com/viewline/viewline/internal/measure/tpcc"
)

// applyStandardWorkload selects a workload that is not built into package bench, and rejects the flags that it would
// ignore.
func (f *benchFlags) applyStandardWorkload(changed func(flag string) bool) error {
	unused := []string{"warehouses"}
	switch {
	case f.Workload != nil: // of WorkloadCommand
		f.Warehouses = 0
		return nil
	case f.Kind == tpcc.Kind:
		f.Workload, unused = tpcc.New, []string{"theta", "spread", "one-shard", "value-bytes"}
	case f.Kind == smallbank.Kind:
		f.Workload, unused = smallbank.New, append(unused, "spread", "one-shard", "value-bytes")
	case f.Kind == metadataKind:
		f.Workload = newMetadataWorkload
		unused = append(unused, "spread", "one-shard", "value-bytes")
		if !changed("keys") {
			f.Keys = metadata.Directories
		}
	case f.Kind != "" && !slices.Contains(bench.Kinds(), f.Kind):
		kinds := append(bench.Kinds(), smallbank.Kind, tpcc.Kind, metadataKind)
		return fmt.Errorf("%w: unknown kind %q; the kinds are %v", bench.ErrOptions, f.Kind, kinds)
	}
	if f.Kind != tpcc.Kind {
		f.Warehouses = 0
	}
	if f.Kind != metadataKind {
		unused = append(unused, "mix")
	}
	if i := slices.IndexFunc(unused, changed); i >= 0 {
		return fmt.Errorf("--%s cannot be used with --kind %s", unused[i], f.Kind)
	}
	return nil
}
