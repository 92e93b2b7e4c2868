package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// onEnv lists the packages, and single files, that take time, goroutines, waiting and random numbers from
// internal/base/env, so that they also run in the simulator of whole clusters.
var onEnv = []string{
	"clerk",
	"clerk/internal/control",
	"clerk/internal/link",
	"clerk/internal/workset",
	"coordinator",
	"internal/parts/wire/frame",
	"internal/node/rpc/parked.go",
	"internal/node/rpc/response.go",
	"internal/node/rpc/stream.go",
	"internal/node/rpc/streamserver.go",
	"internal/parts/route",
	"internal/parts/service",
	"replication/vr",
	"replication/internal/throttle",
	"shardserver",
}

// notOnEnv matches what these packages may not use of others. A generator of random numbers with its own seed is allowed.
var notOnEnv = regexp.MustCompile(`^(time\.(Now|Since|Until|After|AfterFunc|Sleep|Tick|NewTimer|NewTicker)|` +
	`context\.(With(Timeout|Deadline)(Cause)?|AfterFunc)|sync\.(Cond|NewCond|WaitGroup)|` +
	`.*/internal/env\.Pause|runtime\.Gosched|crypto/rand\..*|math/rand(/v2)?\.([^N].*|N|Norm.*))$`)

// TestPackagesOnEnvUseNothingElse: these packages also start no goroutines, and wait for a channel only through env. A
// send is allowed: the channel must have room.
func TestPackagesOnEnvUseNothingElse(t *testing.T) {
	set := token.NewFileSet()
	for _, pkg := range onEnv {
		for _, found := range besideEnv(set, parsePackage(t, set, pkg)) {
			t.Error(found)
		}
	}
}

// TestEffectsOutsideEnvAreFound checks the helper function of the test above.
func TestEffectsOutsideEnvAreFound(t *testing.T) {
	const source = `package p
import ("context"; "math/rand/v2"; "sync"; clock "time"; random "crypto/rand")
type s struct { c chan clock.Time; group sync.WaitGroup }
func (s *s) f(list []int) {
	go s.f(nil)
	clock.Sleep(clock.Second)
	<-s.c
	for range s.c {}
	select { case <-s.c: }
	select { case <-s.c: <-s.c; default: }
	select { case v, ok := <-s.c: _, _ = v, ok; case s.c <- clock.Time{}: default: <-s.c }
	for range list { s.c <- clock.Time{} }
	_, _ = rand.Uint64, random.Text
	_ = rand.NewPCG
	context.WithTimeout(nil, 0)
	context.WithCancel(nil)
}`
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "p.go", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	require.Equal(t, []string{
		"p.go:3: sync.WaitGroup", "p.go:5: a go statement", "p.go:6: time.Sleep", "p.go:7: a blocking receive",
		"p.go:8: a range over a channel", "p.go:9: a select without default", "p.go:10: a blocking receive", "p.go:11: a blocking receive",
		"p.go:13: math/rand/v2.Uint64", "p.go:13: crypto/rand.Text", "p.go:15: context.WithTimeout",
	}, besideEnv(set, []*ast.File{file}))
}

// besideEnv returns the places that use what env is to provide.
func besideEnv(set *token.FileSet, files []*ast.File) (found []string) {
	info := types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	// Without the imported packages, there are many errors. The types that the test looks at are known all the same.
	_, _ = (&types.Config{Importer: noImports{}, Error: func(error) {}}).Check("p", set, files, &info)
	report := func(node ast.Node, what string) {
		position := set.Position(node.Pos())
		found = append(found, fmt.Sprintf("%s:%d: %s", position.Filename, position.Line, what))
	}
	polled := map[ast.Node]bool{} // the receives that are cases of a select
	for _, file := range files {
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.SelectorExpr:
				left, _ := node.X.(*ast.Ident)
				if from, ok := info.Uses[left].(*types.PkgName); ok && notOnEnv.MatchString(from.Imported().Path()+"."+node.Sel.Name) {
					report(node, from.Imported().Path()+"."+node.Sel.Name)
				}
			case *ast.GoStmt:
				report(node, "a go statement")
			case *ast.SelectStmt:
				if !poll(node, polled) {
					report(node, "a select without default")
				}
			case *ast.UnaryExpr:
				if node.Op == token.ARROW && !polled[node] {
					report(node, "a blocking receive")
				}
			case *ast.RangeStmt:
				if over := info.Types[node.X].Type; over != nil {
					if _, isChannel := over.Underlying().(*types.Chan); isChannel {
						report(node, "a range over a channel")
					}
				}
			}
			return true
		})
	}
	return found
}

// poll notes the receives that are cases of a select, and reports whether it has a default.
func poll(choice *ast.SelectStmt, polled map[ast.Node]bool) (hasDefault bool) {
	for _, clause := range choice.Body.List {
		switch received := clause.(*ast.CommClause).Comm.(type) {
		case nil:
			hasDefault = true
		case *ast.ExprStmt:
			polled[ast.Unparen(received.X)] = true
		case *ast.AssignStmt:
			polled[ast.Unparen(received.Rhs[0])] = true
		}
	}
	return hasDefault
}

// noImports is an importer of empty packages.
type noImports struct{}

func (noImports) Import(name string) (*types.Package, error) {
	imported := types.NewPackage(name, path.Base(strings.TrimSuffix(name, "/v2")))
	imported.MarkComplete()
	return imported, nil
}
