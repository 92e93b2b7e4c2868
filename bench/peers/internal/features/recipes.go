package features

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/recipes/queue"
)

func addItems(ctx context.Context, s *system) error {
	q, err := queue.New(s.clerk, prefix)
	if err != nil {
		return err
	}
	return concurrently(ctx, s.Size, func(ctx context.Context, i int) error { return q.Add(ctx, s.data.value(i)) })
}

func takeItems(ctx context.Context, s *system) error {
	q, err := queue.New(s.clerk, prefix)
	if err != nil {
		return err
	}
	return concurrently(ctx, s.Size, func(ctx context.Context, _ int) error {
		return q.Take(ctx, func(*clerk.Txn, []byte) error { return nil })
	})
}

func takeItemsInSQL(ctx context.Context, s *system) error {
	const take = "delete from t where key = (select key from t order by key limit 1 for update skip locked) returning *"
	return concurrently(ctx, s.Size, func(ctx context.Context, _ int) error {
		_, err := s.pool.Exec(ctx, take)
		return err
	})
}

// watches are as many watches as the row's size, which are divided evenly among some keys.
type watches struct {
	put    func(ctx context.Context, key string, value []byte) error
	follow loads.Watch
	// events gets nil for the start of a watch and for each of its events, and an error when it ends.
	events chan error
}

func watchEachKey(ctx context.Context, s *system) (operation, error) { return s.watch(ctx, s.Size) }

func watchOneKey(ctx context.Context, s *system) (operation, error) { return s.watch(ctx, 1) }

// watch starts the watches of this many keys. The operation lasts from a put until its last event.
func (s *system) watch(ctx context.Context, watched int) (operation, error) {
	w, err := s.connectWatches(ctx)
	if err != nil {
		return nil, err
	}
	lasting := context.WithoutCancel(ctx) // the watches end with the worker
	for i := range s.Size {
		go func() {
			within := clerk.Key(s.data.key(i % watched))
			err := w.follow(lasting, within, func() { w.events <- nil }, func([]byte) { w.events <- nil })
			w.events <- errors.Join(errors.New("a watch has ended"), err)
		}()
	}
	return func(ctx context.Context) error {
		i := s.data.pick(watched)
		if err := w.put(ctx, s.data.key(i), s.data.value(i)); err != nil {
			return err
		}
		return w.await(ctx, s.Size/watched)
	}, w.await(ctx, s.Size)
}

func (s *system) connectWatches(ctx context.Context) (*watches, error) {
	w := &watches{events: make(chan error, s.Size)}
	if s.spec.Name != side.Etcd {
		if err := s.connect(ctx); err != nil {
			return nil, err
		}
		w.put, w.follow = s.store.Put, loads.WatchOn(s.clerk)
		return w, nil
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.access.Gateway}, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	w.follow = loads.WatchOnEtcd(client)
	w.put = func(ctx context.Context, key string, value []byte) error {
		_, err := client.Put(ctx, key, string(value))
		return err
	}
	return w, nil
}

func (w *watches) await(ctx context.Context, events int) error {
	for range events {
		select {
		case err := <-w.events:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return fmt.Errorf("waiting for the watches: %w", ctxerr.Cause(ctx))
		}
	}
	return nil
}
