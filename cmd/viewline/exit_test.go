package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/chaos"
	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/script"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/tree"
	"github.com/viewline/viewline/txn"
)

// ended is the context of an interrupted command.
func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestJudge(t *testing.T) {
	attempt := txn.Attempt{ID: txn.TxnID{Home: 2, Sequence: 3}, Number: 1, TS: 4}
	for _, c := range []struct {
		err  error
		code int
		hint string
	}{
		{nil, exitOK, ""},
		{usagef("bad"), exitUsage, "viewline get --help"},
		{cluster.ErrConfig, exitUsage, "init --help"},
		{clerk.ErrUnavailable, exitUnavailable, "viewline status"},
		{context.DeadlineExceeded, exitUnavailable, "--timeout"},
		{&txn.LimitError{}, exitRefused, "1 MiB"},
		{&node.InsecureListenError{}, exitRefused, "--insecure"},
		{&node.IdentityError{}, exitRefused, "--data"},
		{operator.ErrHindered, exitUnavailable, "nothing was changed"},
		{operator.ErrNotUpgraded, exitUnavailable, "run it again"},
		{cluster.ErrDataMissing, exitRefused, "viewline init"},
		{&clerk.AbortedError{Cause: context.DeadlineExceeded}, exitAborted, "run it again"},
		{&clerk.AbortedError{Cause: context.DeadlineExceeded, Last: clerk.ErrUnavailable}, exitUnavailable, "viewline status"},
		{&clerk.AbortedError{Cause: fmt.Errorf("%w: %w", context.DeadlineExceeded, route.ErrNotPrimary)}, exitUnavailable, "viewline status"},
		{operator.ErrNoReplica, exitRefused, "viewline member list"},
		{operator.ErrClusters, exitRefused, "stop the node"},
		{errors.New("something else"), exitServer, ""},
		{&clerk.UnknownError{Attempt: attempt, Cause: context.DeadlineExceeded}, exitUnknown, "viewline outcome " + attempt.String()},
		{&clerk.UnknownError{Attempt: attempt, Cause: clerk.ErrOutcomeForgotten}, exitUnknown, "read what it would have written"},
		{clerk.ErrNotFound, exitNotFound, ""},
		{tree.ErrNoTree, exitNotFound, "viewline load"},
		{tree.ErrDiffers, exitVerification, ""},
		{bank.ErrBooks, exitVerification, ""},
		{chaos.ErrStale, exitVerification, ""},
		{bench.ErrNotSerializable, exitVerification, ""},
		{fmt.Errorf("%w: nothing committed", bench.ErrVoid), exitVerification, ""},
		{fmt.Errorf("%w: 3 operations failed, the first: %w", bench.ErrVoid, clerk.ErrUnavailable), exitUnavailable, "viewline status"},
		{errInterrupted{errors.New("x"), ""}, exitInterrupted, ""},
		{interrupted(ended(), clerk.ErrUnavailable, runAgain), exitInterrupted, "run it again"},
		{interruptedUse(ended(), clerk.ErrUnavailable), exitInterrupted, ""},
		{interruptedUse(ended(), &clerk.UnknownError{Attempt: attempt, Cause: context.Canceled}), exitUnknown, "viewline outcome " + attempt.String()},
		{bench.ErrUnmeasured, exitUnavailable, "viewline status"},
		{errNoCoordinator, exitUnavailable, "start the coordinator's nodes"},
		{fmt.Errorf("%w: %s", errNoCoordinator, certs.ErrPeer.Error()), exitUnavailable, "give an identity directory of that cluster"},
		{&net.OpError{Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}, exitRefused, "another address"},
		{errInsecure, exitRefused, "--insecure"},
		{&fs.PathError{Op: "open", Path: "LOCK", Err: syscall.EACCES}, exitServer, "as the user who owns these files"},
		{fmt.Errorf("%w: %w", cluster.ErrConfig, &fs.PathError{Err: syscall.EACCES}), exitUsage, "as the user who owns these files"},
		{&net.OpError{Err: os.NewSyscallError("bind", syscall.EACCES)}, exitServer, ""},
		{script.ErrSyntax, exitUsage, "txn --help"},
		{txn.ErrMalformedID, exitUsage, "copy the id"},
		{tree.ErrSource, exitUsage, "run it again"},
		{tree.ErrName, exitUsage, "--name"},
		{node.ErrOptions, exitUsage, ""},
		{operator.ErrChangeUnknown, exitUnknown, "viewline member list"},
		{fmt.Errorf("%w: %w", operator.ErrChangeUnknown, operator.ErrMoved), exitUnknown, "viewline member list"},
		{fmt.Errorf("%w: %w", operator.ErrNotChanged, operator.ErrMoved), exitRefused, "run it again"},
		{operator.ErrNotChanged, exitUnavailable, "nothing was changed"},
		{operator.ErrChange, exitRefused, ""},
		{operator.ErrNoPrimary, exitUnavailable, "viewline status"},
		{cluster.ErrJoin, exitRefused, ""},
	} {
		wrapped := c.err
		if c.err != nil {
			wrapped = fmt.Errorf("wrapped: %w", c.err)
		}
		code, hint := judge(wrapped, "viewline get")
		require.Equal(t, c.code, code, "%v", c.err)
		require.Contains(t, hint, c.hint, "%v", c.err)
		require.Equal(t, c.hint == "", hint == "", "%v", c.err)
	}
}

// TestJudgeAFullShard: it is a limit, and running the command again does not help.
func TestJudgeAFullShard(t *testing.T) {
	code, hint := judge(&clerk.AbortedError{Cause: &txn.LimitError{Name: txn.ShardMemory}}, "viewline put")
	require.Equal(t, exitRefused, code)
	require.Contains(t, hint, "delete objects")
}
