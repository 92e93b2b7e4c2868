package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// The limits, in lines.
const (
	functionLinesMax = 70
	fileLinesMax     = 800
)

type goPackage struct {
	ImportPath string
	Imports    []string
	Deps       []string
	Standard   bool
	Export     string // the file with export data, if requested
}

// modulePackages caches the result of listPackages. The tests do not run in parallel.
var modulePackages []goPackage

func listPackages(t *testing.T) []goPackage {
	if modulePackages == nil {
		// bin has the linters' npm packages, one of which contains Go code.
		isTool := func(p goPackage) bool { return within(p.ImportPath, module+"bin") }
		modulePackages = slices.DeleteFunc(goList(t, "./..."), isTool)
	}
	return modulePackages
}

func goList(t *testing.T, arguments ...string) []goPackage {
	t.Helper()
	command := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports,Deps,Standard"}, arguments...)...)
	command.Dir = root(t)
	var failure bytes.Buffer
	command.Stderr = &failure
	output, err := command.Output()
	require.NoError(t, err, failure.String())
	var packages []goPackage
	for decoder := json.NewDecoder(bytes.NewReader(output)); ; {
		var p goPackage
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return packages
		} else {
			require.NoError(t, err)
		}
		packages = append(packages, p)
	}
}

func root(t *testing.T) string {
	t.Helper()
	directory, err := filepath.Abs("../../..")
	require.NoError(t, err)
	return directory
}

type sourceFile struct {
	path   string
	text   string
	syntax *ast.File
	lines  *token.File
}

// sourceFiles returns the hand-written Go files that are not tests.
func sourceFiles(t *testing.T) []sourceFile { return goFiles(t, false) }

func goFiles(t *testing.T, tests bool) []sourceFile {
	t.Helper()
	files, err := parsedGoFiles()
	require.NoError(t, err)
	files = slices.DeleteFunc(slices.Clone(files), func(file sourceFile) bool {
		return !tests && strings.HasSuffix(file.path, "_test.go")
	})
	require.Greater(t, len(files), 20)
	return files
}

// parsedGoFiles reads and parses the repository once. The tests share the syntax trees, and must not change them.
var parsedGoFiles = sync.OnceValues(func() (files []sourceFile, err error) {
	top := filepath.FromSlash("../../..")
	set := token.NewFileSet()
	err = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && path != top && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "bin" || entry.Name() == "testdata") { // bin has tools
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, ".pb.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(top, path)
		if err != nil {
			return err
		}
		syntax, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, sourceFile{filepath.ToSlash(name), string(text), syntax, set.File(syntax.Pos())})
		return nil
	})
	return files, err
})

func TestFilesAndFunctionsAreShort(t *testing.T) {
	var long []string
	for _, file := range goFiles(t, true) {
		if lines := strings.Count(file.text, "\n"); lines > fileLinesMax {
			long = append(long, fmt.Sprintf("%s has %d lines: split it by subject", file.path, lines))
		}
		for _, declaration := range file.syntax.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok {
				lines := file.lines.Line(function.End()) - file.lines.Line(function.Pos()) + 1
				if lines > functionLinesMax {
					long = append(long, fmt.Sprintf("%s: %s has %d lines", file.path, function.Name.Name, lines))
				}
			}
		}
	}
	require.Empty(t, long)
}

// globals are the allowed package-level variables, apart from errors and type assertions: tables that Go cannot
// declare as constants. Do not add a new one without need, because state should belong to a value that a caller
// creates.
var globals = []string{
	"bench/report.files",
	"cmd/viewline/internal/console.pageFiles",
	"cmd/viewline/internal/gateway.openAPI",
	"coordinator.noEffect",
	"coordinator.tookEffect",
	"internal/base/buildinfo.linkedRevision", // the linker cannot set a constant
	"internal/base/sys/fastio.process",       // state: its rings bound the descriptors of the whole process
	"internal/node/datadir.castagnoli",
	"internal/parts/placement.slotHashes",
	"internal/parts/route.sentinels",
	"internal/testing/search.duration", // flags of the test binary
	"internal/testing/search.firstSeed",
	"recipes/lease.holderWatches", // state: it bounds the watches of all leases, which share only their clerk
	"replication/internal/codec.Castagnoli",
	"replication/internal/wal.zeroBuffer",
	"replication/raft.castagnoli",
	"replication/transport.castagnoli",
	"shardserver.reasonCounters",
}

func TestNoGlobalsThatChangeAndNoInit(t *testing.T) {
	var found []string
	for _, file := range sourceFiles(t) {
		pkg := filepath.ToSlash(filepath.Dir(file.path))
		for _, declaration := range file.syntax.Decls {
			switch declaration := declaration.(type) {
			case *ast.FuncDecl:
				require.False(t, declaration.Recv == nil && declaration.Name.Name == "init", "%s has an init function", file.path)
			case *ast.GenDecl:
				for _, name := range variables(declaration) {
					found = append(found, pkg+"."+name)
				}
			}
		}
	}
	slices.Sort(found)
	require.Equal(t, globals, found)
}

// variables returns the names in a declaration, except errors and `var _`.
func variables(declaration *ast.GenDecl) (names []string) {
	if declaration.Tok != token.VAR {
		return nil
	}
	for _, spec := range declaration.Specs {
		for _, name := range spec.(*ast.ValueSpec).Names {
			if name.Name != "_" && !strings.HasPrefix(strings.ToLower(name.Name), "err") {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

func TestEveryPackageHasAComment(t *testing.T) {
	documented := map[string]bool{}
	for _, file := range sourceFiles(t) {
		pkg := filepath.ToSlash(filepath.Dir(file.path))
		documented[pkg] = documented[pkg] || file.syntax.Doc != nil
	}
	packages := make([]string, 0, len(documented))
	for pkg := range documented {
		packages = append(packages, pkg)
	}
	slices.Sort(packages)
	for _, pkg := range packages {
		require.True(t, documented[pkg], "package %s has no package comment", pkg)
	}
}

func TestNothingIsLeftUnfinished(t *testing.T) {
	unfinished := []string{"TO" + "DO", "FIX" + "ME", "XX" + "X"}
	for _, file := range goFiles(t, true) {
		for _, word := range unfinished {
			require.NotContains(t, file.text, word, file.path)
		}
	}
}

// TestStoredDataHasDurableDirectories: os.MkdirAll does not sync the parent of a new directory, so a power failure can remove
// the directory with all of its synced files.
func TestStoredDataHasDurableDirectories(t *testing.T) {
	for _, file := range sourceFiles(t) {
		if withinAny(file.path, []string{"internal/admin/backup", "internal/parts/access/certs", "internal/node", "replication"}) {
			require.False(t, strings.Contains(file.text, "os.MkdirAll("), "%s must use fsutil.MkdirAll", file.path)
		}
	}
}
