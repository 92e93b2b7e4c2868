// Command badger runs package program on Badger, with synchronous writes.
package main

import (
	"github.com/dgraph-io/badger/v4"

	"github.com/viewline/viewline/bench/peers/internal/costs/program"
)

type store struct{ *badger.DB }

func main() {
	program.Main(func(directory string, _ int64) (program.Store, error) {
		db, err := badger.Open(badger.DefaultOptions(directory).WithSyncWrites(true).WithLogger(nil))
		return store{db}, err
	})
}

func (s store) Put(keys []string, values [][]byte) error {
	return s.Update(func(tx *badger.Txn) (err error) {
		for i := 0; i < len(keys) && err == nil; i++ {
			err = tx.Set([]byte(keys[i]), values[i])
		}
		return err
	})
}

func (s store) Get(key string) (value []byte, err error) {
	err = s.View(func(tx *badger.Txn) error {
		item, err := tx.Get([]byte(key))
		if err == nil {
			value, err = item.ValueCopy(nil)
		}
		return err
	})
	return value, err
}
