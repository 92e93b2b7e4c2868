package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/viewline/viewline/internal/testing/rulefile"
)

// sourcePackage is a package with rules or mutants, without its tests.
type sourcePackage struct {
	directory string
	files     []*sourceFile
	rules     []rulefile.Rule
	markers   []*marker
	// edits and helpers are the contents of testdata/mutants.txt and testdata/mutants.go.
	edits, helpers string
}

type sourceFile struct {
	name, text string
	positions  *token.File
	syntax     *ast.File
	splices    []splice
}

// marker attaches a rule to a statement.
type marker struct {
	rule      string
	forceTrue bool
	file      *sourceFile
	function  *ast.FuncDecl
	statement ast.Stmt
	edited    bool // an edit replaces the default mutant
}

// loadPackages parses the packages that have testdata/rules.txt or testdata/mutants.txt.
func loadPackages(module fs.FS) (packages []*sourcePackage, err error) {
	err = walkPackages(module, func(directory string) error {
		optional := func(name string) string {
			text, _ := fs.ReadFile(module, path.Join(directory, name))
			return string(text)
		}
		p := &sourcePackage{directory: directory, edits: optional("testdata/mutants.txt"), helpers: optional("testdata/mutants.go")}
		if p.rules, err = rulefile.Parse(directory, optional(rulefile.Name)); err != nil {
			return err
		}
		if p.edits == "" && len(p.rules) == 0 {
			return nil
		}
		packages = append(packages, p)
		if p.files, err = parseFiles(module, directory, false); err != nil {
			return err
		}
		for _, file := range p.files {
			markers, err := file.markers()
			if err != nil {
				return err
			}
			p.markers = append(p.markers, markers...)
		}
		return nil
	})
	return packages, err
}

// walkPackages visits the directories that can hold a package.
func walkPackages(module fs.FS, visit func(directory string) error) error {
	return fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir() || name == ".":
			return err
		case name == "bin" || entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		}
		return visit(name)
	})
}

// parseFiles parses either the tests of a package or its other files.
func parseFiles(module fs.FS, directory string, tests bool) (files []*sourceFile, err error) {
	names, err := fs.Glob(module, path.Join(directory, "*.go"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") != tests {
			continue
		}
		text, err := fs.ReadFile(module, name)
		if err != nil {
			return nil, err
		}
		set := token.NewFileSet()
		syntax, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, &sourceFile{name: name, text: string(text), positions: set.File(syntax.Pos()), syntax: syntax})
	}
	return files, nil
}

func (f *sourceFile) markers() (markers []*marker, err error) {
	pattern := regexp.MustCompile(`\brule: ([A-Z]\w*(?: \(true\))?(?:, [A-Z]\w*(?: \(true\))?)*)$`)
	for _, group := range f.syntax.Comments {
		for _, comment := range group.List {
			match := pattern.FindStringSubmatch(comment.Text)
			if match == nil {
				continue
			}
			line := f.positions.Line(comment.Pos())
			if before := f.text[f.offset(f.positions.LineStart(line)):f.offset(comment.Pos())]; strings.TrimSpace(before) == "" {
				line = f.positions.Line(group.End()) + 1
			}
			function, statement := f.statementAt(line)
			if statement == nil {
				err = errors.Join(err, fmt.Errorf("%s:%d: the marker is not at a statement", f.name, line))
				continue
			}
			for name := range strings.SplitSeq(match[1], ", ") {
				name, forceTrue := strings.CutSuffix(name, " (true)")
				markers = append(markers, &marker{rule: name, forceTrue: forceTrue, file: f, function: function, statement: statement})
			}
		}
	}
	return markers, err
}

// statementAt returns the outermost statement that starts on a line, or else the innermost one that spans it.
func (f *sourceFile) statementAt(line int) (function *ast.FuncDecl, found ast.Stmt) {
	ast.Inspect(f.syntax, func(node ast.Node) bool {
		if node == nil || f.positions.Line(node.Pos()) > line || f.positions.Line(node.End()) < line {
			return false
		}
		switch node := node.(type) {
		case *ast.FuncDecl:
			function = node
		case *ast.BlockStmt:
		case ast.Stmt:
			if found == nil || f.positions.Line(found.Pos()) < line {
				found = node
			}
		}
		return true
	})
	return function, found
}

// declaration returns the function, method, type, constant or variable with a name, or nil.
func (f *sourceFile) declaration(name string) (found ast.Node) {
	ast.Inspect(f.syntax, func(node ast.Node) bool {
		declared := ""
		switch node := node.(type) {
		case *ast.FuncDecl:
			declared = f.functionName(node)
		case *ast.TypeSpec:
			declared = node.Name.Name
		case *ast.ValueSpec:
			declared = node.Names[0].Name
		}
		if declared == name {
			found = node
		}
		return declared == ""
	})
	return found
}

// functionName returns "function" or "Type.method".
func (f *sourceFile) functionName(function *ast.FuncDecl) string {
	if function.Recv == nil {
		return function.Name.Name
	}
	receiver, _, _ := strings.Cut(strings.TrimPrefix(f.source(function.Recv.List[0].Type), "*"), "[")
	return receiver + "." + function.Name.Name
}

func (f *sourceFile) offset(position token.Pos) int { return f.positions.Offset(position) }

func (f *sourceFile) source(node ast.Node) string {
	return f.text[f.offset(node.Pos()):f.offset(node.End())]
}

func (f *sourceFile) location(position token.Pos) string {
	return fmt.Sprintf("%s:%d", f.name, f.positions.Line(position))
}
