//go:build e2e && unix

package main

import (
	"encoding/json"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/machines"
	"github.com/viewline/viewline/manage"
)

// fleet is a cluster of viewline start processes.
type fleet struct {
	testing.TB
	machines.Fleet[*startedStore]
}

// newFleet starts one node, with two shards.
func newFleet(t testing.TB, backend string) *fleet {
	f := &fleet{TB: t}
	f.start(f.add(), "--shards", "2", "--backend", backend)
	return f
}

func (f *fleet) node(i int) *startedStore { return f.List()[i] }

// add adds a machine with an empty directory, and flags for all its starts.
func (f *fleet) add(flags ...string) *startedStore {
	directory := filepath.Join(f.TempDir(), "data") // first, so that it is removed after the node is killed
	s := newStore(f, freeAddress(f), flags...)
	s.Directory = directory
	f.Replace(nil, s)
	return s
}

// start starts the node of a machine, and waits until it is ready.
func (f *fleet) start(s *startedStore, flags ...string) {
	require.NoError(f, f.Start(s, flags...))
	s.awaitReady(f)
}

// startTogether starts the nodes of all machines, which form a new cluster, and waits until they are ready.
func (f *fleet) startTogether(flags ...string) {
	for _, s := range f.List() {
		require.NoError(f, f.Start(s, append(flags, "--expect", strconv.Itoa(len(f.List())))...))
	}
	for _, s := range f.List() {
		s.awaitReady(f)
	}
}

// run runs a command that must succeed, and returns its output.
func (f *fleet) run(arguments ...string) string {
	f.Helper()
	var all startedStore
	all.Address = strings.Join(f.Coordinators(), ",")
	return all.run(f, append(arguments, "--timeout", testutil.Timeout.String())...)
}

// decode runs a command, and parses its JSON output.
func decode[T any](f *fleet, arguments ...string) (value T) {
	f.Helper()
	require.NoError(f, json.Unmarshal([]byte(f.run(append(arguments, "-o", "json")...)), &value))
	return value
}

// grow starts further nodes, and waits until every group has three replicas.
func (f *fleet) grow(nodes int) {
	for len(f.List()) < nodes {
		f.start(f.add())
	}
	f.settle(f.node(nodes - 1))
}

// replace kills a node, deletes its directory, and starts it again.
func (f *fleet) replace(s *startedStore) {
	require.NoError(f, s.Wipe())
	f.start(s)
	f.settle(s)
}

// settle waits until the planner knows a new node, and has nothing left to do.
func (f *fleet) settle(newest *startedStore) {
	testutil.Eventually(f, "the planner is done", func() bool {
		status := decode[manage.Status](f, "nodes")
		return status.Settled() && len(status.Nodes) == len(f.List()) && status.Node(newest.Node) != nil
	})
}

func (f *fleet) dial(hooks clerk.Hooks) *clerk.Clerk {
	c, err := clerk.Dial(f.Context(), clerk.Options{Coordinators: f.Coordinators(), Hooks: hooks})
	require.NoError(f, err)
	f.Cleanup(func() { c.Close() })
	return c
}
