package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const root = "../../.."

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	require.NoError(t, err)
	return string(text)
}

func TestThePageMatchesTheResults(t *testing.T) {
	files, err := generateDocs(root)
	require.NoError(t, err)
	for name, want := range files {
		assert.Equal(t, want, readFile(t, name), "%s: run: go run -C bench/peers ./protocols --docs", name)
	}
}
