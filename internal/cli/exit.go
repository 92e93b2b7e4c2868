package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/backends"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/backup/bucket"
	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/chaos"
	"github.com/viewline/viewline/internal/demo"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/script"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
	"github.com/viewline/viewline/internal/testkit/registers"
	"github.com/viewline/viewline/internal/testkit/tree"
	"github.com/viewline/viewline/txn"
)

// classifyCertificateError says what to do about an error of certificates; code is 0 if it is none.
func classifyCertificateError(err error) (code int, hint string) {
	var file *certs.FileError
	switch {
	case errors.Is(err, certs.ErrExists):
		return ExitRefused, "to replace it by a new one: --renew"
	case errors.As(err, &file):
		return ExitUsage, "see what is in the directory: viewline cert show " + filepath.Dir(file.File)
	case errors.Is(err, certs.ErrName):
		return ExitUsage, ""
	case errors.Is(err, ErrNoCoordinator) && strings.Contains(err.Error(), certs.ErrPeerExpired.Error()):
		return ExitUnavailable, "renew the node's certificate and copy it to the node: viewline cert node HOST:PORT --renew; if its CA has expired, see docs/SECURITY.md"
	case errors.Is(err, ErrNoCoordinator) && strings.Contains(err.Error(), certs.ErrPeer.Error()): // gRPC keeps only the text
		return ExitUnavailable, "give an identity directory of that cluster: --identity; ca.crt in it has the authorities that are trusted"
	}
	return 0, ""
}

// The exit codes; exitCodesHelp documents them.
const (
	ExitOK = iota
	ExitUsage
	ExitUnavailable
	ExitRefused
	ExitAborted
	ExitServer
	ExitUnknown
	ExitNotFound
	ExitVerification
	ExitInterrupted = 130
)

const ExitCodesHelp = `Exit codes:
  0  done
  1  usage: the command line, a configuration, a script or an input is wrong
  2  unavailable: no primary answered in time; nothing happened
  3  refused: a limit, an insecure address, one that is taken, a directory of another replica
  4  aborted: the transaction certainly did not happen
  5  another error, of a server or of this machine, such as an output that cannot be written
  6  outcome unknown: the transaction may have happened
  7  not found
  8  verification failed
  130  interrupted`

// usageError is an error in the command line.
type usageError struct{ err error }

// Error returns the text of the wrapped error.
func (e usageError) Error() string { return e.err.Error() }

// Unwrap returns the wrapped error.
func (e usageError) Unwrap() error { return e.err }

func Usagef(format string, arguments ...any) error {
	return usageError{fmt.Errorf(format, arguments...)}
}

// Usage marks err as an error in the command line.
func Usage(err error) error { return usageError{err} }

// commandError is a sentinel error that carries its exit code and hint.
type commandError struct {
	code       int
	text, hint string
}

// Error implements error.
func (e *commandError) Error() string { return e.text }

// NewError returns a sentinel error for a command's own failures, with an exit code and an optional hint.
func NewError(code int, text, hint string) error { return &commandError{code, text, hint} }

// WithHint replaces the hint of err. The exit code does not change.
func WithHint(err error, hint string) error { return hintedError{err, hint} }

// errorClass is one row of the table of exit codes: which errors it applies to, the code, and a hint.
type errorClass struct {
	errors []error
	code   int
	hint   string
}

// errorClasses returns the rows in order; the first match counts.
func errorClasses() []errorClass {
	return slices.Concat(resultErrors(), unavailableErrors(), refusedErrors(), inputErrors())
}

// resultErrors are results that a cluster or a check has reported.
func resultErrors() []errorClass {
	return []errorClass{
		{[]error{clerk.ErrOutcomeForgotten}, ExitUnknown, "the transaction is older than its shards remember: read what it would have written"},
		{
			[]error{
				chaos.ErrStale, chaos.ErrDiverged, chaos.ErrVoid, chaos.ErrStuck, chaos.ErrHeldUp, registers.ErrNotLinearizable, registers.ErrUndecided, mixed.ErrWrong,
				backup.ErrDamaged, backup.ErrDiffers,
				tree.ErrDiffers, tree.ErrFormat, bank.ErrBooks, backends.ErrPolicy, backends.ErrVoid, backends.ErrDiffers,
			},
			ExitVerification, "",
		},
		{[]error{tree.ErrNoTree}, ExitNotFound, "load it first: viewline load DIR"},
		{[]error{clerk.ErrNotFound, tree.ErrNoEntry}, ExitNotFound, ""},
		{[]error{clerk.ErrUnauthenticated}, ExitRefused, "give a valid --identity or --token; a new token counts after 10 seconds at most"},
		{[]error{clerk.ErrDenied, operator.ErrDenied}, ExitRefused, "ask an administrator of the cluster; a new grant counts after 10 seconds at most"},
		{[]error{backup.ErrNone}, ExitNotFound, "make one: viewline backup PLACE, without --incremental; or give the place that has them"},
		{[]error{backup.ErrEarlier}, ExitNotFound, "see what there is: viewline backup list PLACE"},
		{[]error{operator.ErrRestoreBlocked}, ExitUnavailable, "start the nodes that do not answer, and run it again"},
		{[]error{operator.ErrRestoreNotEnded}, ExitUnavailable, "start the nodes that do not answer, and run it again: it only tells them"},
		{[]error{clerk.ErrCondition, clerk.ErrUnfit}, ExitRefused, ""},
		{[]error{txn.ErrMemory}, ExitRefused, "nothing happened; delete objects, or raise the limit, memory in node.toml: viewline status shows the shard"},
		{[]error{operator.ErrNoPrimary}, ExitUnavailable, "see what is wrong with the group: viewline status"},
		{[]error{operator.ErrTransferUnknown}, ExitUnknown, "see who is primary: viewline status"},
		{[]error{operator.ErrChangeUnknown}, ExitUnknown, "see who is a member: viewline member list"},
		{[]error{operator.ErrMoved}, ExitRefused, "see who is a member now: viewline member list; and run it again if it is still what you want"},
		{[]error{operator.ErrNotChanged}, ExitUnavailable, "nothing was changed; allow more time: --timeout, or see what is wrong: viewline member list"},
		{[]error{operator.ErrHindered}, ExitUnavailable, "nothing was changed; start those nodes, or replace them by the new release, and run it again"},
		{[]error{operator.ErrNotUpgraded}, ExitUnavailable, "run it again to go on; see what is wrong with the group: viewline status"},
		{[]error{operator.ErrNotTransferred}, ExitUnavailable, "see which replicas lag: viewline status"},
	}
}

// unavailableErrors are errors about something that could not be reached. An abort comes last, because an abort for lack of
// an answer belongs here.
func unavailableErrors() []errorClass {
	return []errorClass{
		{
			[]error{bench.ErrUnmeasured},
			ExitUnavailable,
			"see which replicas answer: viewline status",
		},
		{
			[]error{clerk.ErrNoCoordinator, route.ErrNoCoordinator},
			ExitUnavailable,
			"give the coordinator's own addresses: --coordinators HOST:PORT,...",
		},
		{
			[]error{ErrNoCoordinator},
			ExitUnavailable,
			"start the coordinator's nodes, or give their addresses: --coordinators HOST:PORT,...; to run a store on this machine: viewline start",
		},
		{
			[]error{clerk.ErrUnavailable, route.ErrUnavailable, route.ErrNotPrimary, route.ErrNotConnected},
			ExitUnavailable,
			"see which nodes answer: viewline status",
		},
		{
			[]error{clerk.ErrAborted},
			ExitAborted,
			"nothing happened: run it again",
		},
	}
}

// refusedErrors are errors about things that the program deliberately does not do.
func refusedErrors() []errorClass {
	return []errorClass{
		{
			[]error{provision.ErrDataMissing, datadir.ErrNotFormatted},
			ExitRefused,
			"set a new cluster up with: viewline init CLUSTER.toml; a replica that has lost its data comes back with: viewline init --join GROUP --replica N, and never with an old copy",
		},
		{[]error{clerk.ErrUpgrade}, ExitRefused, "when all nodes run this release: viewline upgrade"},
		{[]error{operator.ErrNotForRestore}, ExitRefused, "nothing is changed; restore into a new store: viewline start --for-restore --dir NEW, or viewline init --for-restore CLUSTER.toml"},
		{[]error{backup.ErrClock}, ExitRefused, "run this release on all nodes, or correct their clocks, and run it again"},
		{[]error{backup.ErrFormat}, ExitRefused, "use the release that has made the backup, or a later one"},
		{[]error{backup.ErrOther}, ExitRefused, "nothing was changed; choose another place"},
		{[]error{backup.ErrCluster}, ExitRefused, "choose another place, one for each cluster"},
		{[]error{backup.ErrBusy}, ExitRefused, "wait until it has ended, or choose another place"},
		{[]error{bucket.ErrInsecure}, ExitRefused, "pass --insecure if only trusted machines reach that network"},
		{
			[]error{provision.ErrForce},
			ExitRefused,
			"give the directories of all the group's nodes that there are: viewline force --help",
		},
		{
			[]error{provision.ErrForceBackend},
			ExitRefused,
			"put the disks of a majority back and start their nodes; if they are lost for good, so is the group: set up a new cluster",
		},
		{
			[]error{provision.ErrBackend},
			ExitRefused,
			"set backend in the node's file as it was, or point --data at the right directory",
		},
		{
			[]error{operator.ErrUnchangeable},
			ExitRefused,
			"the group keeps the members that it began with; for others, set up a new cluster, and see: viewline init --help",
		},
		{[]error{datadir.ErrInUse}, ExitRefused, "another process runs this replica: stop it first"},
		{[]error{syscall.EADDRINUSE}, ExitRefused, "another program listens there: stop it, or give this node another address"},
		{[]error{errInsecure}, ExitRefused, "pass --insecure if only trusted machines reach that network"},
		{
			[]error{clerk.ErrSnapshotTooOld},
			ExitRefused,
			"history in node.toml sets how long old values are kept (docs/CONFIGURATION.md); history also begins anew at a restore, whatever that setting",
		},
		{
			[]error{txn.ErrLimit},
			ExitRefused,
			"an oid has 1 to 4,096 bytes, a value up to 1 MiB, a transaction up to 10,000 keys and 16 MiB",
		},
		{
			[]error{provision.ErrLayoutChanged},
			ExitRefused,
			"a running cluster's members are changed with: viewline member; or use the old layout, or another directory",
		},
		{
			[]error{operator.ErrClusters},
			ExitRefused,
			"stop the node that does not belong to this cluster, and start the replica whose address it has",
		},
		{[]error{operator.ErrNoReplica}, ExitRefused, "see which replicas there are: viewline member list"},
		{
			[]error{sweep.ErrOther, report.ErrIncomparable, clerk.ErrRefused, operator.ErrChange, provision.ErrJoin, datadir.ErrNotEmpty, datadir.ErrIdentity},
			ExitRefused, "",
		},
	}
}

// inputErrors are errors in the input.
func inputErrors() []errorClass {
	return []errorClass{
		{[]error{clerk.ErrScan, clerk.ErrExpiry, clerk.ErrWatch, bucket.ErrAddress}, ExitUsage, ""},
		{
			[]error{clerk.ErrOptions},
			ExitUsage,
			"give the coordinator's addresses: --coordinators HOST:PORT,...",
		},
		{
			[]error{config.ErrConfig},
			ExitUsage,
			"for a whole cluster's file see: viewline init --help; a node's file is as init wrote it",
		},
		{[]error{keytext.ErrSyntax}, ExitUsage, "the forms of --key-format text are in: viewline get --help"},
		{[]error{clerk.ErrFutureTimestamp}, ExitUsage, ""},
		{
			[]error{txn.ErrMalformedID},
			ExitUsage,
			"copy the id from the error that said that an outcome is unknown, or from: viewline txns",
		},
		{
			[]error{script.ErrSyntax},
			ExitUsage,
			"nothing was run; see: viewline txn --help",
		},
		{
			[]error{tree.ErrSource},
			ExitUsage,
			"mend that and run it again: what is stored already is not stored again",
		},
		{
			[]error{tree.ErrName},
			ExitUsage,
			"choose another: --name NAME",
		},
		{
			[]error{cluster.ErrOptions, rpc.ErrOptions, chaos.ErrOptions, demo.ErrOptions, bench.ErrOptions, sweep.ErrDirectory, report.ErrNothing, backends.ErrOptions, backends.ErrResults},
			ExitUsage, "",
		},
	}
}

const permissionHint = "run it as the user who owns these files, or give them to this one"

// isPermissionDenied reports whether this user may not use a file or a directory.
func isPermissionDenied(err error) bool {
	var file *fs.PathError
	return errors.As(err, &file) && errors.Is(file, fs.ErrPermission)
}

// isTransientAtBoot reports whether a node cannot start for a reason that is common at boot. Its exit code must not be exitUsage, after
// which a service manager gives up.
func isTransientAtBoot(err error) bool {
	var lookup *net.DNSError
	starting := errors.Is(err, config.ErrConfig) || errors.Is(err, rpc.ErrOptions)
	return starting && (errors.As(err, &lookup) || errors.Is(err, certs.ErrNotYetValid))
}

// hintedError is an error with its own hint. It has the exit code of the wrapped error.
type hintedError struct {
	error
	hint string
}

// Unwrap returns the wrapped error.
func (e hintedError) Unwrap() error { return e.error }

// Classify returns an error's exit code and, if something can be done, a hint. command is the name by which the
// program was called.
func Classify(err error, command string) (code int, hint string) {
	var usage usageError
	var insecure *rpc.InsecureListenError
	var identity *datadir.IdentityError
	var stopped interruptedError
	var advised hintedError
	var made *provision.InitDirectoryError
	var own *commandError
	var unknown *clerk.UnknownError
	switch {
	case err == nil:
		return ExitOK, ""
	case errors.As(err, &stopped):
		return ExitInterrupted, stopped.hint
	case errors.As(err, &advised):
		code, _ = Classify(advised.error, command)
		return code, advised.hint
	case errors.As(err, &made), errors.Is(err, server.ErrJoined):
		return ExitRefused, ""
	case errors.Is(err, bench.ErrNotSerializable), errors.Is(err, bench.ErrVoid) && !errors.Is(err, clerk.ErrUnavailable):
		return ExitVerification, ""
	case errors.As(err, &unknown) && !errors.Is(err, clerk.ErrOutcomeForgotten):
		return ExitUnknown, "ask what became of it: viewline outcome " + unknown.Attempt.String()
	case errors.Is(err, clerk.ErrWrongCluster) && !errors.Is(err, clerk.ErrOutcomeUnknown):
		return ExitRefused, "stop the node that does not belong to the cluster, or give only the addresses of one cluster: --coordinators HOST:PORT,..."
	case errors.As(err, &usage):
		return ExitUsage, "see: " + command + " --help"
	case errors.As(err, &insecure):
		return ExitRefused, "pass --insecure if only trusted machines reach that network"
	case errors.As(err, &own):
		return own.code, own.hint
	case errors.As(err, &identity):
		return ExitRefused, "point --data at this replica's own directory"
	case isTransientAtBoot(err):
		return ExitServer, "this may pass once the machine's clock is set and its network is up: start the node again"
	case isPermissionDenied(err) && errors.Is(err, config.ErrConfig):
		return ExitUsage, permissionHint
	}
	if code, hint := classifyCertificateError(err); code != 0 {
		return code, hint
	}
	for _, v := range errorClasses() {
		for _, target := range v.errors {
			if errors.Is(err, target) {
				return v.code, v.hint
			}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return ExitUnavailable, "allow more time: --timeout"
	}
	if isPermissionDenied(err) {
		return ExitServer, permissionHint
	}
	return ExitServer, ""
}
