// Package hostload measures how much CPU time a benchmark lost to other processes and to a virtual machine's host.
// The calling process and its descendants are the benchmark. On systems without /proc, all figures are zero.
package hostload

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

const (
	// busyFraction is the loss of CPU time from which a run counts as disturbed.
	busyFraction = 0.1
	// ticksMin is the shortest period with a result. The kernel counts in ticks of 10 ms, and rounds for each process.
	ticksMin = 100
)

// Sample holds the CPU time of all cores since boot, in ticks.
type Sample struct {
	total, others, stolen int64
	kernel                map[int]int64 // by thread
}

// Usage is the CPU time that was not available to the benchmark, as fractions of all cores.
type Usage struct {
	Others float64 `json:"other_processes"`
	Stolen float64 `json:"stolen"`
}

// Read takes a sample. It reads one file for each process of the machine.
func Read() Sample { return read(os.DirFS("/proc"), os.Getpid()) }

// Since returns the usage between an earlier sample and s.
func (s Sample) Since(before Sample) Usage {
	total := float64(s.total - before.total)
	if total < ticksMin {
		return Usage{}
	}
	others := s.others - before.others
	for pid, ticks := range before.kernel {
		if _, alive := s.kernel[pid]; !alive { // no parent inherits its time, so s counts all of it among the others
			others -= ticks
		}
	}
	return Usage{
		Others: min(max(float64(others)/total, 0), 1),
		Stolen: float64(s.stolen-before.stolen) / total,
	}
}

// Warning describes the runs during which the machine was busy, or returns "" if there are none.
func Warning(runs ...Usage) string {
	var worst Usage
	busy := 0
	for _, u := range runs {
		if u.Others+u.Stolen >= busyFraction {
			busy++
			worst = Usage{Others: max(worst.Others, u.Others), Stolen: max(worst.Stolen, u.Stolen)}
		}
	}
	if busy == 0 {
		return ""
	}
	when, bound := "the run", ""
	if len(runs) > 1 {
		when, bound = fmt.Sprintf("%d of %d runs", busy, len(runs)), "up to "
	}
	var causes []string
	if worst.Others >= busyFraction/4 {
		causes = append(causes, fmt.Sprintf("other processes used %s%.0f %%", bound, 100*worst.Others))
	}
	if worst.Stolen >= busyFraction/4 {
		causes = append(causes, fmt.Sprintf("the hypervisor stole %s%.0f %%", bound, 100*worst.Stolen))
	}
	return fmt.Sprintf("the machine was busy during %s: %s of its CPU time", when, strings.Join(causes, " and "))
}

// read subtracts the benchmark's time from the machine's, because other processes may be short-lived or invisible.
// Interrupts and kernel threads mostly serve the benchmark's I/O, so they do not count as others.
func read(proc fs.FS, self int) Sample {
	const user, system, steal = 1, 3, 8
	stat, _ := fs.ReadFile(proc, "stat")
	fields := strings.Fields(string(stat))
	if len(fields) <= steal {
		return Sample{}
	}
	s := Sample{total: sum(fields[user : steal+1]...), others: sum(fields[user : system+1]...), stolen: sum(fields[steal])}
	processes := readProcesses(proc)
	s.kernel = map[int]int64{}
	for pid, p := range processes {
		if p.kernel {
			s.kernel[pid] = p.ticks
		}
		if p.kernel || descends(processes, pid, self) {
			s.others -= p.ticks
		}
	}
	return s
}

type process struct {
	parent int
	kernel bool
	ticks  int64 // includes the children that it has waited for
}

func readProcesses(proc fs.FS) map[int]process {
	const ppid, flags, utime, cstime = 1, 6, 11, 14 // counted after the name, which may contain any character
	const kernelThread = 0x200000
	processes := map[int]process{}
	entries, _ := fs.ReadDir(proc, ".")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		data, _ := fs.ReadFile(proc, entry.Name()+"/stat")
		stat := string(data)
		if fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]); len(fields) > cstime {
			processes[pid] = process{
				parent: int(sum(fields[ppid])), kernel: sum(fields[flags])&kernelThread != 0,
				ticks: sum(fields[utime : cstime+1]...),
			}
		}
	}
	return processes
}

// descends reports whether pid is ancestor or one of its descendants.
func descends(processes map[int]process, pid, ancestor int) bool {
	for range len(processes) { // a reused pid could form a cycle
		if pid == ancestor || pid == 0 {
			break
		}
		pid = processes[pid].parent
	}
	return pid == ancestor
}

func sum(fields ...string) (total int64) {
	for _, field := range fields {
		n, _ := strconv.ParseInt(field, 10, 64)
		total += n
	}
	return total
}
