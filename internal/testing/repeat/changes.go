package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// defaultAge is how far before HEAD the default base is.
const defaultAge = 24 * time.Hour

// functionID identifies a function, whichever file of its directory has it.
type functionID struct{ directory, name string }

// changedTests returns the tests whose source in the working tree differs from that in a commit, the new ones first.
func changedTests(ctx context.Context, root, base string) (tests []*test, err error) {
	if base == "" {
		if base, err = defaultBase(ctx, root); err != nil {
			return nil, err
		}
	}
	changed, err := output(ctx, root, "git", "diff", "-z", "--name-only", "--no-renames", base, "--")
	if err != nil {
		return nil, fmt.Errorf("name a commit that this clone has: %w", err)
	}
	untracked, err := output(ctx, root, "git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	before, now := map[functionID]string{}, map[functionID]string{}
	for file := range strings.SplitSeq(changed+untracked, "\x00") {
		if !strings.HasSuffix(file, "_test.go") || strings.Contains("/"+file, "/testdata/") {
			continue
		}
		old, _ := output(ctx, root, "git", "show", base+":"+file) // a new file has no functions there
		addFunctions(before, file, old)
		if built, _ := build.Default.MatchFile(filepath.Join(root, path.Dir(file)), path.Base(file)); built {
			source, err := os.ReadFile(filepath.Join(root, file))
			if err != nil {
				return nil, err
			}
			addFunctions(now, file, string(source))
		}
	}
	newFirst := func(a, b functionID) int {
		return strings.Compare(fmt.Sprint(before[a] != "", a), fmt.Sprint(before[b] != "", b))
	}
	for _, id := range slices.SortedFunc(maps.Keys(now), newFirst) {
		if isTest(id.name) && sourceOf(now, id) != sourceOf(before, id) {
			tests = append(tests, &test{directory: id.directory, name: id.name})
		}
	}
	return tests, ctx.Err()
}

// defaultBase returns the last commit that is defaultAge older than HEAD, or else the first commit of this clone.
func defaultBase(ctx context.Context, root string) (base string, err error) {
	log, err := output(ctx, root, "git", "log", "--first-parent", "--format=%ct %H")
	var newest int64
	for line := range strings.Lines(log) {
		fields := strings.Fields(line)
		seconds, _ := strconv.ParseInt(fields[0], 10, 64) // git prints a number
		newest, base = max(newest, seconds), fields[1]
		if time.Duration(newest-seconds)*time.Second >= defaultAge {
			break
		}
	}
	return base, err
}

// isTest reports whether -count repeats a function. It does not repeat examples.
func isTest(name string) bool {
	return name != "TestMain" && regexp.MustCompile(`^(Test|Fuzz)([^a-z]|$)`).MatchString(name)
}

// sourceOf returns the source of a test. That includes the functions named test... that it refers to, because many tests
// only run one of those in virtual time or on each backend.
func sourceOf(functions map[functionID]string, id functionID) string {
	parts := []string{functions[id]}
	for _, body := range regexp.MustCompile(`\btest[A-Z]\w*`).FindAllString(functions[id], -1) {
		parts = append(parts, functions[functionID{id.directory, body}])
	}
	return strings.Join(parts, "")
}

// addFunctions stores the source of each function in a file.
func addFunctions(into map[functionID]string, file, source string) {
	// The compiler reports syntax errors.
	syntax, _ := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	for _, declaration := range syntax.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv == nil {
			start, end := int(f.Pos()-syntax.FileStart), int(f.End()-syntax.FileStart)
			into[functionID{path.Dir(file), f.Name.Name}] = source[start:min(end, len(source))]
		}
	}
}
