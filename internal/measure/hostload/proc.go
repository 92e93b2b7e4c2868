package hostload

import (
	"os"
	"time"

	"github.com/prometheus/procfs"
)

// tick is the unit of a process's CPU time in /proc.
const tick = 10 * time.Millisecond

// Host holds the CPU time of all cores since boot.
type Host struct {
	total, stolen time.Duration
	processes     time.Duration // without interrupts
}

func readHost(root string) Host {
	proc, err := procfs.NewFS(root)
	if err != nil {
		return Host{}
	}
	stat, _ := proc.Stat() // zero after an error
	cpu := stat.CPUTotal
	duration := func(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)).Round(tick) }
	processes := cpu.User + cpu.Nice + cpu.System
	return Host{
		total:  duration(processes + cpu.Idle + cpu.Iowait + cpu.IRQ + cpu.SoftIRQ + cpu.Steal),
		stolen: duration(cpu.Steal), processes: duration(processes),
	}
}

// StolenSince returns the stolen fraction of the time since an earlier reading, or nil if no time was counted.
func (h Host) StolenSince(before Host) *float64 {
	if h.total <= before.total {
		return nil
	}
	// The counter of a virtual machine can decrease.
	return new(max(0, float64(h.stolen-before.stolen)/float64(h.total-before.total)))
}

// Process describes a running process.
type Process struct {
	Parent int
	// CPU is its own time, and ChildrenCPU that of the children that it has waited for.
	CPU, ChildrenCPU time.Duration
	ResidentBytes    uint64
	isKernelThread   bool
}

// ReadProcess returns the zero value if the process has exited.
func ReadProcess(pid int) Process {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return Process{}
	}
	p, _ := readProcess(proc)
	return p
}

func readProcess(proc procfs.Proc) (Process, error) {
	const kernelThread = 0x200000
	stat, err := proc.Stat()
	return Process{
		Parent: stat.PPID, CPU: time.Duration(stat.UTime+stat.STime) * tick,
		ChildrenCPU:   time.Duration(stat.CUTime+stat.CSTime) * tick,
		ResidentBytes: uint64(stat.RSS * os.Getpagesize()), isKernelThread: stat.Flags&kernelThread != 0,
	}, err
}

// Processes has the processes of the machine, by ID.
type Processes map[int]Process

// ReadProcesses reads one file for each process.
func ReadProcesses() Processes { return readProcesses(procfs.DefaultMountPoint) }

func readProcesses(root string) Processes {
	proc, err := procfs.NewFS(root)
	if err != nil {
		return nil
	}
	all, _ := proc.AllProcs() // empty after an error
	processes := Processes{}
	for _, each := range all {
		if p, err := readProcess(each); err == nil { // otherwise it has exited
			processes[each.PID] = p
		}
	}
	return processes
}

// Children returns the IDs of a process's children.
func (all Processes) Children(parent int) (children []int) {
	for pid, p := range all {
		if p.Parent == parent {
			children = append(children, pid)
		}
	}
	return children
}

// TreeCPU returns the CPU time of a process and its descendants, including those that have exited.
func (all Processes) TreeCPU(root int) (total time.Duration) {
	for pid, p := range all {
		if all.descends(pid, root) {
			total += p.CPU + p.ChildrenCPU
		}
	}
	return total
}

// descends reports whether pid is ancestor or one of its descendants.
func (all Processes) descends(pid, ancestor int) bool {
	for range len(all) { // a reused pid could form a cycle
		if pid == ancestor || pid == 0 {
			break
		}
		pid = all[pid].Parent
	}
	return pid == ancestor
}
