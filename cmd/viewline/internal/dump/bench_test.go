//go:build linux

package dump

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/process"
)

var benchLines = flag.String("lines", "100000 1000000", "the file sizes of BenchmarkImport")

const (
	benchPuts       = 1000
	benchValueBytes = 100
)

// BenchmarkImport runs `viewline import` and `viewline export` against a new cluster of processes, with two shards of
// three replicas. It reports the import rate, its ratio to the puts of one caller in the same cluster, and the peak RSS
// of both commands. `make bench-import` runs it.
func BenchmarkImport(b *testing.B) {
	binary := filepath.Join(b.TempDir(), "viewline")
	text, err := exec.Command("go", "build", "-o", binary, "../..").CombinedOutput()
	require.NoError(b, err, string(text))
	for size := range strings.FieldsSeq(*benchLines) {
		lines, err := strconv.Atoi(size)
		require.NoError(b, err)
		b.Run("jsonl/"+size, func(b *testing.B) { benchmarkImport(b, binary, NewJSONWriter, lines) })
		b.Run("csv/"+size, func(b *testing.B) { benchmarkImport(b, binary, NewCSVWriter, lines) })
	}
}

func benchmarkImport(b *testing.B, binary string, newWriter func(io.Writer) Writer, lines int) {
	directory, value := b.TempDir(), []byte(strings.Repeat("v", benchValueBytes))
	file, err := os.Create(filepath.Join(directory, "input"))
	require.NoError(b, err)
	writer := newWriter(file)
	for i := range lines {
		require.NoError(b, writer.Write(Record{Key: fmt.Sprintf("user/%09d", i), Value: value}))
	}
	require.NoError(b, writer.Flush())
	require.NoError(b, file.Close())

	layout, err := cluster.LocalLayout(filepath.Join(directory, "cluster"), 3, 2, 3)
	require.NoError(b, err)
	nodes, err := process.Start(b.Context(), process.Options{Binary: binary, Layout: layout})
	require.NoError(b, err)
	defer func() { require.NoError(b, nodes.Close()) }()
	require.NoError(b, nodes.AwaitHealthy(b.Context()))
	c, err := clerk.Dial(b.Context(), clerk.Options{Coordinators: nodes.Coordinators()})
	require.NoError(b, err)
	defer c.Close()
	var putRate float64
	for range 2 { // the first pass is the warm-up
		began := time.Now()
		for i := range benchPuts {
			require.NoError(b, c.Put(b.Context(), fmt.Sprintf("put/%09d", i), value))
		}
		putRate = benchPuts / time.Since(began).Seconds()
	}
	peakMiB := func(arguments ...string) float64 {
		command := exec.Command(binary, append(arguments, "--coordinators", strings.Join(nodes.Coordinators(), ","))...)
		text, err := command.CombinedOutput()
		require.NoError(b, err, string(text))
		return float64(command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
	}
	var memory float64
	for b.Loop() {
		memory = max(memory, peakMiB("import", file.Name()))
	}
	importRate := float64(b.N*lines) / b.Elapsed().Seconds()
	b.ReportMetric(putRate, "puts/s")
	b.ReportMetric(importRate, "lines/s")
	b.ReportMetric(importRate/putRate, "x-puts")
	b.ReportMetric(memory, "MiB/import")
	b.ReportMetric(peakMiB("export", filepath.Join(directory, "output")), "MiB/export")
}
