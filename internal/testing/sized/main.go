// Command sized prints the arguments of `go test` that select the tests whose size depends on testutil.Full.
// `make long ONLY=full` runs only these, because the others would repeat `go test`. With the argument `mutants`, it
// selects the tests that disable a safety rule instead. Run it in the root of the module.
//
// A test is selected if it refers, directly or through other declarations in its package's test files, to one of the names
// in main. References are matched by name, so more tests may be selected than necessary. An unexported method counts
// only where a test file calls it.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

func main() {
	names := []string{
		"testutil.Full", "testutil.Size", "testutil.SkipUnlessFull", "testutil.SkipUnlessLarge",
		"testutil.FullOrRace", "testutil.SkipUnlessFullOrRace",
	}
	if slices.Contains(os.Args[1:], "mutants") {
		names = []string{"omit.Enabled", "omit.Of", "testutil.SkipUnlessMutants"}
	}
	arguments, err := selectTests(os.DirFS("."), names...)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(arguments, " "))
}

// selectTests returns the flag -run and the packages, for the tests that refer to any of the names.
func selectTests(module fs.FS, names ...string) ([]string, error) {
	users := map[string]map[string][]string{} // by directory and name, the declarations that refer to it
	err := fs.WalkDir(module, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(module, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		if users[path.Dir(name)] == nil {
			users[path.Dir(name)] = map[string][]string{}
		}
		addReferences(file, users[path.Dir(name)])
		return nil
	})
	var tests, packages []string
	isTest := regexp.MustCompile(`^(Test|Example|Fuzz)`).MatchString
	for _, directory := range slices.Sorted(maps.Keys(users)) {
		reached := slices.Clone(names)
		for i := 0; i < len(reached); i++ {
			for _, user := range users[directory][reached[i]] {
				if !slices.Contains(reached, user) {
					reached = append(reached, user)
				}
			}
		}
		if slices.Contains(reached, "TestMain") || slices.Contains(reached, "init") {
			return nil, fmt.Errorf("%s: TestMain and init must not depend on %v", directory, names)
		}
		if reached = slices.DeleteFunc(reached, func(name string) bool { return !isTest(name) }); len(reached) > 0 {
			tests, packages = append(tests, reached...), append(packages, "./"+directory)
		}
	}
	return append([]string{"-run=^(" + strings.Join(tests, "|") + ")$"}, packages...), err
}

// addReferences adds each top-level declaration of a file to the users of the names in it.
func addReferences(file *ast.File, users map[string][]string) {
	add := func(declaration ast.Node, declared *ast.Ident) {
		ast.Inspect(declaration, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.Ident:
				users[n.Name] = append(users[n.Name], declared.Name)
			case *ast.SelectorExpr:
				if qualifier, is := n.X.(*ast.Ident); is {
					name := qualifier.Name + "." + n.Sel.Name
					users[name] = append(users[name], declared.Name)
				}
			}
			return true
		})
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			add(n, n.Name)
			if n.Recv != nil && n.Name.IsExported() { // another package may call the method through an interface
				ast.Inspect(n.Recv.List[0].Type, func(receiver ast.Node) bool {
					if name, is := receiver.(*ast.Ident); is {
						add(n, name)
					}
					return true
				})
			}
			return false
		case *ast.ValueSpec:
			for _, name := range n.Names {
				add(n, name)
			}
			return false
		}
		return true
	})
}
