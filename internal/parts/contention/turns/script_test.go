package turns

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var update = flag.Bool("update", false, "rewrite the decisions in testdata/scripts")

// decisionColumn is where the arrow of a decision begins, unless the event is longer.
const decisionColumn = 32

// script is a file whose first line states a principle. Empty lines separate its scenarios, each of which begins with
// a clerk that knows nothing. A line is a comment, or an event with its decisions, which player.events lists:
//
//	blocked b@2 -> release 1; wait at 2
type script struct {
	path      string
	scenarios []scenario
}

type scenario struct {
	path      string
	firstLine int
	lines     []string
}

func readScripts(t *testing.T) (scripts []script) {
	t.Helper()
	paths, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		scripts = append(scripts, parseScript(path, string(text)))
	}
	return scripts
}

func parseScript(path, text string) script {
	parsed := script{path: path}
	firstLine := 1
	for paragraph := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n\n") {
		lines := strings.Split(paragraph, "\n")
		parsed.scenarios = append(parsed.scenarios, scenario{path: path, firstLine: firstLine, lines: lines})
		firstLine += len(lines) + 1
	}
	return parsed
}

// play returns the lines with the actual decisions, up to the first one that is malformed.
func (s scenario) play(omitted omit.Set) (played []string, err error) {
	p := newPlayer(omitted)
	for i, line := range s.lines {
		if strings.HasPrefix(line, "#") {
			played = append(played, line)
			continue
		}
		event, _, _ := strings.Cut(line, "->")
		line = strings.TrimSpace(event)
		decisions, err := p.play(line)
		if err != nil {
			return played, fmt.Errorf("%s:%d: %w", s.path, s.firstLine+i, err)
		}
		if len(decisions) > 0 {
			line = fmt.Sprintf("%-*s -> %s", decisionColumn-1, line, strings.Join(decisions, "; "))
		}
		played = append(played, line)
	}
	return played, nil
}

func TestScripts(t *testing.T) {
	for _, script := range readScripts(t) {
		t.Run(strings.TrimSuffix(filepath.Base(script.path), ".txt"), func(t *testing.T) {
			var paragraphs []string
			for _, s := range script.scenarios {
				played, err := s.play("")
				require.NoError(t, err)
				paragraphs = append(paragraphs, strings.Join(played, "\n")+"\n")
				if !*update {
					assert.Equal(t, s.lines, played, "%s:%d: if this is right, use -update", s.path, s.firstLine)
				}
			}
			if *update {
				require.NoError(t, os.WriteFile(script.path, []byte(strings.Join(paragraphs, "\n")), 0o600))
			}
		})
	}
}

func TestMalformedScripts(t *testing.T) {
	for text, want := range map[string]string{
		"begin\nleap":                   `bad.txt:4: unknown event "leap"`,
		"round a@1":                     "bad.txt:3: no call has begun",
		"begin soon":                    `bad.txt:3: unexpected argument "soon"`,
		"begin deadline=soon":           `bad.txt:3: invalid duration "soon"`,
		"begin\nafter":                  "bad.txt:4: expected one duration",
		"begin\nround":                  "bad.txt:4: expected a key, such as a@1",
		"begin\nround a@x":              `bad.txt:4: invalid key "a@x"`,
		"begin\nround a@1 a@2":          "bad.txt:4: the key a is at shard 1",
		"begin\ngranted":                "bad.txt:4: no request has been sent",
		"begin\nround a@1\nblocked b@2": "bad.txt:5: no request has been sent to shard 2",
	} {
		_, err := parseScript("bad.txt", "# A principle.\n\n"+text).scenarios[1].play("")
		assert.EqualError(t, err, want)
	}
}

// shows reports whether a comment of the scenario names the rule, and a decision changes without it. The events after
// that decision may no longer be possible.
func (s scenario) shows(rule rulefile.Rule) bool {
	name := strings.TrimPrefix(rule.Constant, "Rule")
	if !slices.ContainsFunc(s.lines, func(line string) bool { return strings.HasPrefix(line, "# "+name+":") }) {
		return false
	}
	correct, _ := s.play("")
	mutated, _ := s.play(omit.Of(rule.Name))
	common := min(len(correct), len(mutated))
	return !slices.Equal(correct[:common], mutated[:common])
}

func TestEveryRuleChangesItsScript(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	byTitle := map[string]script{}
	for _, script := range readScripts(t) {
		byTitle[script.scenarios[0].lines[0]] = script
	}
	for _, rule := range rulefile.Read(t, ".") {
		t.Run(rule.Constant, func(t *testing.T) {
			script, ok := byTitle["# "+rule.Heading]
			require.True(t, ok, "no script begins with the principle %q", rule.Heading)
			isShown := slices.ContainsFunc(script.scenarios, func(s scenario) bool { return s.shows(rule) })
			assert.True(t, isShown, "%s needs a scenario that names the rule, and changes without it", script.path)
		})
	}
}
