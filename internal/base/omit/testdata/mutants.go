package omit

import (
	"fmt"
	"os"
	"runtime"
	"sync"
)

// Has reports whether the rule is disabled. Only the overlay has this method, so shipped code cannot read a Set.
func (s Set) Has(rule Rule) bool {
	for ; s != 0; s >>= 8 {
		if Rule(s) == rule+1 {
			record(rule)
			return true
		}
	}
	return false
}

// recorded holds the pairs of call site and rule that this process has recorded.
var recorded sync.Map

// record appends the rule's number and the caller of Has, whose package declares the rule, to the file that
// `make mutants` checks.
func record(rule Rule) {
	var caller [1]uintptr
	runtime.Callers(3, caller[:])
	if _, repeated := recorded.LoadOrStore([2]uintptr{caller[0], uintptr(rule)}, nil); repeated {
		return
	}
	if file, err := os.OpenFile(os.Getenv("VIEWLINE_TEST_DISABLED"), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		frame, _ := runtime.CallersFrames([]uintptr{caller[0]}).Next()
		fmt.Fprintln(file, "rule", rule, frame.Function)
		file.Close()
	}
}
