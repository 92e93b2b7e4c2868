package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestArchitectureMapsEveryFolder compares the section "Folders" of ARCHITECTURE.md with the repository.
func TestArchitectureMapsEveryFolder(t *testing.T) {
	_, section, _ := strings.Cut(readDocument(t, "ARCHITECTURE.md"), "\n## Folders\n")
	section, _, _ = strings.Cut(section, "\n## ")
	top, internal, found := strings.Cut(section, "\n`internal` has")
	require.True(t, found)
	named := func(text string) (folders []string) {
		for _, match := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(text, -1) {
			folders = append(folders, match[1])
		}
		return folders
	}

	entries, err := os.ReadDir(filepath.Join(root(t), "internal"))
	require.NoError(t, err)
	var subjects []string
	for _, entry := range entries {
		if entry.IsDir() {
			subjects = append(subjects, entry.Name())
		}
	}
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(internal, -1) {
		listed = append(listed, row[1])
	}
	require.ElementsMatch(t, subjects, listed)

	// The root also has untracked folders, such as bin, so only those with packages must be listed.
	for _, p := range listPackages(t) {
		folder, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath, module), "/")
		require.Contains(t, named(top), folder)
	}
	for _, folder := range named(top) {
		require.DirExists(t, filepath.Join(root(t), folder))
	}
}

// TestArchitectureNamesExistingCode checks the files and functions that ARCHITECTURE.md and docs/internals refer to.
func TestArchitectureNamesExistingCode(t *testing.T) {
	text := readDocument(t, "ARCHITECTURE.md")
	for _, page := range documents(t) {
		if strings.HasPrefix(page, "docs/internals/") {
			text += readDocument(t, page)
		}
	}
	for _, file := range regexp.MustCompile("`([a-z_/]+\\.go)`").FindAllStringSubmatch(text, -1) {
		require.FileExists(t, filepath.Join("../../..", file[1]))
	}
	places := regexp.MustCompile("`([a-z_/]+\\.go)`: ((?:`\\w+`(?:, )?)+)").FindAllStringSubmatch(text, -1)
	require.Greater(t, len(places), 15, "the table is gone")
	for _, place := range places {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join("../../..", place[1]), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		functions := map[string]bool{}
		for _, declared := range file.Decls {
			if function, ok := declared.(*ast.FuncDecl); ok {
				functions[function.Name.Name] = true
			}
		}
		for name := range strings.SplitSeq(place[2], ", ") {
			require.True(t, functions[strings.Trim(name, "`")], "%s has no function %s", place[1], name)
		}
	}
}
