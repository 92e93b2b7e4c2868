// Command bbolt runs package program on bbolt.
package main

import (
	"bytes"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/bench/peers/internal/costs/program"
)

const bucketName = "keys"

type store struct{ *bbolt.DB }

func main() {
	program.Main(func(directory string, _ int64) (program.Store, error) {
		db, err := bbolt.Open(filepath.Join(directory, "bolt.db"), 0o600, nil)
		return store{db}, err
	})
}

func (s store) Put(keys []string, values [][]byte) error {
	return s.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists([]byte(bucketName))
		for i := 0; i < len(keys) && err == nil; i++ {
			err = bucket.Put([]byte(keys[i]), values[i])
		}
		return err
	})
}

func (s store) Get(key string) (value []byte, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket([]byte(bucketName)).Get([]byte(key)))
		return nil
	})
	return value, err
}
