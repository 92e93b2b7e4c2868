package features

import (
	"context"
	"errors"
)

// batchSize is the number of keys or rows in each transaction of a load.
const batchSize = 1000

// work is an operation that needs no preparation but a connection.
type work func(ctx context.Context, s *system) error

// connected times work of a client that has already connected.
func connected(do work) preparation {
	return func(ctx context.Context, s *system) (operation, error) {
		return func(ctx context.Context) error { return do(ctx, s) }, s.connect(ctx)
	}
}

// openAndGet includes the opening of the store in its time.
func openAndGet(_ context.Context, s *system) (operation, error) {
	return func(ctx context.Context) error {
		if err := s.connect(ctx); err != nil {
			return err
		}
		return get(ctx, s)
	}, nil
}

func get(ctx context.Context, s *system) error {
	_, err := s.store.Get(ctx, s.anyKey())
	return err
}

func put(ctx context.Context, s *system) error { return s.store.Put(ctx, s.anyKey(), s.data.value(0)) }

// largeValue returns a value of as many bytes as the row's size.
func (s *system) largeValue() ([]byte, error) {
	if s.Size > len(s.data.text) {
		return nil, errors.New("a large value has at most 2 MiB")
	}
	return s.data.text[:s.Size], nil
}

func putLarge(ctx context.Context, s *system) error {
	value, err := s.largeValue()
	if err != nil {
		return err
	}
	return s.store.Put(ctx, s.anyKey(), value)
}

func getLarge(ctx context.Context, s *system) (operation, error) {
	value, err := s.largeValue()
	if err != nil {
		return nil, err
	}
	if err := s.connect(ctx); err != nil {
		return nil, err
	}
	key := s.data.key(0)
	return func(ctx context.Context) error {
		_, err := s.store.Get(ctx, key)
		return err
	}, s.store.Put(ctx, key, value)
}

func viewTenKeys(ctx context.Context, s *system) error {
	return s.store.view(ctx, func(r reader) error {
		for range 10 {
			if _, err := r.Get(ctx, s.anyKey()); err != nil {
				return err
			}
		}
		return nil
	})
}

func scan(ctx context.Context, s *system) error {
	found, err := s.store.scan(ctx)
	if err != nil {
		return err
	}
	return s.expectAll(found)
}

func putInBatches(ctx context.Context, s *system) error {
	for from := 0; from < s.Size; from += batchSize {
		if err := s.putRange(ctx, from, min(from+batchSize, s.Size)); err != nil {
			return err
		}
	}
	return nil
}

func putAtOnce(ctx context.Context, s *system) error { return s.putRange(ctx, 0, s.Size) }

// putRange writes some keys in one transaction.
func (s *system) putRange(ctx context.Context, from, to int) error {
	return s.store.update(ctx, func(tx transaction) error {
		for i := from; i < to; i++ {
			if err := tx.Put(ctx, s.data.key(i), s.data.value(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// getAndPutAtOnce is putAtOnce with a get before each put.
func getAndPutAtOnce(ctx context.Context, s *system) error {
	return s.store.update(ctx, func(tx transaction) error {
		for i := range s.Size {
			key := s.data.key(i)
			if _, err := tx.Get(ctx, key); err != nil {
				return err
			}
			if err := tx.Put(ctx, key, s.data.value(i)); err != nil {
				return err
			}
		}
		return nil
	})
}
