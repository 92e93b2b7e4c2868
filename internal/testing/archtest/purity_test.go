package archtest

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// anyOrder is the beginning of the comment that a range over a map needs, with the reason why the order makes no
// difference.
const anyOrder = "// any order: "

// TestPurePackagesAreDeterministic: pure packages have no goroutines, channels or select statements, and no range over
// a map, whose order is random, unless a comment on the line explains why the order makes no difference.
func TestPurePackagesAreDeterministic(t *testing.T) {
	set := token.NewFileSet()
	var paths []string
	for _, pkg := range pure {
		paths = append(paths, module+pkg)
	}
	exports := exportData(t, paths...)
	imports := importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, pkg := range pure {
		for _, found := range nondeterminism(t, set, imports, pkg, parsePackage(t, set, pkg)) {
			t.Error(found)
		}
	}
}

// TestNondeterminismIsFound checks the helper function of the test above.
func TestNondeterminismIsFound(t *testing.T) {
	const source = `package p
type names map[int]string
func f(m names, c chan int, list []int) {
	go f(nil, nil, nil)
	select {}
	for range m {}
	for range m {} // any order: nothing is done
	for i := range list { _ = i }
	for range 3 { c <- 1 }
	<-c
}`
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "p.go", source, parser.ParseComments)
	require.NoError(t, err)
	found := nondeterminism(t, set, importer.Default(), "p", []*ast.File{file})
	require.Equal(t, []string{
		"p.go:3: a channel in p", "p.go:4: a goroutine in p", "p.go:5: a select in p", "p.go:6: a range over a map in p",
	}, found)
}

func parsePackage(t *testing.T, set *token.FileSet, pkg string) []*ast.File {
	var files []*ast.File
	for _, source := range sourceFiles(t) {
		if source.path != pkg && filepath.ToSlash(filepath.Dir(source.path)) != pkg {
			continue
		}
		file, err := parser.ParseFile(set, source.path, source.text, parser.ParseComments)
		require.NoError(t, err)
		files = append(files, file)
	}
	require.NotEmpty(t, files, pkg)
	return files
}

func nondeterminism(t *testing.T, set *token.FileSet, imports types.Importer, pkg string, files []*ast.File) (found []string) {
	info := types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	_, err := (&types.Config{Importer: imports}).Check(pkg, set, files, &info)
	require.NoError(t, err)
	report := func(node ast.Node, what string) {
		position := set.Position(node.Pos())
		found = append(found, fmt.Sprintf("%s:%d: %s in %s", position.Filename, position.Line, what, pkg))
	}
	for _, file := range files {
		excused := excusedLines(set, file)
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.GoStmt:
				report(node, "a goroutine")
			case *ast.SelectStmt:
				report(node, "a select")
			case *ast.ChanType:
				report(node, "a channel")
			case *ast.RangeStmt:
				if _, isMap := info.Types[node.X].Type.Underlying().(*types.Map); isMap && !excused[set.Position(node.Pos()).Line] {
					report(node, "a range over a map")
				}
			}
			return true
		})
	}
	return found
}

func excusedLines(set *token.FileSet, file *ast.File) map[int]bool {
	lines := map[int]bool{}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if strings.HasPrefix(comment.Text, anyOrder) {
				lines[set.Position(comment.Pos()).Line] = true
			}
		}
	}
	return lines
}
