package bench

import (
	"context"
	"fmt"
	"os/exec"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/verify/process"
)

// memoryPeriod is the time between two samples of the nodes' memory: half of the shortest interval of a Series.
const memoryPeriod = 50 * time.Millisecond

// sampleMemory samples the nodes' memory until ctx is done.
func (r *run) sampleMemory(ctx context.Context, memory func() map[string]uint64) {
	ticker := time.NewTicker(memoryPeriod)
	defer ticker.Stop()
	for {
		r.timeline.sampleMemory(time.Now(), memory())
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// nodeProcesses tracks the process IDs of a temporary cluster across restarts. It is safe for concurrent use.
type nodeProcesses struct {
	together bool     // as in OwnOptions
	pids     sync.Map // by the node's name
}

// add records a process that has started. node is its first replica.
func (p *nodeProcesses) add(node process.Node, command *exec.Cmd) {
	name := node.String()
	if p.together {
		name = fmt.Sprintf("node-%d", node.Replica)
	}
	p.pids.Store(name, command.Process.Pid)
}

// cpuTime returns the CPU time of the running nodes. It is 0 on systems without /proc.
func (p *nodeProcesses) cpuTime() (total time.Duration) {
	for _, pid := range p.pids.Range {
		total += hostload.ReadProcess(pid.(int)).CPU
	}
	return total
}

// residentBytes returns the resident set size of each running node. It returns none on systems without /proc.
func (p *nodeProcesses) residentBytes() map[string]uint64 {
	sizes := map[string]uint64{}
	for name, pid := range p.pids.Range {
		if resident := hostload.ReadProcess(pid.(int)).ResidentBytes; resident > 0 {
			sizes[name.(string)] = resident
		}
	}
	return sizes
}
