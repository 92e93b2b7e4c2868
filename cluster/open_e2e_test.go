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
	directory, program := t.TempDir(), read("examples/visits/main.go")
	require.Contains(t, program, "defer store.Close()")
	for name, content := range map[string]string{
		"main.go": strings.Replace(program, "defer store.Close()", "self, _ := os.FindProcess(os.Getpid()); defer self.Kill()", 1),
		"go.sum":  read("go.sum"),
		"go.mod": strings.Replace(read("go.mod"), "module "+module, "module example.com/visits", 1) +
			"\nrequire " + module + " v0.0.0\nreplace " + module + " => " + checkout + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o600))
	}
	t.Chdir(directory)
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", "visits", ".").CombinedOutput()
	require.NoError(t, err, string(out))
	for _, want := range []string{"1 <nil>\n", "2 <nil>\n", "3 <nil>\n"} {
		out, err := exec.CommandContext(t.Context(), "./visits").CombinedOutput()
		require.Equal(t, want, string(out))
		require.ErrorContains(t, err, "killed")
	}
}
