package cli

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

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/txn"
)

// canceledContext is the context of an interrupted command.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// Other tests use the constants, but scripts use the numbers.
func TestReleasedExitCodes(t *testing.T) {
	require.Equal(t, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 130}, []int{
		ExitOK, ExitUsage, ExitUnavailable, ExitRefused, ExitAborted, ExitServer, ExitUnknown, ExitNotFound,
		ExitVerification, ExitInterrupted,
	})
}

func TestClassify(t *testing.T) {
	attempt := txn.Attempt{ID: txn.TxnID{Home: 2, Sequence: 3}, Number: 1, TS: 4}
	for _, c := range []struct {
		err  error
		code int
		hint string
	}{
		{nil, ExitOK, ""},
		{Usagef("bad"), ExitUsage, "viewline get --help"},
		{cluster.ErrConfig, ExitUsage, "see: viewline get --help"},
		{clerk.ErrUnavailable, ExitUnavailable, "viewline status"},
		{context.DeadlineExceeded, ExitUnavailable, "--timeout"},
		{&txn.LimitError{}, ExitRefused, "1 MiB"},
		{&rpc.InsecureListenError{}, ExitRefused, "--insecure"},
		{&datadir.IdentityError{}, ExitRefused, "--data"},
		{operator.ErrUpgradeBlocked, ExitUnavailable, "nothing was changed"},
		{operator.ErrNotUpgraded, ExitUnavailable, "retry"},
		{cluster.ErrDataMissing, ExitRefused, "viewline init"},
		{fmt.Errorf("%w: %w", clerk.ErrUnavailable, clerk.ErrOverloaded), ExitUnavailable, "viewline hot"},
		{fmt.Errorf("%w: %w: %w", clerk.ErrUnavailable, clerk.ErrOverloaded, diskspace.ErrFull), ExitUnavailable, "enlarge"},
		{&clerk.AbortedError{Cause: clerk.ErrOverloaded}, ExitAborted, "viewline hot"},
		{&clerk.AbortedError{Cause: context.DeadlineExceeded}, ExitAborted, "retry"},
		{&clerk.AbortedError{Cause: context.DeadlineExceeded, Last: clerk.ErrUnavailable}, ExitUnavailable, "viewline status"},
		{&clerk.AbortedError{Cause: fmt.Errorf("%w: %w", context.DeadlineExceeded, route.ErrNotPrimary)}, ExitUnavailable, "viewline status"},
		{&clerk.AbortedError{Cause: &txn.LimitError{Name: "values on disk"}}, ExitRefused, "split the transaction"},
		{operator.ErrNoReplica, ExitRefused, "viewline member list"},
		{operator.ErrClusterMismatch, ExitRefused, "stop the node"},
		{errors.New("something else"), ExitServer, ""},
		{&clerk.UnknownError{Attempt: attempt, Cause: context.DeadlineExceeded}, ExitUnknown, "viewline outcome " + attempt.String()},
		{&clerk.UnknownError{Attempt: attempt, Cause: clerk.ErrOutcomeForgotten}, ExitUnknown, "read the keys that it would have written"},
		{clerk.ErrNotFound, ExitNotFound, ""},
		{listing.ErrNoTree, ExitNotFound, "viewline load"},
		{listing.ErrDiffers, ExitVerification, ""},
		{interruptedError{errors.New("x"), ""}, ExitInterrupted, ""},
		{Interrupted(canceledContext(), clerk.ErrUnavailable, "retry"), ExitInterrupted, "retry"},
		{InterruptedRequest(canceledContext(), clerk.ErrUnavailable), ExitInterrupted, ""},
		{InterruptedRequest(canceledContext(), &clerk.UnknownError{Attempt: attempt, Cause: context.Canceled}), ExitUnknown, "viewline outcome " + attempt.String()},
		{ErrNoCoordinator, ExitUnavailable, "start the coordinator's nodes"},
		{&net.OpError{Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}, ExitRefused, "another address"},
		{errInsecure, ExitRefused, "--insecure"},
		{&fs.PathError{Op: "open", Path: "LOCK", Err: syscall.EACCES}, ExitServer, "as the user who owns these files"},
		{fmt.Errorf("%w: %w", cluster.ErrConfig, &fs.PathError{Err: syscall.EACCES}), ExitUsage, "as the user who owns these files"},
		{&net.OpError{Err: os.NewSyscallError("bind", syscall.EACCES)}, ExitServer, ""},
		{script.ErrSyntax, ExitUsage, "txn --help"},
		{txn.ErrMalformedID, ExitUsage, "copy the ID"},
		{listing.ErrSource, ExitUsage, "retry"},
		{listing.ErrName, ExitUsage, "--name"},
		{rpc.ErrOptions, ExitUsage, ""},
		{operator.ErrChangeUnknown, ExitUnknown, "viewline member list"},
		{fmt.Errorf("%w: %w", operator.ErrChangeUnknown, operator.ErrConcurrentChange), ExitUnknown, "viewline member list"},
		{fmt.Errorf("%w: %w", operator.ErrNotChanged, operator.ErrConcurrentChange), ExitRefused, "retry"},
		{operator.ErrNotChanged, ExitUnavailable, "nothing was changed"},
		{operator.ErrChange, ExitRefused, ""},
		{operator.ErrNoPrimary, ExitUnavailable, "viewline status"},
		{cluster.ErrJoin, ExitRefused, ""},
	} {
		wrapped := c.err
		if c.err != nil {
			wrapped = fmt.Errorf("wrapped: %w", c.err)
		}
		code, hint := Classify(wrapped, "viewline get")
		require.Equal(t, c.code, code, "%v", c.err)
		require.Contains(t, hint, c.hint, "%v", c.err)
		require.Equal(t, c.hint == "", hint == "", "%v", c.err)
	}
}

// Retrying does not help, so the hint must not suggest it.
func TestFullShardIsRefusedRatherThanAborted(t *testing.T) {
	for limit, advice := range map[string]string{txn.ShardMemory: "raise --memory", txn.ShardDisk: "free disk space"} {
		code, hint := Classify(&clerk.AbortedError{Cause: &txn.LimitError{Name: limit}}, "viewline put")
		require.Equal(t, ExitRefused, code)
		require.Contains(t, hint, "delete keys, or "+advice)
	}
}

// The systemd unit does not restart a node after ExitUsage.
func TestTransientStartErrorsAreNotUsageErrors(t *testing.T) {
	lookup := &net.DNSError{Err: "no such host", Name: "db1", IsNotFound: true}
	for err, want := range map[error]int{
		fmt.Errorf("%w: Listen: %w", rpc.ErrOptions, lookup):                                         ExitServer,
		fmt.Errorf("%w: admin port: %w", config.ErrConfig, lookup):                                   ExitServer,
		fmt.Errorf("%w: [tls]: %w", config.ErrConfig, &certs.FileError{Cause: certs.ErrNotYetValid}): ExitServer,
		fmt.Errorf("%w: [tls]: %w", config.ErrConfig, &certs.FileError{Cause: certs.ErrExpired}):     ExitUsage,
		fmt.Errorf("%w: Listen: %w", rpc.ErrOptions, &net.AddrError{Err: "missing port"}):            ExitUsage,
	} {
		code, _ := Classify(err, "viewline node")
		require.Equal(t, want, code, err)
	}
}

func TestEachCauseOfAnUntrustedNodeHasItsHint(t *testing.T) {
	for cause, want := range map[error]string{
		certs.ErrPeerExpired:   "--renew",
		certs.ErrNotYetValid:   "clocks",
		certs.ErrPeerAlias:     "advertised address",
		certs.ErrPeerAddress:   "DNS",
		certs.ErrPeerCluster:   "different clusters",
		certs.ErrUnknownCA:     "pass an identity directory of that cluster",
		certs.ErrPeerPlaintext: "omit --identity",
		certs.ErrPeerProtocol:  "proxy",
		certs.ErrName:          "no valid node certificate",
	} {
		for _, class := range []error{ErrNoCoordinator, clerk.ErrUnavailable} {
			code, hint := Classify(fmt.Errorf("%w: %s: %s", class, certs.ErrPeer.Error(), cause.Error()), "viewline get")
			require.Equal(t, ExitUnavailable, code)
			require.Contains(t, hint, want)
		}
	}
}
