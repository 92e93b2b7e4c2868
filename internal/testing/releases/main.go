// Command releases generates and checks the load of scripts/promises.sh, which also runs the version that the latest
// release has.
//
//	releases load NAME HISTORY         run transactions until SIGTERM, and write their history into a file
//	releases check HISTORY...          read all keys, check all histories as one, and compare the replicas' states
//	releases ports COUNT               print free loopback ports, one per line
//
// VIEWLINE_COORDINATORS holds the coordinator's addresses, and VIEWLINE_IDENTITY the identity directory of an
// administrator if the cluster has TLS.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
)

// timeout limits each transaction. None may take longer while every group has a quorum.
const timeout = 15 * time.Second

var errUsage = errors.New("usage: releases load NAME HISTORY | check HISTORY... | ports COUNT")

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
	case len(arguments) > 1 && arguments[0] == "check":
		return verify(ctx, arguments[1:])
	case len(arguments) == 2 && arguments[0] == "ports":
		return printPorts(arguments[1])
	default:
		return errUsage
	}
}

func coordinators() []string { return strings.Split(os.Getenv("VIEWLINE_COORDINATORS"), ",") }

func dial(ctx context.Context, recorder *recorder) (*clerk.Clerk, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return clerk.Dial(ctx, clerk.Options{
		Coordinators:    coordinators(),
		Identity:        os.Getenv("VIEWLINE_IDENTITY"),
		ConsistentReads: os.Getenv("VIEWLINE_TEST_CONSISTENT_READS") != "",
		Hooks:           clerk.Hooks{Committed: recorder.committed, Viewed: recorder.viewed},
	})
}

// printPorts prints distinct ports that are free now.
func printPorts(count string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return errUsage
	}
	for range n {
		address, err := config.FreeAddress()
		if err != nil {
			return err
		}
		fmt.Println(netip.MustParseAddrPort(address).Port())
	}
	return nil
}
