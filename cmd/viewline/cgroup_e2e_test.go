//go:build e2e && linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// quotaPeriod is the time after which a throttled process gets a new quota.
const quotaPeriod = 50 * time.Millisecond

const cgroupAdvice = "CPU quotas need the right to create cgroups below that of this process: " +
	"with cgroup v1 run as root, and with v2 under `systemd-run --user --scope -p Delegate=yes`"

// cpuCgroup is a cgroup in the hierarchy of the CPU controller.
type cpuCgroup struct {
	directory string
	isV2      bool
}

// parseCPUCgroup finds the cgroup in the text of /proc/PID/cgroup.
func parseCPUCgroup(text string) (group cpuCgroup) {
	for line := range strings.Lines(text) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case slices.Contains(strings.Split(fields[1], ","), "cpu"):
			return cpuCgroup{directory: filepath.Join("/sys/fs/cgroup/cpu", fields[2])}
		case fields[1] == "":
			group = cpuCgroup{directory: filepath.Join("/sys/fs/cgroup", fields[2]), isV2: true}
		}
	}
	return group
}

// newCPUCgroup creates a cgroup with a quota, below that of this process. A cleanup removes it, so its processes must
// be killed by a cleanup that is registered later.
func newCPUCgroup(t testing.TB, cores float64) cpuCgroup {
	text, err := os.ReadFile("/proc/self/cgroup")
	require.NoError(t, err, cgroupAdvice)
	parent := parseCPUCgroup(string(text))
	require.FileExists(t, filepath.Join(parent.directory, "cgroup.procs"), cgroupAdvice)
	group := parent
	group.directory, err = os.MkdirTemp(parent.directory, "viewline-bench-") //nolint:usetesting // it is a cgroup
	require.NoError(t, err, cgroupAdvice)
	t.Cleanup(func() { require.NoError(t, os.Remove(group.directory)) })
	period := quotaPeriod.Microseconds()
	quota := int64(cores * float64(period))
	if !group.isV2 {
		group.write(t, "cpu.cfs_period_us", period)
		group.write(t, "cpu.cfs_quota_us", quota)
		return group
	}
	// The parent has processes, so it can pass a controller only to threaded children.
	group.write(t, "cgroup.type", "threaded")
	if !slices.Contains(parent.read(t, "cgroup.subtree_control"), "cpu") {
		parent.write(t, "cgroup.subtree_control", "+cpu")
		t.Cleanup(func() { parent.write(t, "cgroup.subtree_control", "-cpu") })
	}
	group.write(t, "cpu.max", fmt.Sprint(quota, period))
	return group
}

func (g cpuCgroup) write(t testing.TB, file string, value any) {
	require.NoError(t, os.WriteFile(filepath.Join(g.directory, file), fmt.Append(nil, value), 0o600), cgroupAdvice)
}

func (g cpuCgroup) read(t testing.TB, file string) []string {
	text, err := os.ReadFile(filepath.Join(g.directory, file))
	require.NoError(t, err)
	return strings.Fields(string(text))
}

// throttledPeriods returns the number of periods in which the group has used up its quota.
func (g cpuCgroup) throttledPeriods(t testing.TB) float64 {
	fields := g.read(t, "cpu.stat")
	periods, err := strconv.ParseFloat(fields[slices.Index(fields, "nr_throttled")+1], 64)
	require.NoError(t, err)
	return periods
}

func TestParseCPUCgroup(t *testing.T) {
	for text, want := range map[string]cpuCgroup{
		"0::/a/b:c\n":                            {"/sys/fs/cgroup/a/b:c", true},
		"3:cpuset:/a\n2:cpu,cpuacct:/b\n0::/c\n": {"/sys/fs/cgroup/cpu/b", false},
		"2:cpuacct:/a\n":                         {},
	} {
		require.Equal(t, want, parseCPUCgroup(text), text)
	}
}
