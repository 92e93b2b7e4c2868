package vr_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// openReplica opens one replica of a group of three in a new directory. Create must be called only once per replica;
// here the replica lasts only as long as the example.
func openReplica(id replication.ReplicaID, network *vrtest.Network) (replica *vr.Replica, remove func(), err error) {
	directory, err := os.MkdirTemp("", "counter")
	if err != nil {
		return nil, nil, err
	}
	remove = func() { _ = os.RemoveAll(directory) }
	if err := storage.Create(directory); err != nil {
		return nil, remove, err
	}
	disk, err := storage.Open(directory, storage.Options{})
	if err != nil {
		return nil, remove, err
	}
	replica, err = vr.Open(vr.Options{
		Self: id, Members: []replication.ReplicaID{1, 2, 3}, Transport: network.Join(id), Storage: disk, StateMachine: &counter{},
	})
	if err != nil {
		_ = disk.Close() // the caller still owns the storage
	}
	return replica, remove, err
}

// Three replicas on disk. Each program reads its replica's Events. A replica accepts operations only if its newest
// event says Leading, and only in that view.
func ExampleOpen() {
	type leader struct {
		replica *vr.Replica
		view    replication.ViewNumber
	}
	network, leaders := vrtest.NewNetwork(), make(chan leader, 3)
	for _, id := range []replication.ReplicaID{1, 2, 3} {
		replica, remove, err := openReplica(id, network)
		if err != nil {
			panic(err)
		}
		defer remove()
		defer func() { _ = replica.Close() }()
		go func() {
			for event := range replica.Events() { // until Close
				if event.Leading {
					select {
					case leaders <- leader{replica, event.View}:
					default: // the example needs one only
					}
				}
			}
		}()
	}

	primary := <-leaders
	for _, n := range []uint64{1, 2, 39} {
		result := replication.Propose(context.Background(), primary.replica, primary.view, binary.AppendUvarint(nil, n))
		if result.Err != nil {
			panic(result.Err)
		}
		sum, _ := binary.Uvarint(result.Value)
		fmt.Println(sum)
	}
	// Output:
	// 1
	// 3
	// 42
}
