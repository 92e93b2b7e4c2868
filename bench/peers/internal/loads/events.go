package loads

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
)

// watchable is a store with a Watch.
type watchable interface {
	watch() Watch
}

// startWatches starts the row's watches on a client of their own, and sets the probe of a row that times itself.
func (l *load) startWatches(ctx context.Context) error {
	if !l.row.Kind.timesItself() && !l.row.WatchAll && l.row.IdleWatches == 0 {
		return nil
	}
	other, err := l.cluster.connect(ctx)
	if err != nil {
		return err
	}
	l.clients = append(l.clients, other)
	if l.row.WatchAll {
		l.startWatcher(other, clerk.Range{})
	}
	for i := range l.row.IdleWatches {
		l.startWatcher(other, clerk.Key(fmt.Sprint("idle/", i)))
	}
	random := rand.New(rand.NewPCG(l.spec.RoundSeed(), 0))
	switch keys := l.data.OIDs(); l.row.Kind {
	case KeyEvent:
		l.probe = l.eventProbe(l.startWatcher(other, clerk.Key(keys[0])), keys[:1], random)
	case PrefixEvent:
		l.probe = l.eventProbe(l.startWatcher(other, clerk.Prefix(l.row.prefix(l.spec))), keys, random)
	case Lease:
		l.probe, err = leaseProbe(l.cluster.(*viewline).clerk, other.(*viewline).clerk, random)
	default:
	}
	return errors.Join(err, l.checkWatchers(ctx))
}

func (l *load) startWatcher(client store, within clerk.Range) *watcher {
	w := startWatcher(client.(watchable).watch(), within)
	l.watchers = append(l.watchers, w)
	return w
}

// checkWatchers fails unless all watches are running.
func (l *load) checkWatchers(ctx context.Context) error {
	for _, w := range l.watchers {
		if err := w.check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// eventProbe measures from the start of a put to its event.
func (l *load) eventProbe(w *watcher, keys []string, random *rand.Rand) alternate.Probe {
	return func(ctx context.Context) (time.Duration, error) {
		key := keys[random.IntN(len(keys))]
		return w.timePut(ctx, random, func(value []byte) error { return l.cluster.put(ctx, key, value) })
	}
}

func (v *viewline) watch() Watch { return WatchOn(v.clerk) }

func (e *etcd) watch() Watch { return WatchOnEtcd(e.client) }

// WatchOnEtcd returns the Watch of etcd's client.
func WatchOnEtcd(client *clientv3.Client) Watch {
	return func(ctx context.Context, within clerk.Range, ready func(), changed func([]byte)) error {
		options := []clientv3.OpOption{clientv3.WithCreatedNotify()}
		if within != clerk.Key(within.From) {
			options = append(options, clientv3.WithRange(within.To))
		}
		for response := range client.Watch(ctx, within.From, options...) {
			if err := response.Err(); err != nil {
				return err
			}
			if response.Created {
				ready()
			}
			for _, event := range response.Events {
				changed(event.Kv.Value)
			}
		}
		return io.EOF
	}
}

// hold is the least time for which the next holder waits.
const hold = 10 * time.Millisecond

// leaseProbe measures from the start of one clerk's Release until the other's Acquire returns.
func leaseProbe(first, second *clerk.Clerk, random *rand.Rand) (alternate.Probe, error) {
	holder, holderErr := lease.New(first, "lease", lease.Options{})
	waiter, waiterErr := lease.New(second, "lease", lease.Options{})
	return func(ctx context.Context) (time.Duration, error) {
		held, err := holder.Acquire(ctx)
		if err != nil {
			return 0, err
		}
		var began time.Time
		released := make(chan error, 1)
		go func() {
			err := pause(ctx, random, hold)
			began = time.Now()
			released <- errors.Join(err, held.Release(ctx))
		}()
		next, err := waiter.Acquire(ctx)
		acquired := time.Now()
		if err := errors.Join(err, <-released); err != nil {
			return 0, err
		}
		return acquired.Sub(began), next.Release(ctx)
	}, errors.Join(holderErr, waiterErr)
}
