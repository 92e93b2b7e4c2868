package supervise

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// scene is a supervisor of a command with one descendant, which ends at SIGKILL or after a minute.
type scene struct {
	*family
	interrupts chan Interrupt
	lose       func()
	grace      time.Duration
	missed     os.Signal
}

func (s *scene) exit() { close(s.exited) }

func (s *scene) interrupt(signal syscall.Signal, toGroup bool, pause time.Duration) {
	s.interrupts <- Interrupt{Signal: signal, ToGroup: toGroup}
	time.Sleep(pause)
}

// play returns what the supervisor has done, and when.
func play(rule omit.Rule, script func(*scene)) (log []string) {
	began := time.Now()
	note := func(what any) { log = append(log, fmt.Sprint(time.Since(began), " ", what)) }
	running, kill := context.WithTimeout(context.Background(), time.Minute)
	defer kill()
	held, lose := context.WithCancel(context.Background())
	defer lose()
	s := &scene{interrupts: make(chan Interrupt), lose: lose}
	s.family = &family{exited: make(chan struct{}), empty: make(chan struct{}), signal: func(i Interrupt) bool {
		note(i.Signal)
		if i.Signal == syscall.SIGKILL {
			kill()
		}
		return true
	}}
	context.AfterFunc(running, func() { close(s.empty) })
	job := Job{Interrupts: s.interrupts, Held: held, Grace: func() time.Duration { return s.grace }}
	job.Waiting = func() { note("waiting") }
	job.Missed = func() os.Signal {
		synctest.Wait() // for the script's first step
		return s.missed
	}
	go script(s)
	tested := &supervisor{job: job, family: s.family}
	if rule != "" {
		omit.Of(rule).Apply(tested)
	}
	note(tested.await().Status)
	time.Sleep(time.Minute) // the script ends
	return log
}

func TestSupervisor(t *testing.T) {
	const term, interrupt = syscall.SIGTERM, syscall.SIGINT
	for name, test := range map[string]struct {
		rule   omit.Rule
		script func(*scene)
		want   []string
	}{
		"a descendant remains": {"supervise.RuleAwaitDescendants", (*scene).exit, []string{"1s waiting", "1m0s 0"}},
		"the front ends": {
			"supervise.RuleKillWithoutFront", func(s *scene) { close(s.interrupts) }, []string{"0s killed", "0s 137"},
		},
		"the lease is about to end": {"supervise.RuleKillAfterLoss", func(s *scene) {
			s.grace = time.Second
			s.lose()
		}, []string{"0s terminated", "1s killed", "1s 137"}},
		"the lease is gone": {"", func(s *scene) { s.lose() }, []string{"0s killed", "0s 137"}},
		"a copy of a signal": {"supervise.RuleNoSuccessAfterKill", func(s *scene) {
			s.interrupt(term, false, time.Millisecond)
			s.interrupt(term, true, 0)
		}, []string{"0s terminated", "1m0s 143"}},
		"a signal to the group before the command": {"", func(s *scene) {
			s.missed = interrupt
			s.interrupt(interrupt, true, 0)
		}, []string{"0s interrupt", "1m0s 130"}},
		"the same signal later": {"", func(s *scene) {
			s.interrupt(interrupt, false, time.Second)
			s.interrupt(interrupt, false, 0)
		}, []string{"0s interrupt", "1s killed", "1s 137"}},
		"another signal": {"", func(s *scene) {
			s.interrupt(term, false, time.Millisecond)
			s.interrupt(interrupt, false, 0)
		}, []string{"0s terminated", "1ms killed", "1ms 137"}},
		"Ctrl-C counts only after the command": {"", func(s *scene) {
			s.interrupt(interrupt, true, time.Second)
			s.interrupt(interrupt, true, time.Second)
			s.exit()
			time.Sleep(2 * time.Second)
			s.interrupt(interrupt, true, time.Second)
			s.interrupt(interrupt, true, 0)
		}, []string{"3s waiting", "4s interrupt", "5s killed", "5s 137"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := play(test.rule, test.script)
				require.Equal(t, !omit.Enabled || test.rule == "", slices.Equal(test.want, got), "%q", got)
			})
		})
	}
}
