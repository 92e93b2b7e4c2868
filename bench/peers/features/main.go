// Command features times each feature of viewline beside another build, or beside its peer or floor. It needs Linux.
// scripts/bench-features.sh makes the builds and runs it; docs/internals/BENCHMARKING.md describes the method.
//
// Each build has its own copy of this program as its worker, and so uses its own clerk and embedded store.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

const (
	newSide, oldSide                  = "new", "old"
	timeFigure, peakFigure, p99Figure = "ms", "peak MiB", "clients' p99 ms"
	duration                          = 400 * time.Millisecond // of each side's turns
)

// check ends the program after an error. Its children die with it, and the script removes their data.
func check(err error) {
	if err != nil {
		log.Fatal("features: ", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func main() {
	log.SetFlags(0)
	c := &comparison{loaded: map[string]spec{}}
	isWorker := flag.Bool("worker", false, "serve one side; the program passes this to itself")
	rows := flag.String("rows", "*", "names or patterns, each with an optional :SIZE, of "+fmt.Sprint(allRows()))
	sizes := flag.String("sizes", "0.1,1", "factors of each row's size")
	setup := flag.String("setup", single, "one node; or vr, raft or tls for three")
	flag.StringVar(&c.oldBuild, "old", "", "directory of the build to compare with, instead of the peers")
	flag.StringVar(&c.results, "results", "", "append each pair to this file, and skip those that it has")
	flag.StringVar(&c.directory, "work", "", "directory for the data, which all users can traverse")
	flag.UintVar(&c.pairs, "pairs", 3, "measurements of both sides for each row")
	flag.IntVar(&c.busyRetries, runner.BusyRetriesFlag, runner.BusyRetriesDefault, runner.BusyRetriesUsage)
	flag.Uint64Var(&c.seed, "seed", 1, "seed of the keys, values and shapes")
	flag.Parse()
	switch {
	case *isWorker:
		work()
	case flag.NArg() > 0 || c.pairs == 0 || c.directory == "":
		log.Fatal("features: all arguments must be flags, --pairs must be positive, and --work must be set")
	case !slices.Contains([]string{single, "vr", "raft", secure}, *setup):
		log.Fatalf("features: --setup is %q, and must be single, vr, raft or tls", *setup)
	default:
		c.measure(c.withOthers(must(selectRows(*rows, *sizes, *setup)), exec.LookPath))
	}
}

// setting is a line of the report. Other names the side beside the new build, if there is one.
type setting struct {
	Row, Setup, Other string
	Size              int
}

func (s setting) String() string { return fmt.Sprintf("%s:%d on %s", s.Row, s.Size, s.Setup) }

// selectRows returns the rows that match a list of patterns, each at its :SIZE or at a list of factors of its size.
func selectRows(patterns, factors, setup string) (settings []setting, _ error) {
	for item := range strings.SplitSeq(patterns, ",") {
		pattern, size, hasSize := strings.Cut(item, ":")
		isKnown := false
		for _, r := range allRows() {
			if isMatch, _ := filepath.Match(pattern, r.name); !isMatch || setup != single && r.fixture.isEmbedded() {
				continue
			}
			isKnown = true
			for text := range strings.SplitSeq(cmp.Or(size, factors), ",") {
				n, _ := strconv.ParseFloat(text, 64) // 0 if it is malformed
				if !hasSize {
					n *= float64(r.size)
				}
				if !(n > 0 && n <= sizeMax) {
					return nil, fmt.Errorf("%q gives %s no size from 1 to %d", text, r.name, sizeMax)
				}
				if s := (setting{r.name, setup, "", int(max(1, n+0.5))}); !slices.Contains(settings, s) {
					settings = append(settings, s)
				}
			}
		}
		if !isKnown {
			return nil, fmt.Errorf("no row of the setup %s matches %q; --help lists the rows", setup, pattern)
		}
	}
	return settings, nil
}

type comparison struct {
	oldBuild, results, directory string
	pairs                        uint
	busyRetries                  int
	seed                         uint64
	loaded                       map[string]spec // by directory
}

// withOthers chooses each setting's other side.
func (c *comparison) withOthers(settings []setting, lookPath func(string) (string, error)) []setting {
	for i, s := range settings {
		switch peer := rowNamed(s.Row).peer.name; {
		case c.oldBuild != "":
			settings[i].Other = oldSide
		case s.Setup != single: // the floor of replication is the same row on one node
			settings[i].Other = single
		case peer != postgres && peer != etcd || errorOf(lookPath(peer)) == nil:
			settings[i].Other = peer
		default:
			log.Printf("%v has no peer, because %s is not on the PATH; Debian and conda-forge have it", s, peer)
		}
	}
	return settings
}

// figures are the costs of one operation, by name.
type figures map[string]float64

// record is one pair, and a line of the results file.
type record struct {
	Step   runner.Step[setting]
	Terms  string
	Stolen float64
	Sides  [2]figures // of the new build, and of the other side
}

// measure runs the pairs that the results file lacks, and reports all.
func (c *comparison) measure(settings []setting) {
	terms := fmt.Sprintf("seed %d, repeats on a busy host: %t", c.seed, c.busyRetries > 0)
	stored := map[runner.Step[setting]]*record{}
	file := must(runner.OpenRecords(c.results, func(r *record) error {
		if r.Terms == terms {
			stored[r.Step] = r
		}
		return nil
	}))
	records, err := runner.Run(context.Background(), runner.Job[setting, record]{
		Steps: runner.Schedule([][]setting{settings}, int(c.pairs), nil), File: file, BusyRetries: c.busyRetries,
		Stored: func(step runner.Step[setting]) (*record, error) { return stored[step], nil },
		Stolen: func(r record) float64 { return r.Stolen },
		Run: func(_ context.Context, step runner.Step[setting], _ int) (record, error) {
			began, host := time.Now(), hostload.ReadHost()
			costs := c.runPair(step)
			log.Printf("%v: %.3f ms (%.0f s)", step, costs[0][timeFigure], time.Since(began).Seconds())
			step.BusyRetries = 0 // it is no part of the key
			return record{step, terms, *cmp.Or(hostload.ReadHost().StolenSince(host), new(0.0)), costs}, nil
		},
	})
	fmt.Print(report(settings, records))
	check(errors.Join(err, file.Close()))
}

// runPair starts new processes for both sides, and measures a short operation in turns, or a long one once on each.
func (c *comparison) runPair(step runner.Step[setting]) (costs [2]figures) {
	var sides []*side
	for _, name := range slices.Compact([]string{newSide, cmp.Or(step.Setting.Other, newSide)}) {
		s := startSide(c.specOf(name, step))
		defer func() { check(os.RemoveAll(filepath.Join(s.Directory, "data"))) }()
		defer s.stop()
		sides = append(sides, s)
	}
	for _, s := range sides {
		s.receive()
	}
	syscall.Sync() // so that the copies of the data are not written during the measurement
	callers := rowNamed(step.Setting.Row).callers
	if callers == once {
		for turn := range sides {
			i := (alternate.First(step.Round) + turn) % len(sides)
			sides[i].send(alternate.Request{})
			costs[i] = sides[i].receive().Figures
			sides[i].stop() // its background work would slow the other side
		}
		return costs
	}
	pair := alternate.Pair{Callers: callers, Round: step.Round}
	pair.Sides = [2]alternate.Side{sides[0], sides[len(sides)-1]} // a lone side takes all turns
	must(pair.Run(context.Background(), duration/4))              // the warm-up
	for i, totals := range must(pair.Run(context.Background(), duration)) {
		costs[i] = figures{timeFigure: 1000 / totals.Rate()}
	}
	return costs
}

// specOf describes a side of a step. If no earlier step has had the same data, it first lets a worker load them.
func (c *comparison) specOf(name string, step runner.Step[setting]) spec {
	s := spec{setting: step.Setting, Side: name, Program: must(os.Executable()), Seed: c.seed}
	switch name {
	case oldSide:
		s.Program = filepath.Join(c.oldBuild, "features")
	case single:
		s.Setup = single
	}
	s.Directory = filepath.Join(c.directory, fmt.Sprint(name, "-", s.Setup, "-", rowNamed(s.Row).fixture, "-", s.Size))
	if c.loaded[s.Directory].Addresses == nil {
		for range nodesMax + 1 {
			s.Addresses = append(s.Addresses, must(cluster.FreeAddress()))
		}
		slices.Sort(s.Addresses) // the lowest founds the cluster
		s.Password = rand.Text()
		check(os.Mkdir(s.Directory, 0o711))
		check(startSide(s).Wait())
		c.loaded[s.Directory] = s
	}
	s = c.loaded[s.Directory]
	s.Row, s.Round = step.Setting.Row, step.Round
	return s
}

// side is the alternate.Side of a worker, which stops its servers and exits when its input is closed.
type side struct {
	*proc.Process
	spec
	responses *json.Decoder
}

func startSide(of spec) *side {
	command := exec.Command(of.Program, "--worker")
	command.Dir, command.Env, command.Stderr = of.Directory, proc.EnvironWithout("VIEWLINE_"), os.Stderr
	process := must(proc.Start(command, proc.Options{Pipes: true}))
	s := &side{process, of, json.NewDecoder(process.Stdout)}
	s.send(of)
	return s
}

func (s *side) send(message any) { check(json.NewEncoder(s.Stdin).Encode(message)) }

func (s *side) receive() (r response) {
	check(s.responses.Decode(&r)) // the worker has printed the cause
	return r
}

func (s *side) Turn(_ context.Context, turn alternate.Request) (alternate.Response, error) {
	s.send(turn)
	return s.receive().Response, nil
}

func (*side) CPUTime() time.Duration { return 0 }

// stop can be repeated. It needs no error, because a worker reports its own failure.
func (s *side) stop() { _ = errors.Join(s.Stdin.Close(), s.Wait(), s.Close()) }

// report returns a table for each figure and other side.
func report(settings []setting, records []record) string {
	results, pairs := runner.Results{Parameters: []string{"row", "setup", "size"}}, map[setting][][2]figures{}
	for _, r := range records {
		pairs[r.Step.Setting] = append(pairs[r.Step.Setting], r.Sides)
	}
	for _, name := range []string{timeFigure, peakFigure, p99Figure} {
		median := func(s setting, side int) runner.Interval {
			return runner.Summarize(runner.Values(pairs[s], func(p [2]figures) float64 { return p[side][name] }))
		}
		for _, s := range settings {
			if median(s, 0).Low == 0 {
				continue
			}
			columns := []runner.Figure{{Name: "new, " + name, Interval: median(s, 0)}, {Name: "growth"}}
			if tenth := median(setting{s.Row, s.Setup, s.Other, s.Size / 10}, 0); tenth.Median > 0 {
				columns[1].Interval = runner.Summarize([]float64{median(s, 0).Median / tenth.Median})
			}
			if s.Other != "" {
				ratios := runner.Values(pairs[s], func(p [2]figures) float64 { return p[1][name] / p[0][name] })
				ratio := runner.RatioOf(name, ratios)
				ratio.Name = runner.Versus(s.Other, newSide)
				columns = append(columns, runner.Figure{Name: s.Other, Interval: median(s, 1)}, ratio)
			}
			line := []string{s.Row, s.Setup, runner.Number(float64(s.Size))}
			results.Rows = append(results.Rows, runner.Row{Setting: line, Figures: columns})
		}
	}
	return results.Text() + runner.EstimatesNote + "\nAbove 1, they favor new. Growth is since a tenth of the size.\n"
}
