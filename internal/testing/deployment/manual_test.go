package deployment

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	repository = "../../../"

	compose    = "Compose"
	kubernetes = "Kubernetes"
	systemd    = "systemd"
)

// block is an indented block of a page, or a command in a table with the column "Goal".
type block struct {
	title    string // of its section or row
	commands string
}

func readBlocks(t *testing.T, page string) (blocks []block) {
	text, err := os.ReadFile(repository + "docs/operate/" + page)
	require.NoError(t, err)
	title, linkMarkup := "", regexp.MustCompile(`\[|\]\(.*\)`)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		switch {
		case strings.HasPrefix(paragraph, "#"):
			title = strings.TrimLeft(paragraph, "# ")
		case strings.HasPrefix(paragraph, "    "):
			blocks = append(blocks, block{title, strings.ReplaceAll(paragraph[4:], "\n    ", "\n")})
		case strings.HasPrefix(paragraph, "| Goal |"):
			for _, row := range strings.Split(paragraph, "\n")[2:] {
				cells := strings.Split(strings.Trim(row, "| "), " | ")
				for _, cell := range cells[1:] {
					blocks = append(blocks, block{linkMarkup.ReplaceAllString(cells[0], ""), strings.Trim(cell, "`")})
				}
			}
		}
	}
	return blocks
}

// isFor reports whether the block has nothing that belongs to another engine.
func (b block) isFor(engine string) bool {
	foreign, ok := map[string]string{
		compose: `kubectl|helm|--set`, kubernetes: `docker|VIEWLINE_|secrets/|\broll\b`,
	}[engine]
	return !ok || !regexp.MustCompile(foreign).MatchString(b.commands)
}

// This needs no engine, so CI notices a section that has been added or renamed.
func TestEverySectionHasAProcedure(t *testing.T) {
	procedures, err := os.ReadFile("containers_test.go")
	require.NoError(t, err)
	blocks := readBlocks(t, "CONTAINERS.md")
	require.Greater(t, len(blocks), 30)
	for _, b := range blocks {
		assert.True(t, strings.Contains(string(procedures), strconv.Quote(b.title)), "no test runs %q", b.title)
		assert.True(t, b.isFor(compose) || b.isFor(kubernetes), "a block of %q mixes the engines", b.title)
	}
}
