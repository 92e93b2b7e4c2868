// Package costs measures what an embedded store costs a program. Each run is a new process that links only its store;
// the folders below this package have those programs.
//
// A large store gets ascending keys with 100 random bytes, 1,000 in each transaction. An idle store is measured after
// one write and a pause, for a fifth of that pause. Its bytes omit the file system's journal.
package costs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/costs/program"
	"github.com/viewline/viewline/bench/peers/internal/side"
)

// Kind is the cost that a row measures.
type Kind string

// The kinds of row.
const (
	ProgramSize Kind = "size"   // of the stripped program
	Small       Kind = "small"  // open a small store, put and close
	Write       Kind = "write"  // write a large store
	Reopen      Kind = "reopen" // open a large store from the page cache, and get
	Idle        Kind = "idle"
)

// Row is a cost.
type Row struct {
	Name string
	Kind Kind
	// Size is the number of keys, or for Idle the seconds of the pause.
	Size int
	// Memory is viewline's limit in bytes, or 0.
	Memory int64
}

// Rows returns all rows.
func Rows() []Row {
	const large, pause, limit = 1_000_000, 300, 32 << 20
	rows := []Row{
		{Kind: Small, Size: 1}, {Kind: Write, Size: large}, {Kind: Reopen, Size: large}, {Kind: Idle, Size: pause},
	}
	all := []Row{{Name: "cost-size", Kind: ProgramSize, Size: 1}}
	for _, r := range rows {
		r.Name = "cost-" + string(r.Kind)
		all = append(all, r, Row{Name: r.Name + "-32mib", Kind: r.Kind, Size: r.Size, Memory: limit})
	}
	return all
}

// Stores returns the stores that have a program.
func Stores() []string { return []string{side.Viewline, side.Bbolt, side.Badger} }

// Program returns the name of a store's program in a build's directory.
func Program(store string) string { return "embedded-" + store }

// store is a side.Subject.
type store struct {
	row                Row
	program, directory string
}

// Open prepares a new store for a row.
func Open(ctx context.Context, spec side.Spec, row Row) (side.Subject, error) {
	name := spec.Name
	if name == side.Old {
		name = side.Viewline
	}
	directory, err := os.MkdirTemp(spec.Directory, "store-")
	if err != nil {
		return nil, err
	}
	s := &store{row: row, program: spec.Program(Program(name)), directory: directory}
	if row.Kind == Small || row.Kind == Reopen { // these rows do not time the creation of the store
		if _, _, err := s.execute(ctx, "--put", strconv.Itoa(row.Size)); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// execute runs the program, and returns its result and its CPU time.
func (s *store) execute(ctx context.Context, flags ...string) (result program.Result, cpu time.Duration, err error) {
	command := exec.CommandContext(ctx, s.program, "--directory", s.directory, "--memory", fmt.Sprint(s.row.Memory))
	command.Args = append(command.Args, flags...)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		return result, 0, fmt.Errorf("%s: %w", s.program, err)
	}
	err = json.Unmarshal(output, &result)
	return result, command.ProcessState.UserTime() + command.ProcessState.SystemTime(), err
}

// Run implements side.Subject.
func (s *store) Run(ctx context.Context) (side.Figures, error) {
	switch s.row.Kind {
	case ProgramSize:
		info, err := os.Stat(s.program)
		if err != nil {
			return nil, err
		}
		return side.Figures{side.ProgramMB: float64(info.Size()) / 1e6}, nil
	case Idle:
		result, _, err := s.execute(ctx, "--put", "1", "--idle", fmt.Sprint(s.row.Size, "s"))
		return side.Figures{side.IdleCPU: result.IdleCPUPercent, side.IdleBytes: result.IdleBytesPerSecond}, err
	case Reopen:
		result, cpu, err := s.execute(ctx)
		return figuresOf(result.UseMillis, result, cpu), err
	default:
		result, cpu, err := s.execute(ctx, "--put", strconv.Itoa(s.row.Size))
		return figuresOf(result.TotalMillis, result, cpu), err
	}
}

func figuresOf(millis float64, result program.Result, cpu time.Duration) side.Figures {
	figures := side.Figures{side.PeakMiB: result.PeakMiB, side.CPU: float64(cpu.Microseconds())}
	figures.SetTime(time.Duration(millis * float64(time.Millisecond)))
	return figures
}

// Turn implements side.Subject. A program's run cannot be divided into turns.
func (*store) Turn(context.Context, alternate.Request) (alternate.Response, error) {
	return alternate.Response{}, errors.ErrUnsupported
}

// Counters implements side.Subject.
func (*store) Counters(context.Context) (side.Counters, error) { return side.Counters{}, nil }

// Audit implements side.Subject. The program checks what it reads.
func (*store) Audit(context.Context) (warning string, err error) { return "", nil }

// Close implements side.Subject.
func (s *store) Close() error { return os.RemoveAll(s.directory) }
