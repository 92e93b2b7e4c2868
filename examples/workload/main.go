// Command workload benchmarks its own transaction, a ticket sale, on both backends, and writes results/report.html.
// It needs viewline on the PATH.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
)

const seats = 10_000

// tickets has one key for each show, with the number of its free seats.
type tickets struct{ bench.Options }

func newTickets(options bench.Options) (bench.Workload, error) { return tickets{options}, nil }

func (t tickets) key(show int) string { return fmt.Sprintf("%s/%d", t.Prefix, show) }

// Load writes the initial data.
func (t tickets) Load(put func(key string, value []byte) error) (err error) {
	for show := 0; show < t.Keys && err == nil; show++ {
		err = put(t.key(show), []byte(strconv.Itoa(seats)))
	}
	return err
}

// Next returns a sale, whose tally is the number of tickets.
func (t tickets) Next(_ int, random *rand.Rand) bench.Operation {
	key, wanted := t.key(random.IntN(t.Keys)), 1+random.Int64N(4)
	return bench.Operation{Name: "Sell", Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		value, err := tx.Get(ctx, key)
		if err != nil {
			return 0, err
		}
		if free, _ := strconv.ParseInt(string(value), 10, 64); free >= wanted {
			return wanted, tx.Put(key, strconv.AppendInt(nil, free-wanted, 10))
		}
		return 0, bench.ErrRollback
	}}
}

// Check verifies that no show is overbooked, and counts the tickets sold.
func (tickets) Check(data iter.Seq2[string, []byte]) (sold int64, _ error) {
	for key, value := range data {
		free, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil || free < 0 {
			return 0, fmt.Errorf("%s has %q free seats", key, value)
		}
		sold += seats - free
	}
	return sold, nil
}

func measure(ctx context.Context, binary, directory string, repeats int, duration time.Duration) error {
	header, runs, err := sweep.Measure(ctx, sweep.Options{
		Binary: binary, Directory: directory, Repeats: repeats,
		Axes: []sweep.Axis{{Knob: "backend", Values: []string{"vr", "raft"}}},
		Setting: func(knobs map[string]string) (sweep.Setting, error) {
			return sweep.Setting{
				Cluster: bench.OwnOptions{Shards: 2, Backend: knobs["backend"], Together: true},
				Load:    bench.Options{Kind: "tickets", Workload: newTickets, Keys: 20, Duration: duration},
			}, nil
		},
	})
	if err != nil {
		return err
	}
	page, err := report.Of(header, runs)
	if err != nil {
		return err
	}
	var html bytes.Buffer
	return errors.Join(page.Write(&html), os.WriteFile(filepath.Join(directory, report.FileName), html.Bytes(), 0o644))
}

func main() {
	if err := measure(context.Background(), "viewline", "results", 6, 2*time.Second); err != nil {
		log.Fatal(err)
	}
}
