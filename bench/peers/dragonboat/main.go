// Command dragonboat measures one lni/dragonboat group as `viewline bench replication` measures a viewline group. Each
// replica is a process with its own directory, the load runs in the leader's process, and each proposer has one
// operation in flight.
//
//	go run ./dragonboat --replicas 3 --proposers 1,16,64,256 --value-bytes 128 --duration 5s
//
// It prints a line of JSON for each run. This is a separate module, so that viewline does not depend on dragonboat.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"
)

// result is one run.
type result struct {
	Backend    string  `json:"backend"`
	Replicas   int     `json:"replicas"`
	Proposers  int     `json:"proposers"`
	ValueBytes int     `json:"value_bytes"`
	Operations int64   `json:"operations"`
	Seconds    float64 `json:"seconds"`
	PerSecond  float64 `json:"operations_per_second"`
	P50        float64 `json:"p50_ms"`
	P99        float64 `json:"p99_ms"`
	// CPUSeconds is the total of all replicas.
	CPUSeconds float64 `json:"cpu_seconds"`
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == replicaCommand {
		exit(serve(os.Args[2:]))
	}
	var (
		replicas  = flag.Int("replicas", 3, "group size")
		proposers = flag.String("proposers", "1,16,64,256", "numbers of concurrent operations, one run each")
		bytes     = flag.Int("value-bytes", 128, "size of an operation")
		duration  = flag.Duration("duration", 5*time.Second, "measured time of each run")
		warmUp    = flag.Duration("warm-up", time.Second, "time to run the load before measuring")
	)
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	exit(measure(ctx, *replicas, *proposers, load{Bytes: *bytes, WarmUp: *warmUp, Duration: *duration}))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "dragonboat:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// measure starts a group, runs each load at its leader, and writes the results.
func measure(ctx context.Context, replicas int, proposers string, wanted load) (err error) {
	g, err := start(ctx, replicas)
	if err != nil {
		return err
	}
	defer func() {
		if stopped := g.stop(); err == nil {
			err = stopped
		}
	}()
	for _, text := range strings.Split(proposers, ",") {
		if wanted.Proposers, err = strconv.Atoi(text); err != nil || wanted.Proposers < 1 {
			return fmt.Errorf("invalid number of proposers %q", text)
		}
		done, err := g.run(wanted)
		if err != nil {
			return err
		}
		if done.Operations == 0 {
			return fmt.Errorf("nothing was committed by %d proposers", wanted.Proposers)
		}
		if err := json.NewEncoder(os.Stdout).Encode(done); err != nil {
			return err
		}
	}
	return nil
}
