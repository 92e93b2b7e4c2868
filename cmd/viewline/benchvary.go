package main

import (
	"fmt"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
)

// parseAxis reads a value of --vary, such as theta=0,0.9. Flags that change together are one axis: backend+log=vr+wal,raft+bbolt.
func parseAxis(text string) (sweep.Axis, error) {
	knob, values, found := strings.Cut(text, "=")
	if !found {
		return sweep.Axis{}, fmt.Errorf("--vary %s has no values, as in theta=0,0.9", text)
	}
	names := flagsOf(knob)
	axis := sweep.Axis{Knob: strings.Join(names, "+")}
	for _, value := range strings.Split(values, ",") {
		parts := partsOf(knob, value)
		if len(parts) != len(names) {
			return sweep.Axis{}, fmt.Errorf("--vary %s: %q has %d values for %d flags", text, value, len(parts), len(names))
		}
		single := newSingleRun()
		for i, name := range names {
			if single.flags.Lookup(name) == nil {
				return sweep.Axis{}, fmt.Errorf("--vary %s: a run has no flag --%s", text, name)
			}
			if err := single.flags.Set(name, strings.TrimSpace(parts[i])); err != nil {
				return sweep.Axis{}, fmt.Errorf("--vary %s: %w", text, ExplainFlagError(err))
			}
			parts[i] = strings.Join(valuesOf(single.flags.Lookup(name)), "") // 0.90 is 0.9
		}
		axis.Values = append(axis.Values, strings.Join(parts, "+"))
	}
	return axis, nil
}

// flagsOf returns the flags that an axis changes.
func flagsOf(knob string) []string {
	names := strings.Split(knob, "+")
	for i, name := range names {
		names[i] = strings.TrimLeft(strings.TrimSpace(name), "-")
	}
	return names
}

// partsOf returns the value of each flag.
func partsOf(knob, value string) []string {
	if !strings.Contains(knob, "+") {
		return []string{value} // which may have a + of its own
	}
	return strings.Split(value, "+")
}
