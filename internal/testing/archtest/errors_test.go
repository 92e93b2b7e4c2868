package archtest

import (
	"go/ast"
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// readsRawCauses lists the files that may call context.Cause. They never return the cause of a caller's context: they
// have created the context without a parent, or only compare its cause with an error of their own.
var readsRawCauses = []string{
	"internal/admin/backup/bucket/bucket.go",
	"internal/admin/backup/copier.go",
	"internal/base/ctxerr/ctxerr.go",
	"internal/base/env/env.go",
	"internal/node/rpc/stream.go",
	"internal/parts/route/mapwatch.go",
	"internal/parts/route/node.go",
	"recipes/lease/term.go",
	"replication/register/member.go",
	"replication/vr/checkpoint_fetch.go",
}

// libraryFiles parses the source files of all packages but programs. The contexts of a program are its own.
func libraryFiles(t *testing.T) map[string]*ast.File {
	files := map[string]*ast.File{}
	for _, file := range sourceFiles(t) {
		if file.syntax.Name.Name != "main" {
			files[file.path] = file.syntax
		}
	}
	return files
}

func TestCausesAreFiltered(t *testing.T) {
	var found []string
	for path, file := range libraryFiles(t) {
		for node := range ast.Preorder(file) {
			if selector, ok := node.(*ast.SelectorExpr); ok && types.ExprString(selector) == "context.Cause" {
				found = append(found, path)
			}
		}
	}
	slices.Sort(found)
	assert.Equal(t, readsRawCauses, slices.Compact(found), "use ctxerr.Cause instead of context.Cause")
}
