package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

var (
	// markdownCode matches a fenced block with its language, an indented line, or a code span.
	markdownCode = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```|^    +([^`\n]+)$|`([^`]+)`")
	// invocation matches the arguments of viewline, up to the end of the shell command.
	invocation = regexp.MustCompile(`(?m)(?:(?:^|[|;&(]|\bdo|sudo|=\S+) *|\./|bin/|go run \./cmd/)viewline ([^|;&#)\n]*)`)
	flagWord   = regexp.MustCompile(`^\[?(--[a-z][a-z0-9-]*|-[a-z]$)`)
	plainWord  = regexp.MustCompile(`^[a-z][a-z-]*$`)
	// removal matches the changelog's announcement of a deleted command, as scripts/interfaces.py does.
	removal = regexp.MustCompile("The (command|flag) `viewline [^`]+` is gone")
)

// commandTree returns the root command, with its global flags.
func commandTree(t *testing.T) (root *cobra.Command) {
	streams := cli.Streams{Out: io.Discard, Err: io.Discard}
	require.Equal(t, cli.ExitOK, cli.Run(t.Context(), []string{"version"}, streams, func(a *cli.App) *cobra.Command {
		root = rootCommand(a)
		return root
	}))
	return root
}

// commandLines returns the arguments of viewline that a page shows. A code span may omit the program's name, as in
// `shard add --count 2`, or also the command, as in `--count`.
func commandLines(root *cobra.Command, page string) (lines []string) {
	for _, code := range markdownCode.FindAllStringSubmatch(page, -1) {
		language, block, span := code[1], code[2]+code[3], strings.Join(strings.Fields(code[4]), " ")
		if !slices.Contains([]string{"", "sh", "bash", "console", "ini"}, language) {
			continue
		}
		for _, found := range invocation.FindAllStringSubmatch(strings.ReplaceAll(block, "\\\n", "")+span, -1) {
			lines = append(lines, found[1])
		}
		if first, _, _ := strings.Cut(span, " "); strings.HasPrefix(first, "--") || subcommand(root, first) != nil {
			lines = append(lines, span)
		}
	}
	return lines
}

func subcommand(parent *cobra.Command, name string) *cobra.Command {
	for _, command := range parent.Commands() {
		if command.Name() == name || command.HasAlias(name) {
			return command
		}
	}
	return nil
}

// hasFlag reports whether a command has a flag or, if recursive is set, whether any command below it does.
func hasFlag(command *cobra.Command, flag string, recursive bool) bool {
	name := strings.TrimLeft(flag, "-")
	if len(name) == 1 {
		return command.Flags().ShorthandLookup(name) != nil ||
			command.Root().PersistentFlags().ShorthandLookup(name) != nil
	}
	inSubcommand := func(sub *cobra.Command) bool { return hasFlag(sub, flag, true) }
	return name == "help" || command.Flag(name) != nil ||
		recursive && slices.ContainsFunc(command.Commands(), inSubcommand)
}

// checkCommandLine returns an error for the first command or flag that does not exist.
func checkCommandLine(root *cobra.Command, line string) error {
	command, words := root, strings.Fields(line)
	for ; len(words) > 0 && subcommand(command, words[0]) != nil; words = words[1:] {
		command = subcommand(command, words[0])
	}
	takesNoArguments := command.Use == command.Name()
	if len(words) > 0 && command.HasSubCommands() && takesNoArguments && plainWord.MatchString(words[0]) {
		return fmt.Errorf("%s has no command %s", command.CommandPath(), words[0])
	}
	for _, word := range words {
		if word == "--" {
			break
		}
		if flag := flagWord.FindStringSubmatch(word); flag != nil && !hasFlag(command, flag[1], command == root) {
			return fmt.Errorf("%s has no flag %s", command.CommandPath(), flag[1])
		}
	}
	return nil
}

func TestManualNamesExistingCommandsAndFlags(t *testing.T) {
	root, count := commandTree(t), 0
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := filepath.Glob("../../" + pattern)
		require.NoError(t, err)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			require.NoError(t, err)
			for _, line := range commandLines(root, removal.ReplaceAllString(string(text), "")) {
				assert.NoError(t, checkCommandLine(root, line), "%s: %s", page, line)
				count++
			}
		}
	}
	require.Greater(t, count, 400, "too few matches")
}

func TestManualCheckFindsMistakes(t *testing.T) {
	root := commandTree(t)
	for page, want := range map[string]string{
		"Run `viewline stats`.":                         "viewline has no command stats",
		"Run `viewline shard\ngrow`.":                   "viewline shard has no command grow",
		"Run `nodes drain A --now`.":                    "viewline nodes drain has no flag --now",
		"Pass `--no-such-flag`.":                        "viewline has no flag --no-such-flag",
		"```sh\nviewline get k \\\n  --ttl=1s\n```":     "viewline get has no flag --ttl",
		"    go run ./cmd/viewline demo -x # a comment": "viewline demo has no flag -x",
	} {
		lines := commandLines(root, page)
		require.Len(t, lines, 1, page)
		require.EqualError(t, checkCommandLine(root, lines[0]), want)
	}
}
