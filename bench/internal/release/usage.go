package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU time in /proc. On systems without /proc, the functions of this file return zero values.
const tick = 10 * time.Millisecond

// hostTime is the time of all cores since boot.
type hostTime struct{ total, stolen time.Duration }

func readHostTime() hostTime {
	stat, _ := os.ReadFile("/proc/stat")
	return parseHostTime(string(stat))
}

func parseHostTime(stat string) hostTime {
	const steal = 8 // the fields after it repeat a part of the user time
	fields := strings.Fields(stat)
	if len(fields) <= steal {
		return hostTime{}
	}
	return hostTime{total: sumTicks(fields[1 : steal+1]...), stolen: sumTicks(fields[steal])}
}

// stolenSince returns the stolen fraction of the time since before, or nil if none was counted.
func (h hostTime) stolenSince(before hostTime) *float64 {
	if h.total <= before.total {
		return nil
	}
	fraction := float64(h.stolen-before.stolen) / float64(h.total-before.total)
	return &fraction
}

func readProcess(pid int) (parent int, cpu time.Duration) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return parseProcess(string(stat))
}

func parseProcess(stat string) (parent int, cpu time.Duration) {
	const ppid, utime, stime = 1, 11, 12 // counted after the name, which may contain any character
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) <= stime {
		return 0, 0
	}
	parent, _ = strconv.Atoi(fields[ppid])
	return parent, sumTicks(fields[utime], fields[stime])
}

func childrenOf(pid int) (children []int) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		if child, err := strconv.Atoi(entry.Name()); err == nil {
			if parent, _ := readProcess(child); parent == pid {
				children = append(children, child)
			}
		}
	}
	return children
}

func sumTicks(fields ...string) (sum time.Duration) {
	for _, field := range fields {
		ticks, _ := strconv.ParseInt(field, 10, 64)
		sum += time.Duration(ticks) * tick
	}
	return sum
}
