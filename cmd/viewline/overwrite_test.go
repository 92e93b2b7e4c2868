package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
)

func TestNoOutputOverwritesAnInput(t *testing.T) {
	for _, c := range []struct{ input, line string }{
		{"in/sweep.jsonl", "bench report in --to OUT"},
		{"in/sweep.jsonl", "bench report in other --to OUT"},
		{"in/sweep.jsonl", "bench report other in --into OUT"},
		{"in/history", "bench merge other in/history --report OUT"},
		{"in/recording", "console in/recording --out OUT"},
		{"in/recording", "console - --out OUT"},
		{"in/tls.key", "export OUT --format jsonl --identity in"},
		{"in/manifest.json", "backup in --metrics-file OUT"},
		{"in/backup-1-000001.part", "backup in --metrics-file OUT"},
		{"in/ca.crt", "backup other --identity in --metrics-file OUT"},
		{"in/tls.crt", "shell --identity in --history-file OUT"},
	} {
		t.Run(c.line, func(t *testing.T) {
			t.Chdir(t.TempDir())
			require.NoError(t, os.Mkdir("in", 0o700))
			require.NoError(t, os.WriteFile(c.input, []byte("precious"), 0o600))
			require.NoError(t, os.Link(c.input, "hard"))
			require.NoError(t, os.Symlink(c.input, "soft"))
			require.NoError(t, os.Symlink("in", "parent"))
			input, err := os.Open(c.input)
			require.NoError(t, err)
			defer input.Close()
			for _, output := range []string{c.input, "hard", "soft", filepath.Join("parent", filepath.Base(c.input))} {
				var errs strings.Builder
				arguments := strings.Fields(strings.Replace(c.line, "OUT", output, 1))
				streams := cli.Streams{In: input, Out: io.Discard, Err: &errs, Network: network}
				code := run(t.Context(), arguments, streams)
				require.Equal(t, cli.ExitUsage, code, errs.String())
				require.Contains(t, errs.String(), "would overwrite")
			}
			content, err := os.ReadFile(c.input)
			require.NoError(t, err)
			require.Equal(t, "precious", string(content))
		})
	}
}

func TestFetchedAuthorityDoesNotOverwriteTheToken(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("ca.crt", nil, 0o600))
	requireUsageErrors(t, []usageCase{{"cert fetch --token-file ca.crt --out .", "would overwrite"}})
}

func TestMetricsDoNotOverwriteANewBackup(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.fails("backup saved --metrics-file saved/"+backup.ManifestFile, cli.ExitUsage, "the backup succeeded")
		const beside = "backup saved --metrics-file saved/a.prom"
		f.run("backup verify saved", beside, beside)
	})
}
