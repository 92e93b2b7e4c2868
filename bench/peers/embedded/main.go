// Command embedded measures what an embedded store costs a program, beside an earlier release, bbolt and Badger. It needs
// Linux, and TMPDIR on a disk. scripts/bench-embedded.sh builds the programs and runs it.
//
// A large store gets ascending keys with 100 random bytes, 1,000 in each transaction. An idle store is measured in the
// sixth minute after one write. Its bytes are the write_bytes of /proc/self/io, which omit the file system's journal.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/costs/program"
)

// subject is a column of the table.
type subject struct {
	name, program string
	memory        int64
}

// The indexes of the subjects that are compared.
const current, limited, release = 0, 1, 2

type sample struct {
	program.Result
	cpuMillis float64 // of the whole process
}

type benchmark struct {
	work             string
	keys, runs, loop int
	idle             time.Duration
	subjects         []subject
}

func main() {
	b := benchmark{subjects: []subject{
		{"viewline", "viewline", 0},
		{"with 32 MiB", "viewline", 32 << 20},
		{"release", "release", 0},
		{"bbolt", "bbolt", 0},
		{"Badger", "badger", 0},
	}}
	flag.StringVar(&b.work, "work", "", "the directory of the programs, in which the stores are created")
	flag.IntVar(&b.keys, "keys", 1_000_000, "keys of a large store")
	flag.IntVar(&b.runs, "runs", 5, "runs on a large store")
	flag.IntVar(&b.loop, "loop", 21, "consecutive runs on a small store")
	flag.DurationVar(&b.idle, "idle", 5*time.Minute, "time after which a store counts as idle; 0 omits those rows")
	flag.Parse()
	if b.work == "" || min(b.keys, b.runs, b.loop) < 1 {
		log.Fatal("--work is required, and --keys, --runs and --loop must be positive")
	}
	fmt.Print("| Median |")
	for _, s := range b.subjects {
		fmt.Printf(" %s |", s.name)
	}
	fmt.Println(" viewline / release | with 32 MiB / release |\n|---|---|---|---|---|---|---|---|")
	for _, measure := range []func() error{b.measurePrograms, b.measureLoop, b.measureLarge, b.measureIdle} {
		if err := measure(); err != nil {
			log.Fatal(err)
		}
	}
}

// run runs a subject's program on one of its stores.
func (b *benchmark) run(s subject, store string, flags ...string) (result sample, err error) {
	directory := filepath.Join(b.work, store, s.name)
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return result, err
	}
	flags = append([]string{"--directory", directory, "--memory", fmt.Sprint(s.memory)}, flags...)
	command := exec.Command(filepath.Join(b.work, s.program), flags...)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		return result, fmt.Errorf("%s: %w", s.name, err)
	}
	result.cpuMillis = (command.ProcessState.UserTime() + command.ProcessState.SystemTime()).Seconds() * 1000
	err = json.Unmarshal(output, &result.Result)
	return result, err
}

// inTurns gives each subject some turns of consecutive runs, and returns the samples by subject.
func (b *benchmark) inTurns(turns, runs int, store string, flags ...string) ([][]sample, error) {
	samples := make([][]sample, len(b.subjects))
	for n := range turns * len(b.subjects) * runs {
		i := n / runs % len(b.subjects)
		one, err := b.run(b.subjects[i], store, flags...)
		if err != nil {
			return nil, err
		}
		samples[i] = append(samples[i], one)
	}
	return samples, nil
}

func (b *benchmark) measurePrograms() error {
	var sizes []float64
	for _, s := range b.subjects {
		info, err := os.Stat(filepath.Join(b.work, s.program))
		if err != nil {
			return err
		}
		sizes = append(sizes, float64(info.Size())/1e6)
	}
	printRow("stripped program, MB", sizes)
	return nil
}

func (b *benchmark) measureLoop() error {
	samples, err := b.inTurns(1, b.loop, "small", "--put", "1")
	if err == nil {
		printRuns("open, put and close, in a loop", samples, func(s sample) float64 { return s.TotalMillis })
	}
	return err
}

func (b *benchmark) measureLarge() error {
	samples, err := b.inTurns(1, 1, "large", "--put", fmt.Sprint(b.keys))
	if err != nil {
		return err
	}
	printRuns(fmt.Sprintf("write %d keys", b.keys), samples, func(s sample) float64 { return s.TotalMillis })
	return b.measureOpening("open them and get one")
}

func (b *benchmark) measureOpening(label string) error {
	samples, err := b.inTurns(b.runs, 1, "large")
	if err == nil {
		printRuns(label, samples, func(s sample) float64 { return s.UseMillis })
	}
	return err
}

// measureIdle runs all subjects at once. Meanwhile, the writes of the large stores leave the history.
func (b *benchmark) measureIdle() error {
	if b.idle <= 0 {
		return nil
	}
	samples := make([][]sample, len(b.subjects))
	errs := make([]error, len(b.subjects))
	var running sync.WaitGroup
	for i, s := range b.subjects {
		samples[i] = make([]sample, 1)
		running.Go(func() { samples[i][0], errs[i] = b.run(s, "idle", "--put", "1", "--idle", b.idle.String()) })
	}
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	printRow("idle: bytes written per second", medians(samples, func(s sample) float64 { return s.IdleBytesPerSecond }))
	printRow("idle: CPU, %", medians(samples, func(s sample) float64 { return s.IdleCPUPercent }))
	return b.measureOpening("open them and get one, after that pause")
}

func medians(samples [][]sample, figure func(sample) float64) (row []float64) {
	for _, ofSubject := range samples {
		var values []float64
		for _, one := range ofSubject {
			values = append(values, figure(one))
		}
		slices.Sort(values)
		row = append(row, values[len(values)/2])
	}
	return row
}

func printRuns(label string, samples [][]sample, millis func(sample) float64) {
	printRow(label+", ms", medians(samples, millis))
	printRow("- CPU of the process, ms", medians(samples, func(s sample) float64 { return s.cpuMillis }))
	printRow("- peak memory, MiB", medians(samples, func(s sample) float64 { return s.PeakMiB }))
}

func printRow(label string, row []float64) {
	fmt.Printf("| %s |", label)
	for _, value := range row {
		fmt.Printf(" %.2f |", value)
	}
	fmt.Printf(" %.3f | %.3f |\n", row[current]/row[release], row[limited]/row[release])
}
