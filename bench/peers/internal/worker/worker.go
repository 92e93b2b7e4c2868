// Package worker runs one side of a pair in a process of its own, so that each build uses its own clerk, and the sides
// share no heap. The process reads a Job and then requests from its standard input, as JSON, and responds to each. It
// prints the cause of a failure and exits. When its input ends, it stops its servers and exits.
//
// A worker is also compiled in the trees of earlier commits. So it and the packages of this module that it imports may
// use only those packages and names of the main module that the latest release has too.
package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/costs"
	"github.com/viewline/viewline/bench/peers/internal/features"
	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/bench/peers/internal/side"
)

// Job is one side of a pair. It has one of the three kinds of row.
type Job struct {
	side.Spec
	Load    *loads.Row
	Feature *features.Setting
	Cost    *costs.Row
}

func (j Job) open(ctx context.Context) (side.Subject, error) {
	switch {
	case j.Load != nil:
		return loads.Open(ctx, j.Spec, *j.Load)
	case j.Feature != nil:
		return features.Open(ctx, j.Spec, *j.Feature)
	default:
		return costs.Open(ctx, j.Spec, *j.Cost)
	}
}

// method names a method of side.Subject.
type method string

const (
	turn     method = "turn"
	run      method = "run"
	counters method = "counters"
	audit    method = "audit"
)

type request struct {
	Method method
	Turn   alternate.Request
}

// response has the result of the requested method. The first response is empty, and says that the side is ready.
type response struct {
	Turn     alternate.Response
	Figures  side.Figures
	Counters side.Counters
	Warning  string
}

// Serve is the main function of a worker.
func Serve(input io.Reader, output io.Writer) error {
	decoder := json.NewDecoder(input)
	var job Job
	if err := decoder.Decode(&job); err != nil {
		return fmt.Errorf("reading the job: %w", err)
	}
	ctx, requests := readRequests(decoder)
	subject, err := job.open(ctx)
	if err == nil {
		err = respond(ctx, subject, requests, json.NewEncoder(output))
		if ctx.Err() != nil { // the parent has interrupted the request
			err = nil
		}
		err = errors.Join(err, subject.Close())
	}
	if err != nil {
		return fmt.Errorf("%s: %w", job.Name, err)
	}
	return nil
}

// readRequests decodes the input. The context ends with the input, which also interrupts a start or a request.
func readRequests(decoder *json.Decoder) (context.Context, <-chan request) {
	ctx, cancel := context.WithCancel(context.Background())
	requests := make(chan request, 1)
	go func() {
		defer cancel()
		defer close(requests)
		for {
			var r request
			if decoder.Decode(&r) != nil {
				return
			}
			requests <- r
		}
	}()
	return ctx, requests
}

func respond(ctx context.Context, subject side.Subject, requests <-chan request, output *json.Encoder) error {
	if err := output.Encode(response{}); err != nil {
		return err
	}
	for r := range requests {
		result, err := r.call(ctx, subject)
		if err != nil {
			return err
		}
		if err := output.Encode(result); err != nil {
			return err
		}
	}
	return nil
}

func (r request) call(ctx context.Context, subject side.Subject) (result response, err error) {
	switch r.Method {
	case turn:
		result.Turn, err = subject.Turn(ctx, r.Turn)
	case run:
		result.Figures, err = subject.Run(ctx)
	case counters:
		result.Counters, err = subject.Counters(ctx)
	case audit:
		result.Warning, err = subject.Audit(ctx)
	default:
		err = fmt.Errorf("unknown method %q", r.Method)
	}
	return result, err
}
