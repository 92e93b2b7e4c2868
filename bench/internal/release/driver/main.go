// Command driver starts a cluster, and runs turns of load on it until its standard input is closed.
//
// scripts/bench-release.sh copies this directory into the release's tree, so that each build uses its own clerk. The
// code may therefore use only the packages alternate and benchload, and the public API and the dependencies of release
// d50b9eba.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
	"github.com/viewline/viewline/internal/measure/benchload"
)

func main() {
	c, err := parse(os.Args[1:])
	if err == nil {
		err = serve(c)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "driver:", err)
		os.Exit(1)
	}
}

// readRequests decodes standard input. The context ends with the input, which also interrupts a start or a turn.
func readRequests() (context.Context, <-chan alternate.Request) {
	ctx, cancel := context.WithCancel(context.Background())
	requests := make(chan alternate.Request, 1)
	go func() {
		defer cancel()
		defer close(requests)
		var request alternate.Request
		for input := json.NewDecoder(os.Stdin); input.Decode(&request) == nil; {
			requests <- request
		}
	}()
	return ctx, requests
}

func serve(c config) (err error) {
	ctx, requests := readRequests()
	cluster, err := bench.StartCluster(ctx, c.program, c.cluster)
	if err != nil {
		return err
	}
	cluster.Dial = benchload.WithOptions(cluster.Dial, c.clerkOptions())
	w := &workload{options: c.load, log: c.log}
	defer func() { err = errors.Join(err, w.close(), cluster.Close()) }()
	callers, err := w.setUp(ctx, cluster.Target)
	if err != nil {
		return err
	}
	probe, err := w.setUpWatches(ctx, cluster.Target, c)
	if err != nil {
		return err
	}
	for request := range requests {
		var response protocol.Response
		switch {
		case request.Timed > 0 && probe != nil:
			response.Response, err = alternate.RunProbes(ctx, probe, request)
		case request.Timed > 0:
			response.Response, err = alternate.RunTurn(ctx, callers, request)
		default:
			var cost bench.Cost
			cost, err = cluster.Meter(ctx)
			err = errors.Join(err, w.checkWatchers(ctx))
			response = protocol.Response{Callers: len(callers), Cost: cost}
		}
		if err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(response); err != nil {
			return err
		}
	}
	return nil
}
