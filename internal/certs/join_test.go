package certs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeepNodeKeepsRecentAddressesAndRepairsTheDirectory(t *testing.T) {
	a, err := NewAuthority(strings.Repeat("a", 32))
	require.NoError(t, err)
	directory := t.TempDir()
	keep := func(address string) []string {
		require.NoError(t, a.KeepNode(directory, []string{address}))
		identity, err := Read(directory)
		require.NoError(t, err)
		return identity.Addresses
	}
	keep("a:1")
	require.Equal(t, []string{"b:1", "a:1"}, keep("b:1"))
	for i := range formerAddressesMax {
		require.LessOrEqual(t, len(keep(fmt.Sprintf("c:%d", i+1))), formerAddressesMax+1)
	}
	for _, name := range []string{CertificateFile, KeyFile, AuthoritiesFile} { // as after a crash between two writes
		require.NoError(t, os.Remove(filepath.Join(directory, name)))
		require.Contains(t, keep("d:1"), "d:1")
	}
}
