package features

import (
	"context"
	"io"

	"github.com/dgraph-io/badger/v4"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

// limitedMemory is the limit of an embedded store whose keys spill to the disk.
const limitedMemory = 32 << 20

// store is viewline or Badger.
type store interface {
	transaction // each call is a transaction of its own
	view(ctx context.Context, do func(reader) error) error
	update(ctx context.Context, do func(transaction) error) error
	// scan reads all keys with their values, and returns their number.
	scan(ctx context.Context) (int, error)
	io.Closer
}

type reader interface {
	// Get fails for a missing key.
	Get(ctx context.Context, key string) ([]byte, error)
}

type transaction interface {
	reader
	Put(ctx context.Context, key string, value []byte) error
}

// connect opens an embedded store, or dials viewline.
func (s *system) connect(ctx context.Context) (err error) {
	switch {
	case s.spec.Name == side.Postgres || s.spec.Name == side.Etcd:
		return nil
	case s.spec.Name == side.Badger:
		db, err := badger.Open(badger.DefaultOptions(dataDirectory).WithSyncWrites(true).WithLogger(nil))
		s.store = badgerStore{db}
		return err
	case s.row.IsEmbedded():
		return s.openEmbedded(ctx)
	default:
		s.clerk, err = clerk.Dial(ctx, s.options)
		s.store = viewlineStore{s.clerk, s.clerk}
		return err
	}
}

func (s *system) openEmbedded(ctx context.Context) error {
	var options cluster.OpenOptions
	if s.row.fixture == spilledKeys || s.row.fixture == spilledEmpty {
		options.Memory = limitedMemory
	}
	embedded, err := cluster.Open(ctx, dataDirectory, options)
	if err != nil {
		return err
	}
	s.clerk = embedded.Clerk()
	s.store = viewlineStore{s.clerk, embedded}
	return nil
}

type viewlineStore struct {
	clerk *clerk.Clerk
	io.Closer
}

func (v viewlineStore) Get(ctx context.Context, key string) ([]byte, error) {
	return v.clerk.Get(ctx, key)
}

func (v viewlineStore) Put(ctx context.Context, key string, value []byte) error {
	return v.clerk.Put(ctx, key, value)
}

func (v viewlineStore) view(ctx context.Context, do func(reader) error) error {
	return v.clerk.View(ctx, func(snapshot *clerk.Snapshot) error { return do(snapshot) })
}

func (v viewlineStore) update(ctx context.Context, do func(transaction) error) error {
	return v.clerk.Update(ctx, func(tx *clerk.Txn) error { return do(viewlineTxn{tx}) })
}

func (v viewlineStore) scan(ctx context.Context) (int, error) {
	snapshot, err := v.clerk.Snapshot(ctx)
	if err != nil {
		return 0, err
	}
	return count(snapshot.Scan(ctx, clerk.Prefix(prefix), clerk.ScanOptions{}))
}

type viewlineTxn struct{ *clerk.Txn }

func (t viewlineTxn) Put(_ context.Context, key string, value []byte) error {
	return t.Txn.Put(key, value)
}

type badgerStore struct{ *badger.DB }

func (b badgerStore) Get(ctx context.Context, key string) (value []byte, err error) {
	err = b.view(ctx, func(r reader) error {
		value, err = r.Get(ctx, key)
		return err
	})
	return value, err
}

func (b badgerStore) Put(ctx context.Context, key string, value []byte) error {
	return b.update(ctx, func(tx transaction) error { return tx.Put(ctx, key, value) })
}

func (b badgerStore) view(_ context.Context, do func(reader) error) error {
	return b.View(func(tx *badger.Txn) error { return do(badgerTxn{tx}) })
}

func (b badgerStore) update(_ context.Context, do func(transaction) error) error {
	return b.Update(func(tx *badger.Txn) error { return do(badgerTxn{tx}) })
}

func (b badgerStore) scan(context.Context) (found int, err error) {
	tx := b.NewTransaction(false)
	defer tx.Discard()
	iterator := tx.NewIterator(badger.IteratorOptions{})
	defer iterator.Close()
	for iterator.Rewind(); iterator.Valid() && err == nil; iterator.Next() {
		_, err = iterator.Item().ValueCopy(nil)
		found++
	}
	return found, err
}

type badgerTxn struct{ tx *badger.Txn }

func (t badgerTxn) Get(_ context.Context, key string) ([]byte, error) {
	item, err := t.tx.Get([]byte(key))
	if err != nil {
		return nil, err
	}
	return item.ValueCopy(nil)
}

func (t badgerTxn) Put(_ context.Context, key string, value []byte) error {
	return t.tx.Set([]byte(key), value)
}
