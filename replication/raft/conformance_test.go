package raft_test

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/streams"
	"github.com/viewline/viewline/replication/replicationtest"
)

func TestMain(m *testing.M) {
	replicationtest.Main(backends()...)
	testutil.Main(m)
}

// TestConformance checks that the backend passes the suite that all backends share.
func TestConformance(t *testing.T) {
	t.Parallel()
	for i, backend := range backends() {
		if !testutil.Full() && i > 0 {
			continue // the differences have their own tests
		}
		t.Run(strings.TrimPrefix(backend.Name, "raft, "), func(t *testing.T) {
			t.Parallel() // so that no backend waits for another's last case
			replicationtest.RunVirtual(t, backend)
		})
	}
}

func durabilities() []raft.Durability {
	return []raft.Durability{raft.DurabilitySync, raft.DurabilityMemory}
}

// backends returns this backend with a wal, and then with raft-boltdb in each durability.
func backends() (all []replicationtest.Backend) {
	for _, durability := range durabilities() {
		all = append(all, replicationtest.Backend{
			Name: "raft, " + durability.String(), Volatile: durability != raft.DurabilitySync, Files: true,
			Create: func(directory string) error { return raft.Create(directory, durability) },
			Open: func(directory string, o replicationtest.Options) (replication.Replicator, func(), error) {
				return openForSuite(directory, durability, o)
			},
		})
	}
	withWAL := all[0]
	withWAL.Name, withWAL.Create = "raft, wal", raft.CreateWAL
	return append([]replicationtest.Backend{withWAL}, all...)
}

// openForSuite opens a replica on its directory.
func openForSuite(directory string, durability raft.Durability, o replicationtest.Options) (replication.Replicator, func(), error) {
	storage, err := raft.OpenUnsynced(directory, durability)
	if err != nil {
		return nil, nil, err
	}
	options := raft.Options{
		Group: 7, Self: o.Self, Members: o.Members, Joining: o.Joining, Incarnation: o.Incarnation, Storage: storage, Durability: durability, StateMachine: o.StateMachine,
		CheckpointEvery: o.CheckpointEvery, QueueMax: o.QueueMax, OperationBytesMax: o.OperationBytesMax,
		BatchEntriesMax: o.BatchMax, Logger: testLogger(),
		ViewChangeTimeout: 200 * time.Millisecond, RequestTimeout: 300 * time.Millisecond,
		Leases: durability == raft.DurabilitySync, // the suite covers both kinds of reads
	}
	if o.BatchMax == 1 {
		// The library sends one message when new entries are appended, and any remainder with its next commit
		// notification.
		options.CommitInterval = 2 * time.Millisecond
	}
	if o.Patient {
		options.ViewChangeTimeout = 5 * time.Second // the first election takes as long too
	}
	if o.Streams != nil {
		options.Transport = streams.Of(o.Streams)
	} else {
		options.Transport = o.Transport
	}
	replica, err := raft.Open(options)
	if err != nil {
		_ = storage.Close() // the error says more
		return nil, nil, err
	}
	return replica, storage.Crash, nil
}

// testLogger prints the replicas' logs if VIEWLINE_TEST_LOG is set.
func testLogger() *slog.Logger {
	if os.Getenv("VIEWLINE_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}
