package chaos

import (
	"context"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/mixed"
)

// The clients that use all kinds of transactions: their number, and their pause after each. So an hour has some 500,000 transactions.
const (
	varietyClients = 8
	varietyPause   = 50 * time.Millisecond
	// watchRestart is after how many changes one of the watchers begins a new watch.
	watchRestart = 1000
)

// startVariety starts the watchers, which watch until the end of the run.
func (r *run) startVariety(ctx context.Context) error {
	r.variety = mixed.New(r.options.borders()...)
	for _, far := range []bool{false, true} {
		options := r.clerkOptions()
		if far {
			options.DialOptions = r.network.farDialOptions()
		}
		options.Hooks = r.variety.Hooks()
		c, err := clerk.Dial(ctx, options)
		if err != nil {
			return err
		}
		r.various = append(r.various, c)
	}
	for i, options := range []mixed.WatchOptions{
		{Name: "a watcher"}, {Name: "a far watcher"}, {Name: "a watcher that begins again and again", Restart: watchRestart, KeysOnly: true},
	} {
		if err := r.variety.Watch(ctx, r.various[i%len(r.various)], options); err != nil {
			return err
		}
	}
	return nil
}

// useAll lets clients use all kinds of transactions until ctx ends.
func (r *run) useAll(ctx context.Context, phase int) {
	var clients sync.WaitGroup
	for id := range varietyClients {
		clients.Go(func() {
			r.variety.Run(ctx, mixed.Client{
				Seed: r.options.Seed + uint64(phase*varietyClients+id), Clerk: r.various[id%len(r.various)], Pause: varietyPause, Hurried: hurriedTimeout,
			})
		})
	}
	clients.Wait()
}
