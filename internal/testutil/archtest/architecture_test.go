package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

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
