// Command releases is the load and the judge of scripts/promises.sh, for a cluster whose nodes and clients are of several releases.
// It uses only what every release exports, so that it can be built with each of them.
//
//	releases load NAME HISTORY         make transactions until SIGTERM, and write their history into a file
//	releases judge NODES HISTORY...    read all objects, check all histories as one, and compare the replicas' states
//	releases ports COUNT               print free loopback ports, one per line
//
// NODES are the addresses of all nodes, with commas between them; VIEWLINE_COORDINATORS has those of the coordinator.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/clerk"
)

// patience bounds each transaction. While a quorum of every group runs, none may need more.
const patience = 15 * time.Second

var errUsage = errors.New("usage: releases load NAME HISTORY | judge NODES HISTORY... | ports COUNT")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "releases:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, arguments []string) error {
	switch {
	case len(arguments) == 3 && arguments[0] == "load":
		return load(ctx, arguments[1], arguments[2])
	case len(arguments) > 2 && arguments[0] == "judge":
		return judge(ctx, strings.Split(arguments[1], ","), arguments[2:])
	case len(arguments) == 2 && arguments[0] == "ports":
		return printPorts(arguments[1])
	default:
		return errUsage
	}
}

func dial(ctx context.Context, recorder *recorder) (*clerk.Clerk, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return clerk.Dial(ctx, clerk.Options{
		Coordinators: strings.Split(os.Getenv("VIEWLINE_COORDINATORS"), ","),
		Hooks:        clerk.Hooks{Committed: recorder.committed, Viewed: recorder.viewed},
	})
}
