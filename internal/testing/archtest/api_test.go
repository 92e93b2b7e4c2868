package archtest

import (
	"flag"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite the lists of exported names in api/")

// forApplications lists the packages that programs are meant to import, apart from recipes and examples.
var forApplications = []string{
	"bench", "clerk", "cluster", "cluster/clustertest", "keys", "manage", "table", "tree", "txn",
	"cmd/viewline/benchmain",
	"replication", "replication/register", "replication/replicationtest", "replication/sessions",
	"replication/statehash", "replication/transport",
	"replication/raft", "replication/raft/rafttest", "replication/raft/streams",
	"replication/vr", "replication/vr/storage", "replication/vr/streams", "replication/vr/vrtest",
}

// publicPackages returns the comment of each package that another module can import, by directory.
func publicPackages(t *testing.T) map[string]string {
	comments := map[string]string{}
	for _, file := range sourceFiles(t) {
		pkg := path.Dir(file.path)
		if file.syntax.Name.Name != "main" && !isInternal(pkg) && !within(pkg, "bench/peers") && pkg != "cmd" {
			comments[pkg] += file.syntax.Doc.Text()
		}
	}
	return comments
}

// isPromised reports whether api/ lists a package.
func isPromised(pkg string) bool {
	return slices.Contains(forApplications, pkg) || withinAny(pkg, []string{"recipes", "bench/report", "bench/sweep"})
}

func isInternal(pkg string) bool { return slices.Contains(strings.Split(pkg, "/"), "internal") }

func TestImplementationPackagesSaySo(t *testing.T) {
	for pkg, comment := range publicPackages(t) {
		want := !slices.Contains(forApplications, pkg) && !withinAny(pkg, []string{"recipes", "examples"})
		assert.Equal(t, want, strings.Contains(comment, "This is an implementation package."), pkg)
	}
}

func TestTopLevelFoldersHaveAPackageComment(t *testing.T) {
	documented := map[string]bool{}
	for _, file := range sourceFiles(t) {
		folder, _, _ := strings.Cut(file.path, "/")
		hasComment := path.Dir(file.path) == folder && strings.HasPrefix(file.text, "// Package ")
		documented[folder] = documented[folder] || hasComment
	}
	for folder, hasComment := range documented {
		assert.True(t, hasComment, folder)
	}
}

// TestExportedAPI makes each change of the names in the promised packages deliberate.
func TestExportedAPI(t *testing.T) {
	directory, exported := filepath.Join(root(t), "api"), exportedNames(t)
	if *update {
		require.NoError(t, os.RemoveAll(directory))
		require.NoError(t, os.Mkdir(directory, 0o755))
		for file, names := range exported {
			require.NoError(t, os.WriteFile(filepath.Join(directory, file),
				[]byte(strings.Join(names, "\n")+"\n"), 0o644))
		}
	}
	files, err := filepath.Glob(filepath.Join(directory, "*.txt"))
	require.NoError(t, err)
	removed := map[string]bool{}
	for _, file := range files {
		for _, name := range strings.Fields(readDocument(t, "api/"+filepath.Base(file))) {
			removed[name] = true
		}
	}
	var added []string
	for _, name := range slices.Concat(slices.Collect(maps.Values(exported))...) {
		if !removed[name] {
			added = append(added, name)
		}
		delete(removed, name)
	}
	assert.Empty(t, added, "if users need these names, run: go test ./internal/testing/archtest -run TestExportedAPI -update")
	assert.Empty(t, slices.Sorted(maps.Keys(removed)), "if the manual of the latest release does not show these names, run the same command")
}

// exportedNames returns the sorted names of the promised packages, by their file in api/: one for each top-level folder.
func exportedNames(t *testing.T) map[string][]string {
	arguments := []string{"-export", "-json=Export"}
	for pkg := range publicPackages(t) {
		if isPromised(pkg) {
			arguments = append(arguments, module+pkg)
		}
	}
	names := map[string][]string{}
	for _, p := range goList(t, arguments...) {
		openExportData := func(string) (io.ReadCloser, error) { return os.Open(p.Export) }
		compiled, err := importer.ForCompiler(token.NewFileSet(), "gc", openExportData).Import(p.ImportPath)
		require.NoError(t, err)
		pkg := strings.TrimPrefix(p.ImportPath, module)
		folder, _, _ := strings.Cut(pkg, "/")
		file := folder + ".txt"
		for _, name := range compiled.Scope().Names() {
			if !token.IsExported(name) {
				continue
			}
			names[file] = append(names[file], pkg+"."+name)
			declared, isType := compiled.Scope().Lookup(name).(*types.TypeName)
			if isType && (!declared.IsAlias() || isHidden(declared.Type())) {
				names[file] = append(names[file], members(pkg+"."+name, declared.Type())...)
			}
		}
	}
	for file := range names {
		slices.Sort(names[file])
		names[file] = slices.Compact(names[file])
	}
	return names
}

// isHidden reports whether a type is declared where other modules cannot name it. Its members are then listed under
// the alias or field that exposes them.
func isHidden(typ types.Type) bool {
	named, ok := types.Unalias(typ).(*types.Named)
	return ok && named.Obj().Pkg() != nil && (!named.Obj().Exported() || isInternal(named.Obj().Pkg().Path()))
}

// members returns the exported methods and fields of a type, each after the prefix.
func members(prefix string, typ types.Type) (names []string) {
	for _, receiver := range []types.Type{typ, types.NewPointer(typ)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if method.Obj().Exported() {
				names = append(names, prefix+"."+method.Obj().Name())
			}
		}
	}
	structure, ok := typ.Underlying().(*types.Struct)
	if !ok {
		return names
	}
	for field := range structure.Fields() {
		if field.Exported() {
			names = append(names, prefix+"."+field.Name())
		}
		switch {
		case field.Embedded() && isHidden(field.Type()):
			names = append(names, members(prefix, field.Type())...)
		case field.Exported() && isHidden(field.Type()):
			names = append(names, members(prefix+"."+field.Name(), field.Type())...)
		}
	}
	return names
}
