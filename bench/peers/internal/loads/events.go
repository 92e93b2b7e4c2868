package loads

import (
	"context"
	"io"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// watchable is a store with a benchload.Watch.
type watchable interface {
	watch(ctx context.Context, within clerk.Range, ready func(), changed func(value []byte)) error
}

// startWatcher starts the watch of a load that times events, on a client of its own.
func (l *load) startWatcher(ctx context.Context) error {
	client, err := l.clients[0].connect(ctx)
	if err != nil {
		return err
	}
	l.clients = append(l.clients, client)
	within, _ := benchload.EventKeys(l.row.Kind, bench.RangedPrefix, l.data.OIDs())
	l.watcher = benchload.StartWatcher(client.(watchable).watch, within)
	return l.watcher.Check(ctx)
}

// eventProbe measures from the start of a put to its event.
func (l *load) eventProbe(seed uint64) alternate.Probe {
	random := rand.New(rand.NewPCG(seed, 0))
	_, keys := benchload.EventKeys(l.row.Kind, bench.RangedPrefix, l.data.OIDs())
	return func(ctx context.Context) (time.Duration, error) {
		key := keys[random.IntN(len(keys))]
		return l.watcher.TimePut(ctx, random, func(value []byte) error { return l.clients[0].put(ctx, key, value) })
	}
}

func (v *viewline) watch(ctx context.Context, within clerk.Range, ready func(), changed func([]byte)) error {
	return benchload.WatchOn(v.clerk)(ctx, within, ready, changed)
}

func (e *etcd) watch(ctx context.Context, within clerk.Range, ready func(), changed func([]byte)) error {
	options := []clientv3.OpOption{clientv3.WithCreatedNotify()}
	if within != clerk.Key(within.From) {
		options = append(options, clientv3.WithRange(within.To))
	}
	for response := range e.client.Watch(ctx, within.From, options...) {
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
