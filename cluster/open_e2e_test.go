//go:build e2e

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOpenInAnotherModule builds README's program outside the checkout. Its runs end with kill -9 instead of Close.
func TestOpenInAnotherModule(t *testing.T) {
	checkout, err := filepath.Abs("..")
	require.NoError(t, err)
	read := func(name string) string {
		content, err := os.ReadFile(filepath.Join(checkout, name))
		require.NoError(t, err)
		return string(content)
	}
	const module = "github.com/viewline/viewline"
	directory, program := t.TempDir(), read("examples/transfer/main.go")
	require.Contains(t, program, "store.Close()")
	for name, content := range map[string]string{
		"main.go": strings.Replace(program, "store.Close()", "kill()", 1),
		"kill.go": `package main; import "os"
			func kill() error { self, _ := os.FindProcess(os.Getpid()); return self.Kill() }`,
		"go.sum": read("go.sum"),
		"go.mod": strings.Replace(read("go.mod"), "module "+module, "module example.com/transfer", 1) +
			"\nrequire " + module + " v0.0.0\nreplace " + module + " => " + checkout + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o600))
	}
	t.Chdir(directory)
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", "transfer", ".").CombinedOutput()
	require.NoError(t, err, string(out))
	for _, want := range []string{"alice 70 bob 130\n", "alice 40 bob 160\n", "alice 10 bob 190\n"} {
		out, err := exec.CommandContext(t.Context(), "./transfer").CombinedOutput()
		require.Equal(t, want, string(out))
		require.ErrorContains(t, err, "killed")
	}
}
