// Command workload compares the concurrency modes on its own transaction, a ticket sale. It has the flags of
// `viewline bench contention`.
package main

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/benchmain"
)

func main() { benchmain.Main("tickets", newTickets) }

const seats = 1_000_000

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

// Next returns a sale, whose tally is the number of tickets. A higher Theta makes the first shows more popular.
func (t tickets) Next(_ int, random *rand.Rand) bench.Operation {
	shows, _ := bench.NewZipf(random, uint64(t.Keys), t.Theta) // the options are valid
	key, wanted := t.key(int(shows.Rank()-1)), 1+random.Int64N(4)
	return bench.Operation{Name: "Sell", Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		value, err := tx.GetForUpdate(ctx, key) // the modes with locks need to know the writes in advance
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
