package search

import (
	"flag"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

var failing = flag.Uint64("failing", 0, "the seed at which TestSubject fails")

// TestSubject is the search that TestFlags runs.
func TestSubject(t *testing.T) {
	Run(t, []uint64{9, 12}, func(t *testing.T, seed uint64) { require.NotEqual(t, *failing, seed) })
}

func TestFlags(t *testing.T) {
	t.Setenv("VIEWLINE_TEST_FULL", "")
	for _, c := range []struct {
		flags  []string
		prints string
		fails  bool
	}{
		{[]string{"-failing=10"}, `^PASS`, false},
		{[]string{"-failing=12"}, `go test .*\./internal/testing/search -run '\^TestSubject\$' -v -seed 12\n`, true},
		{[]string{"-failing=9", "-seed=0"}, `1 seeds from 0 have passed in .*; the next is 1\n`, false},
		{[]string{"-seed=4294967295"}, `the next is 4294967296\n`, false},
		{[]string{"-failing=600", "-seed=500", "-for=1h"}, `-seed 600\n`, true},
	} {
		output, err := exec.CommandContext(t.Context(), os.Args[0], append(c.flags, "-test.run=TestSubject")...).Output()
		require.Equal(t, c.fails, err != nil, "%v: %s", c.flags, output)
		require.Regexp(t, c.prints, string(output))
	}
}
