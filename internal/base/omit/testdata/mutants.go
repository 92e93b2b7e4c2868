package omit

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// Has reports whether the rule is disabled. Only the overlay has this method, so shipped code cannot read a Set.
func (s Set) Has(rule Rule) bool {
	for s != "" {
		first, rest, _ := strings.Cut(string(s), ",")
		if Rule(first) == rule {
			record(rule)
			return true
		}
		s = Set(rest)
	}
	return false
}

// In returns the rules of one package.
func (s Set) In(pkg string) Set {
	names := strings.Split(string(s), ",")
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, pkg+".") })
	return Set(strings.Join(names, ","))
}

// recorded holds the pairs of call site and rule that this process has recorded.
var recorded sync.Map

// record appends the rule's name and the caller of Has, whose package declares the rule, to the file that
// `make mutants` checks.
func record(rule Rule) {
	var caller [1]uintptr
	runtime.Callers(3, caller[:])
	if _, repeated := recorded.LoadOrStore([2]any{caller[0], rule}, nil); repeated {
		return
	}
	if file, err := os.OpenFile(os.Getenv("VIEWLINE_TEST_DISABLED"), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		frame, _ := runtime.CallersFrames([]uintptr{caller[0]}).Next()
		fmt.Fprintln(file, rule, frame.Function)
		file.Close()
	}
}
