package backends

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register"
)

const (
	// loadedMember is the member of a leaderless group whose proposers run. It reports itself as the primary.
	loadedMember = 1
	// keyBytes is the length of the register number at the start of an operation.
	keyBytes = 4
	// verifyCallsMax bounds the concurrent reads of the final check.
	verifyCallsMax = 64

	registerNote = "register: no leader, log or checkpoints; all proposers run at member 1. Its failover kills another member, and is the " +
		"longest time between two acknowledgements until twice the view change timeout has passed."
)

// leaderlessSubject is a member of a group whose members need not end in the same state, and which has no failover.
type leaderlessSubject interface {
	Subject
	// takeLongestPause returns the longest time between two acknowledgements since its last call.
	takeLongestPause() time.Duration
	// verify reads all keys after the load has stopped, and describes a wrong value if there is one.
	verify() (wrong string, err error)
}

// quorumRegister is replication/register, with the same bbolt options as the logs of vr and raft.
func quorumRegister() backend {
	return backend{
		name: register.Backend, wire: register.Backend, leaderless: true, durabilities: []string{Sync},
		create: func(o openOptions) error { return register.Create(o.directory, o.self, o.members) },
		open:   openRegister,
	}
}

// registerSubject performs each operation as a Put.
type registerSubject struct {
	member *register.Member
	loaded bool
	events chan replication.Event
	puts   putHistory
}

func openRegister(o openOptions) (Subject, error) {
	member, err := register.Open(register.Options{
		Directory: o.directory, Self: o.self, Members: o.members, Group: o.group, RetransmitInterval: o.terms.Heartbeat, Logger: o.logger,
	})
	if err != nil {
		return nil, err
	}
	r := &registerSubject{member: member, loaded: o.self == loadedMember, events: make(chan replication.Event, 1)}
	r.events <- replication.Event{Leading: r.loaded}
	close(r.events)
	return r, nil
}

// Submit has no timeout, as in the other backends: the parent kills a process that does not respond.
func (r *registerSubject) Submit(_ replication.ViewNumber, operation []byte, done func(replication.Result)) {
	key, value, began := string(operation[:keyBytes]), operation[keyBytes:], time.Now()
	err := r.member.Put(context.Background(), key, value)
	if err == nil {
		r.puts.add(key, value, began, time.Now())
	}
	done(replication.Result{Err: err})
}

func (r *registerSubject) Events() <-chan replication.Event { return r.events }

func (r *registerSubject) Status() replication.Status {
	return replication.Status{
		Protocol: "normal", Leading: r.loaded, Log: "bbolt", Failure: r.member.Err(), Counters: map[string]uint64{"fsyncs": r.member.Fsyncs()},
	}
}

func (r *registerSubject) Close() error { return r.member.Close() }

func (r *registerSubject) takeLongestPause() time.Duration { return r.puts.takeLongestPause() }

func (r *registerSubject) verify() (string, error) {
	return r.puts.verify(func(key string) ([]byte, error) { return r.member.Get(context.Background(), key) })
}

// putHistory keeps as much of the acknowledged puts as the final check and the longest pause need.
type putHistory struct {
	mu sync.Mutex
	// latest has, for each key, the puts after whose end no other acknowledged one began. By linearizability, the final
	// value is that of one of them.
	latest       map[string][]acknowledgedPut
	last         time.Time
	longestPause time.Duration
}

type acknowledgedPut struct {
	checksum uint32 // of the value
	ended    time.Time
}

func (h *putHistory) add(key string, value []byte, began, ended time.Time) {
	checksum := crc32.ChecksumIEEE(value)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.latest == nil {
		h.latest, h.last = map[string][]acknowledgedPut{}, ended
	}
	concurrent := slices.DeleteFunc(h.latest[key], func(p acknowledgedPut) bool { return p.ended.Before(began) })
	h.latest[key] = append(concurrent, acknowledgedPut{checksum, ended})
	if ended.After(h.last) {
		h.longestPause, h.last = max(h.longestPause, ended.Sub(h.last)), ended
	}
}

func (h *putHistory) takeLongestPause() (pause time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	pause, h.longestPause = h.longestPause, 0
	return pause
}

// verify reads every key that was written. All puts must have been acknowledged.
func (h *putHistory) verify(get func(key string) ([]byte, error)) (wrong string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var reads errgroup.Group
	var first sync.Once
	reads.SetLimit(verifyCallsMax)
	for key, puts := range h.latest {
		reads.Go(func() error {
			value, err := get(key)
			if err != nil && !errors.Is(err, register.ErrNotFound) {
				return err
			}
			if !slices.ContainsFunc(puts, func(p acknowledgedPut) bool { return p.checksum == crc32.ChecksumIEEE(value) }) {
				first.Do(func() { wrong = fmt.Sprintf("key %x does not have the value of its latest put", key) })
			}
			return nil
		})
	}
	err = reads.Wait()
	return wrong, err
}

// verifyValues checks the final values of a leaderless group.
func (g *group) verifyValues(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	var wrong string
	if err := g.children[loadedMember-1].call(limited, verbVerify, nil, &wrong); err != nil {
		return err
	}
	if wrong != "" {
		return fmt.Errorf("%w: %s", ErrDiffers, wrong)
	}
	return nil
}

// measurePause kills a member without proposers, and returns the longest pause in the time in which a backend with a
// primary would detect the failure. The time to the next acknowledgement would say nothing, because the responses for
// it may be in flight already.
func (g *group) measurePause(ctx context.Context, o Options) (*FailoverResult, error) {
	loaded, result := g.children[loadedMember-1], &FailoverResult{}
	if err := g.call(ctx, loaded, verbPause, nil, nil); err != nil {
		return nil, err
	}
	g.children[len(g.children)-1].kill()
	if err := g.runFor(ctx, 2*o.Terms.ViewChangeTimeout); err != nil {
		return nil, err
	}
	// A pause counts when it ends, so wait for further acknowledgements.
	if err := g.runFor(ctx, 0); err != nil {
		return nil, err
	}
	if err := g.call(ctx, loaded, verbPause, nil, &result.Took); err != nil {
		return nil, err
	}
	return result, g.finish(ctx)
}
