// Package usage reads how much CPU time processes have used.
package usage

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ticksPerSecond is the unit of /proc, on every platform that Go supports.
const ticksPerSecond = 100

// Children returns the CPU time of the running children of this process and their descendants, and how many children
// there are.
func Children() (used time.Duration, processes int, err error) {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return 0, 0, err
	}
	children, spent := map[string][]string{}, map[string]time.Duration{} // by pid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		// The other fields follow the name, which is in parentheses and may contain any characters.
		fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
		if len(fields) < 15 {
			continue
		}
		pid := filepath.Base(filepath.Dir(file))
		children[fields[1]] = append(children[fields[1]], pid)
		for _, field := range fields[11:15] { // user and system time, of the process and of its ended children
			ticks, err := strconv.ParseInt(field, 10, 64)
			if err != nil {
				return 0, 0, fmt.Errorf("usage: %s: %w", file, err)
			}
			spent[pid] += time.Duration(ticks) * time.Second / ticksPerSecond
		}
	}
	direct := children[strconv.Itoa(os.Getpid())]
	for queue := direct; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		used += spent[queue[0]]
	}
	return used, len(direct), nil
}

// Self returns the CPU time of this process.
func Self() (time.Duration, error) {
	var spent syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &spent); err != nil {
		return 0, fmt.Errorf("usage: %w", err)
	}
	return time.Duration(spent.Utime.Nano() + spent.Stime.Nano()), nil
}
