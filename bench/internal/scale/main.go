// Command scale estimates how throughput grows with the number of nodes. It measures CPU and disk costs on real
// processes, and runs the shipped servers and clerks in virtual time on hosts that pay those costs. It writes
// docs/results/scale.json and docs/internals/SCALE-MODEL.md, which describes the method.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/hostload"
)

const (
	resultsPath = "docs/results/scale.json"
	pagePath    = "docs/internals/SCALE-MODEL.md"
)

// results is the content of resultsPath.
type results struct {
	Date        string        `json:"date"`
	Machine     sweep.Machine `json:"machine"`
	LoadAverage string        `json:"load_average_before"`
	BusyRetries int           `json:"busy_retries,omitempty"` // of the calibration
	// Kinds names the elements of all vectors.
	Kinds     [workKinds]string `json:"work_kinds"`
	Costs     costs             `json:"costs"`
	Measured  []measured        `json:"measured"`
	Simulated []simulated       `json:"simulated"`
}

func main() {
	binary := flag.String("viewline", "bin/viewline", "the program that the real nodes run")
	commit := flag.String("commit", "unknown", "the commit of that program")
	duration := flag.Duration("duration", 2*time.Second, "the length of each run on real processes")
	file := flag.String("results", "", "only measure into this file, unless it exists")
	docs := flag.Bool("docs", false, "only regenerate the page from "+resultsPath)
	retries := flag.Int(runner.BusyRetriesFlag, 0, runner.BusyRetriesUsage)
	flag.Parse()
	var err error
	if _, missing := os.Stat(*file); missing != nil && !*docs {
		err = writeResults(cmp.Or(*file, resultsPath), *binary, *commit, *duration, *retries)
	}
	if err == nil && *file == "" {
		err = writePage()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func writeResults(path, binary, commit string, duration time.Duration, busyRetries int) error {
	_, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("%w; run make bench-scale in the repository's root", err)
	}
	r := results{
		Date: time.Now().UTC().Format(time.DateOnly), Machine: sweep.CurrentMachine(commit), LoadAverage: runner.LoadAverage(),
		Kinds: [workKinds]string{"message", "request", "coordinator request", "log entry", "fsync", "KiB"},
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	_, err = runner.Run(ctx, runner.Job[runner.Name, hostload.Usage]{
		Steps:  []runner.Step[runner.Name]{{Setting: "calibration", Round: 1}},
		Stolen: func(u hostload.Usage) float64 { return u.Stolen }, BusyRetries: busyRetries,
		Run: func(ctx context.Context, s runner.Step[runner.Name], _ int) (_ hostload.Usage, err error) {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+30*duration)
			defer cancel()
			before := hostload.Read()
			r.BusyRetries = s.BusyRetries
			r.Costs, r.Measured, err = calibrate(ctx, binary, duration)
			return hostload.Read().Since(before), err
		},
	})
	stop()
	if err != nil {
		return err
	}
	if warning := runner.BusyWarning(nil, r.BusyRetries); warning != "" {
		fmt.Println("warning:", warning)
	}
	debug.SetGCPercent(200) // the simulations run faster
	for _, s := range settings() {
		result, err := simulate(r.Costs, s)
		if err != nil {
			return err
		}
		fmt.Printf("simulated %d nodes, %d callers per client: %.0f commits/s\n", s.Nodes, s.Callers, result.Rate)
		r.Simulated = append(r.Simulated, result)
	}
	fmt.Print("\n", r.markdown())
	encoded, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(encoded, '\n'), 0o644)
}

func writePage() error {
	var r results
	encoded, err := os.ReadFile(resultsPath)
	if err = cmp.Or(err, json.Unmarshal(encoded, &r)); err != nil {
		return err
	}
	return runner.RewriteBlock(pagePath, "scale", r.markdown())
}
