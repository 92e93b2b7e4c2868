//go:build e2e && unix

package archtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestTutorialCommandsRun runs each page's code blocks in one bash session, in an empty directory:
//
//   - An sh block is run, and every command in it must succeed.
//   - A text block is the standard output of the preceding sh block. "..." matches anything. Without a text block, the
//     output must be empty.
//   - A block whose first line is a comment with a file name is saved under that name.
func TestTutorialCommandsRun(t *testing.T) {
	bin := t.TempDir() // shared, so that the binary is linked once
	pages := []string{"README.md", "docs/guide/GETTING-STARTED.md"}
	released := testutil.UnpackRelease(t, pages...)
	texts := map[string]string{}
	for _, page := range pages {
		texts[page] = readDocument(t, page)
		text, err := os.ReadFile(filepath.Join(released, page))
		require.NoError(t, err)
		texts["released/"+page] = string(text)
	}
	for name, page := range texts {
		t.Run(name, func(t *testing.T) {
			outputs := t.TempDir()
			localize, coordinators := localizer(t)
			script, want := tutorialScript(t, localize.Replace(page), outputs)
			runBash(t, script, "GOBIN="+bin, "PATH="+bin+":"+os.Getenv("PATH"), "VIEWLINE_COORDINATORS="+coordinators, "VIEWLINE_TIMEOUT=2m")
			require.NotEmpty(t, strings.Join(want, ""), "the page shows no output")
			for i, text := range want {
				got, err := os.ReadFile(filepath.Join(outputs, fmt.Sprint(i)))
				require.NoError(t, err)
				pattern := strings.ReplaceAll(regexp.QuoteMeta(text), `\.\.\.`, ".*")
				require.Regexp(t, "(?s)^"+pattern+"$", string(got), "output of sh block %d", i+1)
			}
		})
	}
}

// localizer returns the only changes that the test makes to a page, and the addresses that replace the default ones.
func localizer(t *testing.T) (localize *strings.Replacer, coordinators string) {
	checkout, err := filepath.Abs(root(t))
	require.NoError(t, err)
	pairs := []string{
		// These commands are not run: this checkout is the clone, its tests are running already, and CI runs the demo.
		"git clone https://github.com/viewline/viewline ~/viewline\n", "true\n",
		"go run ./cmd/viewline demo", "true",
		"go test ./... ", "true ",
		"go install ./cmd/viewline", "go install -C '" + checkout + "' ./cmd/viewline",
		"~/viewline", "'" + checkout + "'",
	}
	addresses := make([]string, 3)
	for i := range addresses {
		addresses[i], err = cluster.FreeAddress()
		require.NoError(t, err)
		pairs = append(pairs, fmt.Sprintf("127.0.0.1:%d", 7001+i), addresses[i])
	}
	pairs = append(pairs, "viewline start >", "viewline start --listen "+addresses[0]+" >")
	return strings.NewReplacer(pairs...), strings.Join(addresses, ",")
}

// tutorialScript converts a page to a script that writes the output of sh block i to the file outputs/i. It also returns
// the output that the page shows for each block.
func tutorialScript(t *testing.T, page, outputs string) (script string, want []string) {
	require.NotRegexp(t, `(?m)^\n {4}\S`, codeFence.ReplaceAllString(page, "block\n"), "indented code would not be run")
	fileName := regexp.MustCompile(`^(?://|#) (\w+\.\w+)\n`)
	for _, block := range codeBlocks(page) {
		switch name := fileName.FindStringSubmatch(block.text); {
		case block.language == "sh":
			script += fmt.Sprintf("{\n%s} >'%s/%d'\n", block.text, outputs, len(want))
			want = append(want, "")
		case block.language == "text":
			require.NotEmpty(t, want, "output without a command")
			want[len(want)-1] = block.text
		case name != nil:
			script += fmt.Sprintf("cat >%s <<'END_OF_FILE'\n%sEND_OF_FILE\n", name[1], block.text)
		default:
			require.Equal(t, "go", block.language, "a block that would not be run:\n%s", block.text)
		}
	}
	return script + "wait\n", want
}

// runBash runs a script in a temporary directory, and then kills the processes that it left behind.
func runBash(t *testing.T, script string, environment ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log")) // not a pipe, which background jobs would keep open
	require.NoError(t, err)
	defer log.Close()
	bash := exec.CommandContext(ctx, "bash", "-ex", "-c", script)
	bash.Dir, bash.Env, bash.Stderr = t.TempDir(), append(os.Environ(), environment...), log
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, bash.Start())
	defer syscall.Kill(-bash.Process.Pid, syscall.SIGKILL)
	err = bash.Wait()
	trace, _ := os.ReadFile(log.Name())
	require.NoError(t, err, "%s", trace)
}
