//go:build e2e

package lease_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/recipes/lease"
)

// holderVariable has the coordinators' addresses in a process that only holds the lease "stopped".
const holderVariable = "VIEWLINE_TEST_LEASE_HOLDER"

// TestHolderProcess is the child process of TestStoppedHolder.
func TestHolderProcess(t *testing.T) {
	coordinators := os.Getenv(holderVariable)
	if coordinators == "" {
		t.Skip("runs only as a child process")
	}
	fmt.Println(holdUntilLost(strings.Split(coordinators, ",")))
}

// holdUntilLost writes continuously, and ignores the term's context.
func holdUntilLost(coordinators []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: coordinators})
	if err != nil {
		return err
	}
	l, err := lease.New(c, "stopped", lease.Options{Lasts: time.Second})
	if err != nil {
		return err
	}
	term, err := l.Acquire(ctx)
	if err != nil {
		return err
	}
	fmt.Println("holds")
	for err == nil {
		err = c.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(term.Guard(tx), tx.Put("writer", []byte("holder"))) })
	}
	<-term.Context().Done()
	if !errors.Is(err, clerk.ErrCondition) || !errors.Is(context.Cause(term.Context()), lease.ErrLost) {
		return errors.Join(err, context.Cause(term.Context()))
	}
	return errors.Join(errors.New("lost"), c.Close())
}

// A holder whose process is paused until another has the lease cannot write after it resumes.
func TestStoppedHolder(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Replicas: 1})
	ctx, connected := within(t), clustertest.Clerk(t, c)
	command := exec.Command(os.Args[0], "-test.run=^TestHolderProcess$")
	command.Env = append(os.Environ(), holderVariable+"="+strings.Join(c.Endpoints(), ","))
	command.Stderr = os.Stderr
	holder, err := proc.Start(command, proc.Options{Pipes: true})
	require.NoError(t, err)
	defer holder.Close()
	says := bufio.NewScanner(holder.Stdout)
	require.True(t, says.Scan())
	require.Equal(t, "holds", says.Text())

	require.NoError(t, holder.Suspend(ctx))
	term, err := open(t, connected, "stopped", lease.Options{}).Acquire(ctx)
	require.NoError(t, err)
	require.NoError(t, connected.Put(ctx, "writer", []byte("next holder")))
	require.NoError(t, holder.Resume())
	require.True(t, says.Scan())
	require.Equal(t, "lost", says.Text())
	require.NoError(t, holder.Wait())
	writer, err := connected.Get(ctx, "writer")
	require.NoError(t, err)
	require.Equal(t, "next holder", string(writer))
	require.NoError(t, term.Release(ctx))
}
