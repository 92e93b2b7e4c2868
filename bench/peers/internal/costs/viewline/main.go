// Command viewline runs package program on an embedded viewline store. It also compiles with the latest release.
package main

import (
	"context"

	"github.com/viewline/viewline/bench/peers/internal/costs/program"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

type store struct{ *cluster.Store }

func main() {
	program.Main(func(directory string, memory int64) (program.Store, error) {
		opened, err := cluster.Open(context.Background(), directory, cluster.OpenOptions{Memory: cluster.Size(memory)})
		return store{opened}, err
	})
}

func (s store) Put(keys []string, values [][]byte) error {
	return s.Clerk().Update(context.Background(), func(tx *clerk.Txn) (err error) {
		for i := 0; i < len(keys) && err == nil; i++ {
			err = tx.Put(keys[i], values[i])
		}
		return err
	})
}

func (s store) Get(key string) ([]byte, error) { return s.Clerk().Get(context.Background(), key) }
