package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckTag(t *testing.T) {
	require.NoError(t, source{version: "1.0.0"}.checkTag("v1.0.0"))
	require.NoError(t, source{version: "1.0.0", dirty: true}.checkTag(""))
	require.ErrorContains(t, source{version: "1.0.0", dirty: true}.checkTag("v1.0.0"), "uncommitted")
	for _, tag := range []string{"v1.0.0", "1.0.0-dev", "v1.0.0-dev.1"} {
		require.ErrorContains(t, source{version: "1.0.0-dev"}.checkTag(tag), "differs", tag)
	}
}

func TestWrongTagBuildsNothing(t *testing.T) {
	out := t.TempDir() + "/dist"
	require.ErrorContains(t, release(options{out: out, tag: "v0.0.0"}), "differs")
	require.NoDirExists(t, out)
}
