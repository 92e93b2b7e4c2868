package kvcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/supervise"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/recipes/lease"
)

const (
	// A term ends a tenth of the TTL before its lease. A command has 1/graceShare of the TTL to stop by itself.
	graceShare = 20
	// enclosingVariable lists the fingerprints of the terms under which a command runs, however deeply nested.
	enclosingVariable = "VIEWLINE_LOCK_ENCLOSING"
	// notRun is the hint for an interrupt before the command.
	notRun = "the command was not run"
)

var (
	errLockBusy = cli.NewError(cli.ExitCondition, "the lease was not acquired within --wait",
		"the command was not run; viewline get NAME shows the holder")
	errLockNested = cli.NewError(cli.ExitCondition, "an enclosing viewline lock holds this lease",
		"the command was not run; omit the inner lock, or give it another name")
	errLockLost = cli.NewError(cli.ExitCondition, "the command has lost its lease",
		"it may have done some or all of its work; unless its key was changed, a longer --ttl may help")
)

const lockHelp = `Wait for the lease at the key NAME, run COMMAND, and release the lease when that and all processes
that it has started have ended, including daemons. Callers get the lease in their order of arrival,
also in package recipes/lease. It is renewed meanwhile, and expires --ttl after a crash. The exit code
is that of the command, but never 0 if viewline has signalled one of its other processes. It is 9 when
--wait has passed, and 3 if NAME is a key without a TTL.

SIGINT, SIGTERM, SIGHUP and SIGQUIT are passed on to those processes, and another one a second later
kills them. So does SIGKILL of viewline. Ctrl-C and Ctrl-Z act on the command as they do without a
lock, and a stopped job keeps its lease. If the lease cannot be renewed, the processes get SIGTERM,
and SIGKILL before another caller can get it. If its key is deleted or replaced, they get SIGKILL at
once. The exit code is then 9.

That holds on Linux. Elsewhere, viewline knows only the command's process group and cannot kill it
after a SIGKILL, the command cannot open /dev/tty, and Ctrl-Z has no effect.

The command gets --coordinators, --identity, --token, --insecure and --key-format as variables, such
as VIEWLINE_COORDINATORS.

The command can still outlive the lease: briefly if the key is deleted, and for longer if the machine
is paused, if all processes of viewline are paused or killed, or if it runs as another user. So fence
its writes with these variables:
  VIEWLINE_LOCK_KEY, VIEWLINE_LOCK_VALUE   pass them to --if-key and --if-value
  VIEWLINE_LOCK_TOKEN                      for other systems; it is higher for each new holder`

// lockRequest is the command line of viewline lock.
type lockRequest struct {
	Name, Key string // as given, and parsed
	Options   lease.Options
	Wait      time.Duration
	IsTimed   bool     // --wait is set
	Words     []string // the command
	Variables []string // the global flags that the command needs
}

// lockJob holds the lease of a request.
type lockJob struct {
	*app
	lockRequest
	missed func() os.Signal // see supervise.Job
}

func (a *app) lockCommand() *cobra.Command {
	var r lockRequest
	command := &cobra.Command{
		Use: "lock NAME -- COMMAND [ARGUMENT...]", Short: "Run a command while holding a lease",
		Long: lockHelp,
		Example: `  viewline lock nightly -- ./report.sh
  viewline lock nightly --wait 0 -- ./report.sh   # unless it is running already
  viewline lock job -- sh -c 'viewline put done yes --if-key job --if-value "$VIEWLINE_LOCK_VALUE"'`,
		Args: func(cmd *cobra.Command, arguments []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(arguments) < 2 {
				return cli.Usagef("pass the name of the lease, then --, and then the command")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			if r.Options.Lasts < lease.LastsMin || r.Wait < 0 {
				return cli.Usagef("--ttl must be at least %v, and --wait must not be negative", lease.LastsMin)
			}
			oids, err := a.KeyFormat.ParseKeys(arguments[0])
			if err != nil {
				return err
			}
			if _, err := exec.LookPath(arguments[1]); err != nil {
				return cli.Usage(err)
			}
			if r.Variables, err = a.ConnectionVariables(cmd.Flags()); err != nil {
				return err
			}
			host, _ := os.Hostname() // empty if it is unknown
			r.Options.Owner = cmp.Or(r.Options.Owner, fmt.Sprintf("%s/%d", host, os.Getpid()))
			r.Name, r.Key, r.Words, r.IsTimed = arguments[0], oids[0], arguments[1:], cmd.Flags().Changed("wait")
			return a.runLock(cmd.Context(), r)
		},
	}
	flags := command.Flags()
	flags.DurationVar(&r.Options.Lasts, "ttl", lease.DefaultLasts, "how long others wait after the holder crashes")
	flags.DurationVar(&r.Wait, "wait", 0, "give up if the lease is still held after this time (default: never); "+
		"--timeout limits the wait for the cluster")
	flags.StringVar(&r.Options.Owner, "owner", "", "the holder's name in the lease's value (default: HOST/PID)")
	cli.CommandLineOnly(flags, "ttl", "wait", "owner")
	return command
}

// run returns when no process of the command is left.
func (j lockJob) run(ctx context.Context, interrupts <-chan supervise.Interrupt) error {
	ctx, stopCancelling := cancelAtInterrupt(ctx, interrupts)
	defer stopCancelling()
	c, err := j.Dial(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, notRun)
	}
	defer func() { _ = c.Close() }() // a release that is still pending ends with the TTL
	term, err := j.acquire(ctx, c)
	if err != nil {
		return cli.Interrupted(ctx, err, notRun)
	}
	stopCancelling()
	result := cli.Interrupted(ctx, ctx.Err(), notRun)
	if result == nil {
		result = j.runCommand(term, interrupts)
	}
	return cmp.Or(j.release(ctx, term), result)
}

// cancelAtInterrupt returns a context that ends at an interrupt. After stop, it takes no more from the channel.
func cancelAtInterrupt(ctx context.Context, interrupts <-chan supervise.Interrupt) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-interrupts:
			cancel()
		case <-stopping:
		}
	}()
	return ctx, func() {
		select {
		case stopping <- struct{}{}:
		case <-stopped:
		}
	}
}

func (j lockJob) acquire(ctx context.Context, c *clerk.Clerk) (*lease.Term, error) {
	l, err := lease.New(c, j.Key, j.Options)
	if err != nil {
		return nil, err
	}
	// The first attempt tells a lease that is held from a cluster that does not respond.
	bounded, cancel := j.WithTimeout(ctx)
	defer cancel()
	if err := linked.CheckWrites(bounded, c, []string{j.Key}); err != nil {
		return nil, cli.WithHint(err, "choose another name")
	}
	term, err := l.TryAcquire(bounded)
	if !errors.Is(err, lease.ErrHeld) {
		return term, err
	}
	if err := j.refuseNesting(bounded, c); err != nil {
		return nil, err
	}
	waiting := ctx
	if j.IsTimed {
		waiting, cancel = context.WithTimeout(ctx, j.Wait)
		defer cancel()
	}
	j.Notice.Start("waiting for the lease")
	defer j.Notice.Stop()
	term, err = l.Acquire(waiting)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return nil, errLockBusy
	}
	return term, err
}

func termFingerprint(value []byte) string { return fmt.Sprintf("%.16x", sha256.Sum256(value)) }

// refuseNesting fails if this process runs under the lease's current term, which would never end.
func (j lockJob) refuseNesting(ctx context.Context, c *clerk.Clerk) error {
	enclosing := strings.Fields(os.Getenv(enclosingVariable))
	if len(enclosing) == 0 {
		return nil
	}
	switch value, err := c.Get(ctx, j.Key); {
	case errors.Is(err, clerk.ErrNotFound):
		return nil
	case err == nil && slices.Contains(enclosing, termFingerprint(value)):
		return errLockNested
	default:
		return err
	}
}

// release fails if the lease was lost. It only warns of other failures, because the command's result counts.
func (j lockJob) release(ctx context.Context, term *lease.Term) error {
	if term.Context().Err() != nil {
		return fmt.Errorf("%w: %s", errLockLost, ctxerr.Cause(term.Context()).Error())
	}
	ctx, cancel := j.WithTimeout(context.WithoutCancel(ctx))
	defer cancel()
	if err := term.Release(ctx); errors.Is(err, lease.ErrLost) {
		return fmt.Errorf("%w: %s", errLockLost, err.Error())
	} else if err != nil {
		fmt.Fprintf(j.Err, "warning: the lease was not released, and ends within %v: %v\n", j.Options.Lasts, err)
	}
	return nil
}

// runCommand returns the error that passes on the command's exit code.
func (j lockJob) runCommand(term *lease.Term, interrupts <-chan supervise.Interrupt) error {
	command := exec.Command(j.Words[0], j.Words[1:]...)
	command.Env = slices.Concat(os.Environ(), j.Variables, []string{
		"VIEWLINE_LOCK_KEY=" + j.Name,
		"VIEWLINE_LOCK_VALUE=" + string(term.Value()),
		fmt.Sprintf("VIEWLINE_LOCK_TOKEN=%d", uint64(term.Token())),
		enclosingVariable + "=" + strings.TrimSpace(os.Getenv(enclosingVariable)+" "+termFingerprint(term.Value())),
	})
	j.ConnectStreams(command)
	result, err := supervise.Job{
		Command: command, Interrupts: interrupts, Missed: j.missed, Held: term.Context(),
		Grace: func() time.Duration {
			if errors.Is(ctxerr.Cause(term.Context()), clerk.ErrCondition) { // another caller may have the lease already
				return 0
			}
			return j.Options.Lasts / graceShare
		},
		Waiting: func() { // a blocked standard error must not delay a kill
			go fmt.Fprintln(j.Err, "viewline: waiting for the processes that the command has left running")
		},
	}.Run()
	switch {
	case err != nil:
		return cli.Usage(err)
	case result.CutShort:
		return cli.NewError(result.Status, "the command succeeded, but its other processes were signalled",
			"their work may be incomplete")
	case result.Status != 0:
		return cli.ExitStatus(result.Status)
	}
	return nil
}
