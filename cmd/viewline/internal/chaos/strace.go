package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

// A kind of sick disk is "sick-OPERATIONS-SYMPTOM", such as sick-fsyncs-slow. strace injects it into the system calls
// of a running node. The fault ends with strace, which the kernel kills if this process dies.

// diskCalls returns the system calls for each kind of disk operation. They exclude read and write, which sockets use
// too. A question mark allows a call that some architectures lack.
func diskCalls() map[string]string {
	const (
		writes = "pwrite64,fallocate,ftruncate,?renameat,renameat2,mkdirat,linkat,unlinkat"
		fsyncs = "fsync,fdatasync"
		reads  = "pread64"
		all    = writes + "," + fsyncs + "," + reads
	)
	return map[string]string{"writes": writes, "fsyncs": fsyncs, "reads": reads, "disk": all}
}

// diskSymptoms returns strace's injection for each symptom.
func diskSymptoms() map[string]string {
	return map[string]string{"hang": "delay_enter=3600s", "slow": "delay_enter=500ms", "fail": "error=EIO"}
}

func sickDiskKinds() (kinds []string) {
	for _, operations := range []string{"writes", "fsyncs", "reads", "disk"} {
		for _, symptom := range []string{"hang", "slow", "fail"} {
			kinds = append(kinds, "sick-"+operations+"-"+symptom)
		}
	}
	return kinds
}

// detachTimeout is how long strace may take to detach before it is killed.
const detachTimeout = 3 * time.Second

// tracer is a strace process that is attached to a node.
type tracer struct {
	process *proc.Process
	calls   string // the file that lists the affected calls
}

// sicken gives a machine a sick disk of some kind, until the tracer is detached.
func (m *machine) sicken(ctx context.Context, kind string) (*tracer, error) {
	operations, symptom, _ := strings.Cut(strings.TrimPrefix(kind, "sick-"), "-")
	calls := diskCalls()[operations]
	injection := "--inject=" + calls + ":" + diskSymptoms()[symptom]
	if operations == "reads" {
		return m.trace(ctx, "--trace="+calls, injection)
	}
	// strace cannot reach the requests in an io_uring. While the log cannot submit any, it makes the same system calls.
	return m.trace(ctx, "--trace=?io_uring_enter,"+calls, injection, "--inject=?io_uring_enter:error=EAGAIN")
}

// trace attaches strace to all threads of the machine's node.
func (m *machine) trace(ctx context.Context, arguments ...string) (*tracer, error) {
	base := strings.TrimSuffix(m.log.Name(), ".log")
	t, messages := &tracer{calls: base + ".calls"}, base+".strace"
	if err := os.WriteFile(messages, nil, 0o600); err != nil {
		return nil, err
	}
	arguments = append(arguments, "-f", "-y", "--signal=none", "-o", t.calls, "-p", strconv.Itoa(m.Process.Pid()))
	var err error
	if t.process, err = proc.Start(exec.Command("strace", arguments...), proc.Options{Log: messages}); err != nil {
		return nil, err
	}
	err = operator.Poll(ctx, func() error {
		running := t.process.Running()
		text, err := os.ReadFile(messages)
		switch {
		case err != nil || bytes.Contains(text, []byte(" attached")):
			return err
		case running:
			return fmt.Errorf("strace has not attached to %s", m.name)
		default:
			return operator.Final{Err: errors.New(string(bytes.TrimSpace(text)))}
		}
	})
	if err != nil {
		return nil, errors.Join(err, t.process.Close())
	}
	return t, nil
}

// hasStruck reports whether the node has made one of the affected calls.
func (t *tracer) hasStruck() bool {
	text, _ := os.ReadFile(t.calls) // strace creates it before it attaches
	return bytes.Contains(text, []byte("("))
}

// detach ends the fault. Calls that hang then complete.
func (t *tracer) detach() error {
	if t.process.Signal(syscall.SIGTERM) == nil { // it has already exited if the node has
		select {
		case <-t.process.Exited():
		case <-time.After(detachTimeout): // strace cannot detach from a node that died during a delayed call
		}
	}
	return t.process.Close()
}
