// Package hostload measures the processes of a benchmark, and how much CPU time it lost to other processes and to a
// virtual machine's host. The calling process and its descendants are the benchmark. On systems without /proc, all
// figures are zero.
package hostload

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// busyFraction is the loss of CPU time from which a run counts as disturbed.
	busyFraction = 0.1
	// periodMin is the least CPU time of all cores with a result. The kernel rounds to ticks for each process.
	periodMin = 100 * tick
)

// Sample holds the CPU time of all cores since boot.
type Sample struct {
	Host
	others time.Duration
	kernel map[int]time.Duration // by thread
}

// Usage is the CPU time that was not available to the benchmark, as fractions of all cores.
type Usage struct {
	Others float64 `json:"other_processes"`
	Stolen float64 `json:"stolen"`
}

// Read takes a sample. It reads one file for each process of the machine.
func Read() Sample { return read(procfs.DefaultMountPoint, os.Getpid()) }

// Since returns the usage between an earlier sample and s.
func (s Sample) Since(before Sample) Usage {
	total := s.total - before.total
	if total < periodMin {
		return Usage{}
	}
	others := s.others - before.others
	for pid, used := range before.kernel {
		if _, alive := s.kernel[pid]; !alive { // no parent inherits its time, so s counts all of it among the others
			others -= used
		}
	}
	return Usage{
		Others: min(max(float64(others)/float64(total), 0), 1),
		Stolen: *s.StolenSince(before.Host),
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
func read(root string, self int) Sample {
	host, processes := readHost(root), readProcesses(root)
	s := Sample{Host: host, others: host.processes - processes.TreeCPU(self), kernel: map[int]time.Duration{}}
	for pid, p := range processes {
		if p.isKernelThread {
			s.kernel[pid] = p.CPU + p.ChildrenCPU
			s.others -= s.kernel[pid]
		}
	}
	return s
}
