package cluster_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/examples/metadata"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/recipes/counter"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/register"
	"github.com/viewline/viewline/replication/sessions"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// errorValues returns the exported errors of the packages that programs import.
func errorValues() []error {
	return []error{
		clerk.ErrAborted, clerk.ErrBounds, clerk.ErrClosed, clerk.ErrConcurrentUse, clerk.ErrCondition,
		clerk.ErrDenied, clerk.ErrExpiry, clerk.ErrFutureTimestamp, clerk.ErrNoCoordinator, clerk.ErrNotFound,
		clerk.ErrOptions, clerk.ErrOutcomeForgotten, clerk.ErrOutcomeUnknown, clerk.ErrOverloaded, clerk.ErrRefused,
		clerk.ErrScan, clerk.ErrSnapshotTooOld, clerk.ErrTxnDone, clerk.ErrUnauthenticated, clerk.ErrUnavailable,
		clerk.ErrUnfit, clerk.ErrUpgrade, clerk.ErrWatch, clerk.ErrWatchStalled, clerk.ErrWrongCluster,
		clerk.ErrRangeBusy,
		clerk.ErrCommitInUpdate,
		txn.ErrDiskFull, txn.ErrLimit, txn.ErrMalformedID, txn.ErrMemory, txn.ErrRange, txn.ErrWrite,
		keys.ErrDepth, keys.ErrOverlong, keys.ErrText, keys.ErrTruncated, keys.ErrType,
		table.ErrDuplicate, table.ErrIndexNotReady, table.ErrInvalid, table.ErrMismatch,
		tree.ErrCorrupt, tree.ErrEphemeral, tree.ErrExists, tree.ErrHasChildren, tree.ErrIntoItself,
		tree.ErrMalformed, tree.ErrName, tree.ErrNoParent, tree.ErrNotFound, tree.ErrRevision,
		tree.ErrNotPurged, tree.ErrSessionExpired,
		manage.ErrNotManaged, manage.ErrOutcomeUnknown, manage.ErrRefused, manage.ErrUnavailable,
		cluster.ErrBackend, cluster.ErrConfig, cluster.ErrDataMissing, cluster.ErrForce, cluster.ErrForceBackend,
		cluster.ErrInUse, cluster.ErrJoin, cluster.ErrLayoutChanged, cluster.ErrOptions,
		bench.ErrNotSerializable, bench.ErrOptions, bench.ErrRollback, bench.ErrUnmeasured, bench.ErrVoid,
		counter.ErrBlock,
		lease.ErrFree, lease.ErrHeld, lease.ErrLost, lease.ErrOptions, lease.ErrReleased,
		queue.ErrClaimLost, queue.ErrNotDead, queue.ErrOptions, queue.ErrPrefix,
		replication.ErrBehind, replication.ErrCheckpointGone, replication.ErrClosed, replication.ErrMembership,
		replication.ErrNewcomer, replication.ErrNoMember, replication.ErrNotPrimary, replication.ErrOutcomeUnknown,
		replication.ErrOverloaded, replication.ErrQuorum, replication.ErrReconfiguring, replication.ErrTooLarge,
		replication.ErrTooStale, replication.ErrTransferUnderWay,
		vr.ErrChunk, vr.ErrDamaged, vr.ErrDiskFull, vr.ErrFileCheckpoint, vr.ErrNoCheckpoint, vr.ErrNoSpace,
		vr.ErrOptions, vr.ErrOwner, vr.ErrWitness,
		raft.ErrDamaged, raft.ErrExists, raft.ErrLocked, raft.ErrLogLost, raft.ErrNoStorage, raft.ErrOptions,
		raft.ErrOwner,
		sessions.ErrAboveWindow, sessions.ErrBelowWindow, sessions.ErrCheckpoint, sessions.ErrMalformed,
		sessions.ErrNoTable, sessions.ErrNotSent, sessions.ErrOptions, sessions.ErrOtherOptions,
		sessions.ErrSessionDropped,
		register.ErrCorrupt, register.ErrIdentity, register.ErrInUse, register.ErrInvalid, register.ErrNoState,
		register.ErrNotFound,
		transport.ErrClosed, transport.ErrCut, transport.ErrDamaged, transport.ErrDuplicate, transport.ErrOptions,
		transport.ErrUnknownPeer,
		metadata.ErrAlreadyPresent, metadata.ErrHasChildren, metadata.ErrMalformed, metadata.ErrNoParent,
		metadata.ErrNotPresent, metadata.ErrRequest,
	}
}

// errorTypes returns an error of each exported type.
func errorTypes() []error {
	return []error{
		&clerk.AbortedError{}, &clerk.BoundsError{}, &clerk.ConditionError{}, &clerk.UnfitError{},
		&clerk.UnknownError{}, &clerk.WatchStalledError{},
		&txn.LimitError{},
		&table.DuplicateError{},
		&tree.PathError{},
		&replication.NotMemberError{}, &replication.NotPrimaryError{}, &replication.TooStaleError{},
		&vr.OwnerError{},
		&sessions.UnknownError{},
		&register.UnknownOutcomeError{},
	}
}

func ourErrors() []error { return append(errorValues(), errorTypes()...) }

// cancellationErrors returns what a cancelled call may say about itself, unless its trial varies.
func cancellationErrors() []string {
	return namesOf(
		clerk.ErrUnavailable, clerk.ErrAborted, clerk.ErrOutcomeUnknown, clerk.ErrWatchStalled, &clerk.AbortedError{},
		&clerk.UnknownError{}, &clerk.WatchStalledError{}, &tree.PathError{}, manage.ErrUnavailable,
		replication.ErrOutcomeUnknown, &register.UnknownOutcomeError{}, tree.ErrNotPurged,
	)
}

// namesOf returns the text of each value, and the name of each type.
func namesOf(errs ...error) (names []string) {
	for _, err := range errs {
		if slices.Contains(errorValues(), err) {
			names = append(names, err.Error())
		} else {
			names = append(names, reflect.TypeOf(err).String())
		}
	}
	return names
}

// isExempt reports whether a call belongs to a tool that starts processes or a simulator, or needs real sockets. For
// those, only TestCausesAreFiltered in internal/testing/archtest checks the rule.
func isExempt(call string) bool {
	if call == "clerk.CanRetry" { // it returns no error
		return true
	}
	return regexp.MustCompile(`^(bench/|replication/replicationtest\.|bench\.(Start|Echo))`).MatchString(call)
}

// publicCalls returns the exported functions and methods that take a context and have a result, as api/*.txt names them.
func publicCalls(t *testing.T) (calls []string) {
	root, exported := os.DirFS(".."), map[string]bool{}
	lists, err := fs.Glob(root, "api/*.txt")
	require.NoError(t, err)
	directories := map[string]bool{}
	for _, list := range lists {
		text, err := fs.ReadFile(root, list)
		require.NoError(t, err)
		for name := range strings.FieldsSeq(string(text)) {
			directory, _, _ := strings.Cut(name, ".")
			exported[name], directories[directory] = true, !strings.HasPrefix(name, "proto/")
		}
	}
	for directory, wanted := range directories {
		files, err := filepath.Glob(filepath.Join("..", directory, "*.go"))
		require.NoError(t, err)
		for _, file := range files {
			if wanted && !strings.HasSuffix(file, "_test.go") {
				calls = append(calls, callsIn(t, directory, file)...)
			}
		}
	}
	return slices.DeleteFunc(calls, func(call string) bool { return !exported[call] })
}

func callsIn(t *testing.T, directory, file string) (calls []string) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	for _, declaration := range parsed.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok || function.Type.Results == nil || !takesContext(function.Type) {
			continue
		}
		owner := directory
		if function.Recv != nil {
			receiver, _, _ := strings.Cut(types.ExprString(function.Recv.List[0].Type), "[")
			owner += "." + strings.TrimPrefix(receiver, "*")
		}
		calls = append(calls, owner+"."+function.Name.Name)
	}
	return calls
}

func takesContext(function *ast.FuncType) bool {
	return slices.ContainsFunc(function.Params.List, func(parameter *ast.Field) bool {
		return types.ExprString(parameter.Type) == "context.Context"
	})
}
