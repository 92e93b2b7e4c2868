package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/cmd/viewline/internal/staged"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/backup/bucket"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// classifyCertificateError is Classify for certificate errors. code is 0 for other errors.
func classifyCertificateError(err error) (code int, hint string) {
	var file *certs.FileError
	switch {
	case errors.Is(err, certs.ErrExists):
		return ExitRefused, "to replace it, pass --renew"
	case errors.As(err, &file):
		return ExitUsage, "inspect the directory with: viewline cert show " + filepath.Dir(file.File)
	case errors.Is(err, certs.ErrName):
		return ExitUsage, ""
	}
	return 0, ""
}

// untrustedNodeHint returns the hint for a certs.ErrPeer.
func untrustedNodeHint(err error) string {
	switch {
	case certs.HasCause(err, certs.ErrPeerExpired):
		return "renew the node's certificate and copy it to the node: viewline cert node HOST:PORT --renew; " +
			"if its CA has expired, see docs/operate/SECURITY.md"
	case certs.HasCause(err, certs.ErrNotYetValid):
		return "check the clocks of this machine and of the one that issued the certificate"
	case certs.HasCause(err, certs.ErrPeerAlias):
		return "pass the node's advertised address with --coordinators; other names need a certificate in --identity"
	case certs.HasCause(err, certs.ErrPeerAddress):
		return "the name may be outdated in DNS: retry, and check where it leads from this machine"
	case certs.HasCause(err, certs.ErrPeerCluster):
		return "--coordinators and --identity belong to different clusters: correct one of them"
	case certs.HasCause(err, certs.ErrUnknownCA):
		return "pass an identity directory of that cluster with --identity; its ca.crt lists the trusted CAs"
	case certs.HasCause(err, certs.ErrPeerPlaintext):
		return "check the address; for a cluster without TLS, omit --identity and unset VIEWLINE_IDENTITY"
	case certs.HasCause(err, certs.ErrPeerProtocol):
		return "check the port, and that no proxy in front of the node terminates TLS"
	}
	return "the server has no valid node certificate: check the address, or issue one: viewline cert node HOST:PORT"
}

// The exit codes. Scripts rely on them; ExitCodesHelp documents them.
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
	ExitCondition
	ExitInterrupted = 130
)

// ExitCodesHelp is the help text for the exit codes.
const ExitCodesHelp = `Exit codes:
  0    success
  1    usage error: invalid command line, configuration, script or input
  2    unavailable: no primary responded in time; nothing was changed
  3    refused: for example a limit, an insecure or occupied address, another replica's directory
  4    aborted: the transaction did not commit
  5    other error, on a server or on this machine, such as unwritable output; also a command of
       several transactions that has stopped after some of them
  6    outcome unknown: the transaction may have committed
  7    not found
  8    verification failed
  9    a condition failed, or a lease is held or lost
  130  interrupted`

// usageError is an error in the command line.
type usageError struct{ err error }

// Error returns the text of the wrapped error.
func (e usageError) Error() string { return e.err.Error() }

// Unwrap returns the wrapped error.
func (e usageError) Unwrap() error { return e.err }

// Usagef formats an error in the command line.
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

// errorClass maps sentinel errors of other packages to an exit code and a hint.
type errorClass struct {
	errors []error
	code   int
	hint   string
}

// ToolErrors lists the errors of a benchmark or test tool by exit code. The tool's commands supply them, so that this
// package does not depend on the tool. Because an error may wrap several sentinels, each list has a fixed place in
// errorClasses.
type ToolErrors struct {
	// IsVerdict, if not nil, reports whether an error means ExitVerification whatever cause it wraps.
	IsVerdict                                 func(error) bool
	Verification, Unavailable, Refused, Usage []error
}

// errorClasses returns the table of exit codes. An error may wrap several sentinels, so the order matters: the first
// match wins.
func errorClasses(tools []ToolErrors) []errorClass {
	var verification, unavailable, refused, usage []errorClass
	for _, tool := range tools {
		const statusHint = "check which replicas are reachable with: viewline status"
		verification = append(verification, errorClass{tool.Verification, ExitVerification, ""})
		unavailable = append(unavailable, errorClass{tool.Unavailable, ExitUnavailable, statusHint})
		refused = append(refused, errorClass{tool.Refused, ExitRefused, ""})
		usage = append(usage, errorClass{tool.Usage, ExitUsage, ""})
	}
	forgotten := errorClass{
		[]error{clerk.ErrOutcomeForgotten},
		ExitUnknown,
		"its shards no longer have a record of the transaction: read the keys that it would have written",
	}
	return slices.Concat(
		[]errorClass{forgotten},
		verification, resultErrors(),
		unavailable, unavailableErrors(),
		refusedErrors(), refused,
		inputErrors(), usage,
	)
}

// resultErrors are failures that a cluster or a checker reported.
func resultErrors() []errorClass {
	return []errorClass{
		{
			[]error{backup.ErrDamaged, backup.ErrDiffers, listing.ErrDiffers, listing.ErrFormat, tree.ErrCorrupt},
			ExitVerification, "",
		},
		{[]error{revert.ErrDamaged}, ExitVerification, "put the original file back, or begin a new revert"},
		{[]error{revert.ErrNone}, ExitNotFound, "check the directory; a revert writes no key before it has that file"},
		{[]error{staged.ErrInconsistent, staged.ErrNotAtomic}, ExitRefused, ""},
		{[]error{revert.ErrDirectory, revert.ErrDrift, revert.ErrInconsistent, revert.ErrStopped}, ExitRefused, ""},
		{
			[]error{linked.ErrPlainWrite},
			ExitRefused,
			"change it with its Go package, or delete all of it; to write the key anyway, pass --raw",
		},
		{[]error{clerk.ErrRangeBusy}, ExitRefused, "stop the writers of the prefix, and retry"},
		{[]error{revert.ErrPartial}, ExitRefused, "pass --exact=false and omit --replan, or begin a new revert"},
		{[]error{revert.ErrTooSlow}, ExitRefused, "nothing was changed; stop the writers, or --skip their keys"},
		{
			[]error{listing.ErrNoTree},
			ExitNotFound,
			"load it first, with the same --name and --tree: viewline load DIR; " +
				"to check a backup instead: viewline backup verify LOCATION",
		},
		{[]error{clerk.ErrNotFound, tree.ErrNotFound, tree.ErrNoParent}, ExitNotFound, ""},
		{[]error{clerk.ErrUnauthenticated}, ExitRefused, "pass a valid --identity or --token"},
		{[]error{clerk.ErrDenied, operator.ErrDenied}, ExitRefused, "ask a cluster administrator for access"},
		{[]error{backup.ErrSuspect}, ExitVerification, "make a full backup with this release: viewline backup LOCATION"},
		{[]error{backup.ErrNone}, ExitNotFound, "check the location, or create a full backup: viewline backup LOCATION"},
		{[]error{backup.ErrEarlier}, ExitNotFound, "list the backups with: viewline backup list LOCATION"},
		{[]error{operator.ErrRestoreBlocked}, ExitUnavailable, "start the unreachable nodes, and retry"},
		{[]error{operator.ErrRestoreNotEnded}, ExitUnavailable, "start the unreachable nodes, and retry: the data is restored, and they only need to be notified"},
		{[]error{clerk.ErrCondition}, ExitCondition, "nothing was written"},
		{[]error{lease.ErrNotLease}, ExitRefused, "the command was not run; choose another name, or delete that key"},
		{[]error{clerk.ErrUnfit, clerk.ErrBounds}, ExitRefused, ""},
		{[]error{txn.ErrMemory}, ExitRefused, "nothing was written; delete keys, or raise --memory (memory in node.toml); viewline status shows which shard is full"},
		{
			[]error{txn.ErrDiskFull},
			ExitRefused,
			"nothing was written; delete keys, or free disk space; viewline status shows which disk is full",
		},
		{[]error{operator.ErrNoPrimary}, ExitUnavailable, "check the group with: viewline status"},
		{[]error{operator.ErrTransferUnknown}, ExitUnknown, "check which replica is the primary with: viewline status"},
		{[]error{operator.ErrChangeUnknown}, ExitUnknown, "check the membership with: viewline member list"},
		{[]error{operator.ErrConcurrentChange}, ExitRefused, "check the current membership with: viewline member list; then retry if the change is still needed"},
		{[]error{operator.ErrNotChanged}, ExitUnavailable, "nothing was changed; check that the members are running with: viewline member list; or increase --timeout"},
		{[]error{operator.ErrUpgradeBlocked}, ExitUnavailable, "nothing was changed; start those nodes with the release of the others, and retry"},
		{[]error{operator.ErrNotUpgraded}, ExitUnavailable, "retry to resume; check the group with: viewline status"},
		{[]error{operator.ErrNotTransferred}, ExitUnavailable, "check that the target is reachable and up to date with: viewline status"},
	}
}

// unavailableErrors mean that a node could not be reached. ErrAborted comes last, so that an abort caused by an
// unreachable node counts as unavailable.
func unavailableErrors() []errorClass {
	return []errorClass{
		{
			[]error{clerk.ErrNoCoordinator, route.ErrNoCoordinator},
			ExitUnavailable,
			"pass the addresses of the coordinator, not of a shard or a gateway: --coordinators HOST:PORT,...",
		},
		{
			[]error{route.ErrNoMap},
			ExitUnavailable,
			"it has not formed a majority yet, or has lost its data; find out which with: viewline status",
		},
		{
			[]error{ErrNoCoordinator},
			ExitUnavailable,
			"start the coordinator's nodes, or pass their addresses: --coordinators HOST:PORT,...; to run a store on this machine: viewline start",
		},
		{
			[]error{clerk.ErrUnavailable, route.ErrUnavailable, route.ErrNotPrimary, route.ErrNotConnected},
			ExitUnavailable,
			"check which nodes are reachable with: viewline status",
		},
		{[]error{clerk.ErrUpgrade}, ExitRefused, "upgrade the nodes; see docs/operate/UPGRADING.md"},
		{
			[]error{clerk.ErrAborted},
			ExitAborted,
			"the transaction had no effect, and is safe to retry",
		},
	}
}

// refusedErrors are requests that viewline rejects on purpose.
func refusedErrors() []errorClass {
	return []errorClass{
		{
			[]error{provision.ErrDataMissing, datadir.ErrNotInitialized},
			ExitRefused,
			"create a new cluster with: viewline init CLUSTER.toml; a replica that has lost its data must rejoin with: viewline init --join GROUP --replica N, never from an old copy",
		},
		{[]error{operator.ErrNotForRestore}, ExitRefused, "nothing was changed; restore into a new store: viewline start --for-restore --dir NEW, or viewline init --for-restore CLUSTER.toml"},
		{[]error{backup.ErrClock}, ExitRefused, "upgrade all nodes to this release, or correct their clocks, and retry"},
		{[]error{backup.ErrTooSlow}, ExitRefused, "use a faster destination, or retry when there are fewer writes"},
		{[]error{backup.ErrRolledBack}, ExitRefused, "run the command again"},
		{[]error{backup.ErrFormat}, ExitRefused, "use the release that created the backup, or a later one"},
		{[]error{backup.ErrOther}, ExitRefused, "nothing was changed; choose another location"},
		{[]error{backup.ErrCluster}, ExitRefused, "use a separate location for each cluster"},
		{[]error{backup.ErrBusy}, ExitRefused, "wait for it to finish, or choose another location"},
		{[]error{bucket.ErrInsecure}, ExitRefused, "pass --insecure if only trusted machines can reach that network"},
		{
			[]error{provision.ErrForce},
			ExitRefused,
			"pass the directories of all surviving nodes of the group; see: viewline force --help",
		},
		{
			[]error{provision.ErrForceBackend},
			ExitRefused,
			"restore the disks of a majority and start their nodes; if those disks are lost, the group cannot be recovered: " +
				"create a new cluster from a backup, with viewline restore",
		},
		{
			[]error{provision.ErrBackend},
			ExitRefused,
			"restore the original backend in node.toml, or point --data at the right directory",
		},
		{
			[]error{operator.ErrUnchangeable},
			ExitRefused,
			"this group's membership cannot change; for other members, create a new cluster; see: viewline init --help",
		},
		{[]error{datadir.ErrInUse}, ExitRefused, "another process is running this replica: stop it first"},
		{[]error{syscall.EADDRINUSE}, ExitRefused, "another program is listening there: stop it, or use another address for this node"},
		{[]error{errInsecure}, ExitRefused, "pass --insecure if only trusted machines can reach that network"},
		{
			[]error{clerk.ErrSnapshotTooOld},
			ExitRefused,
			"a node's --history (history in node.toml) sets how long old versions are kept; " +
				"a shard at its memory limit keeps less, and a force or a restore discards all earlier history",
		},
		{
			[]error{txn.ErrLimit},
			ExitRefused,
			"the limits are 1 to 4,096 bytes per key, 1 MiB per value, and 50,000 keys and 16 MiB per transaction",
		},
		{
			[]error{provision.ErrLayoutChanged},
			ExitRefused,
			"change the members of an existing cluster with: viewline member; or use the original layout, or another directory",
		},
		{
			[]error{operator.ErrClusterMismatch},
			ExitRefused,
			"stop the node that belongs to another cluster, and start the correct replica at its address",
		},
		{[]error{operator.ErrNoReplica}, ExitRefused, "list the replicas with: viewline member list"},
		{
			[]error{clerk.ErrRefused, operator.ErrChange, provision.ErrJoin, datadir.ErrNotEmpty, datadir.ErrIdentity},
			ExitRefused, "",
		},
	}
}

// inputErrors are errors in the input.
func inputErrors() []errorClass {
	return []errorClass{
		{[]error{clerk.ErrScan, clerk.ErrExpiry, clerk.ErrWatch, bucket.ErrAddress, dump.ErrInput}, ExitUsage, ""},
		{
			[]error{clerk.ErrOptions},
			ExitUsage,
			"pass the coordinator's addresses: --coordinators HOST:PORT,...",
		},
		{[]error{config.ErrConfig}, ExitUsage, ""},
		{[]error{keytext.ErrSyntax}, ExitUsage, "for the syntax of --key-format text, see: viewline get --help"},
		{[]error{clerk.ErrFutureTimestamp}, ExitUsage, ""},
		{
			[]error{txn.ErrMalformedID},
			ExitUsage,
			"copy the ID from the \"outcome unknown\" error, or from: viewline txns",
		},
		{
			[]error{script.ErrSyntax},
			ExitUsage,
			"nothing was run; see: viewline txn --help",
		},
		{
			[]error{listing.ErrSource},
			ExitUsage,
			"fix the cause and retry; entries that are already stored are kept",
		},
		{[]error{tree.ErrName}, ExitUsage, "choose another name with --tree NAME"},
		{
			[]error{listing.ErrName},
			ExitUsage,
			"choose another name with --name NAME",
		},
		{[]error{manage.ErrRefused, operator.ErrMovesRefused}, ExitRefused, ""},
		{[]error{manage.ErrNotManaged}, ExitRefused, "to see its replicas, run viewline status"},
		{[]error{manage.ErrUnavailable}, ExitUnavailable, "check --coordinators, and that a majority of the coordinator's replicas is running"},
		{[]error{manage.ErrOutcomeUnknown}, ExitUnknown, "repeating the command is safe"},
		{[]error{cluster.ErrOptions, rpc.ErrOptions}, ExitUsage, ""},
	}
}

// hintFor returns the hint for an error of the class. An overload has the exit code of its outcome, but its own remedy.
func (c errorClass) hintFor(err error, command string) string {
	if slices.Contains(c.errors, config.ErrConfig) {
		return configHint(err, command)
	}
	if (c.code == ExitUnavailable || c.code == ExitAborted) && errors.Is(err, clerk.ErrOverloaded) {
		switch text := err.Error(); { // the protocol has one code for all of these
		case strings.Contains(text, "the disk is full"):
			return "a disk has no room even for deletes: remove other files, or enlarge it; viewline status shows which"
		case strings.Contains(text, "open files (ulimit -n)"):
			return "use fewer clients, or restart the node with a higher limit of open files"
		}
		return "the cluster is overloaded: retry later, increase --timeout, or look for a contended key with: viewline hot"
	}
	if c.code == ExitUnavailable && certs.HasCause(err, certs.ErrPeer) {
		return untrustedNodeHint(err)
	}
	return c.hint
}

// configHint returns the hint for a config.ErrConfig. Flags pass through the same validation as files.
func configHint(err error, command string) string {
	if !errors.As(err, new(*config.FileError)) {
		return "see: " + command + " --help"
	}
	return "docs/reference/CONFIGURATION.md describes node.toml; " +
		"for the format of a cluster file, see: viewline init --help"
}

// isTooLargeForShard reports whether a transaction has aborted at a limit that a retry would exceed again.
func isTooLargeForShard(err error) bool {
	is := func(target error) bool { return errors.Is(err, target) }
	otherRemedies := []error{txn.ErrMemory, txn.ErrDiskFull, clerk.ErrUnfit, clerk.ErrSnapshotTooOld}
	return is(clerk.ErrAborted) && is(txn.ErrLimit) && !slices.ContainsFunc(otherRemedies, is)
}

// isTransientAtBoot reports whether a node failed to start because DNS or the clock is not ready, which is common at
// boot. The exit code must not be ExitUsage, after which the service manager does not restart the node.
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

// Classify returns the exit code for an error, and a hint on what to do next, if there is one. command is the path of
// the command that failed, such as "viewline get".
func Classify(err error, command string, tools ...ToolErrors) (code int, hint string) {
	code, hint = classify(err, command, tools...)
	if _, isPartial := errors.AsType[partialError](err); isPartial && (code == ExitUnavailable || code == ExitAborted) {
		return ExitServer, hint
	}
	if code == ExitUsage || code == ExitServer {
		hint = cmp.Or(mountHint(err), hint)
	}
	return code, hint
}

func classify(err error, command string, tools ...ToolErrors) (code int, hint string) {
	var usage usageError
	var insecure *rpc.InsecureListenError
	var identity *datadir.IdentityError
	var interrupt interruptedError
	var hinted hintedError
	var initialized *provision.InitDirectoryError
	var coded *commandError
	var unknown *clerk.UnknownError
	switch {
	case err == nil:
		return ExitOK, ""
	case errors.As(err, &interrupt):
		return ExitInterrupted, interrupt.hint
	case errors.As(err, &hinted):
		code, _ = Classify(hinted.error, command, tools...)
		return code, hinted.hint
	case errors.As(err, &initialized), errors.Is(err, server.ErrJoined), errors.Is(err, server.ErrCannotJoin),
		errors.Is(err, server.ErrOlderPeer):
		return ExitRefused, ""
	case slices.ContainsFunc(tools, func(tool ToolErrors) bool { return tool.IsVerdict != nil && tool.IsVerdict(err) }):
		return ExitVerification, ""
	case errors.As(err, &unknown) && !errors.Is(err, clerk.ErrOutcomeForgotten):
		return ExitUnknown, "find its outcome with: viewline outcome " + unknown.Attempt.String()
	case errors.Is(err, clerk.ErrWrongCluster) && !errors.Is(err, clerk.ErrOutcomeUnknown):
		return ExitRefused, "stop the node that belongs to another cluster, or pass the addresses of only one cluster: --coordinators HOST:PORT,..."
	case errors.As(err, &usage):
		return ExitUsage, "see: " + command + " --help"
	case errors.As(err, &insecure):
		return ExitRefused, "pass --insecure if only trusted machines can reach that network"
	case errors.As(err, &coded):
		return coded.code, coded.hint
	case errors.As(err, &identity):
		return ExitRefused, "point --data at this replica's own directory"
	case isTooLargeForShard(err):
		return ExitRefused, "nothing was written; split the transaction"
	case isTransientAtBoot(err):
		return ExitServer, "this may be temporary: restart the node once the machine's clock is set and its network is up"
	case isPermissionDenied(err) && errors.Is(err, config.ErrConfig):
		return ExitUsage, permissionHint()
	}
	if code, hint := classifyCertificateError(err); code != 0 {
		return code, hint
	}
	for _, class := range errorClasses(tools) {
		for _, target := range class.errors {
			if errors.Is(err, target) {
				return class.code, class.hintFor(err, command)
			}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return ExitUnavailable, "increase --timeout"
	}
	if isPermissionDenied(err) {
		return ExitServer, permissionHint()
	}
	return ExitServer, ""
}
