package benchcmd

import (
	"errors"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/benchcli"
)

// toolErrors returns the exit codes of the benchmarks' errors.
func toolErrors() cli.ToolErrors {
	return cli.ToolErrors{
		IsVerdict: func(err error) bool {
			return errors.Is(err, bench.ErrNotSerializable) ||
				errors.Is(err, bench.ErrVoid) && !errors.Is(err, clerk.ErrUnavailable) &&
					!errors.Is(err, clerk.ErrUpgrade)
		},
		Unavailable: []error{bench.ErrUnmeasured},
		Refused:     []error{benchcli.ErrRefused, sweep.ErrIncompatible, report.ErrIncomparable},
		Usage:       []error{bench.ErrOptions, sweep.ErrDirectory, report.ErrNothing},
	}
}
