package main

import (
	"bytes"
	"errors"
	"io"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fullDisk is an output on which every write fails.
type fullDisk struct{}

var errFull = errors.New("no space left on device")

func (fullDisk) Write([]byte) (int, error) { return 0, errFull }

// TestOutputCannotBeWritten: if a command cannot write its output, it fails.
func TestOutputCannotBeWritten(t *testing.T) {
	for _, line := range []string{"--help", "help get", "get --help", "version", "--version", "completion fish", "version -o json"} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), Streams{In: strings.NewReader(""), Out: fullDisk{}, Err: &errs})
		require.Equal(t, ExitServer, code, line)
		require.Contains(t, errs.String(), errFull.Error(), line)
	}
}

// TestHelpSucceeds: asking for help is no error, also for commands that only group others.
func TestHelpSucceeds(t *testing.T) {
	for _, line := range []string{"", "help", "help get", "help bench replication", "completion", "member", "member --help"} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, ExitOK, got.code, line)
		require.Contains(t, got.out, "Usage:", line)
	}
}

func TestVersionOf(t *testing.T) {
	build := func(version string, settings ...debug.BuildSetting) *debug.BuildInfo {
		return &debug.BuildInfo{GoVersion: "go1", Main: debug.Module{Version: version}, Settings: settings}
	}
	for _, c := range []struct {
		name string
		info *debug.BuildInfo
		want Version
	}{
		{"nothing is known", nil, Version{"(devel)", "unknown revision", ""}},
		{"a release", build("v1.2.3"), Version{"v1.2.3", "unknown revision", "go1"}},
		{"a release candidate", build("v1.2.3-rc.1-x"), Version{"v1.2.3-rc.1-x", "unknown revision", "go1"}},
		{"go install ...@commit", build("v0.0.0-20261218103000-80e8a3a1b2c3"), Version{"v0.0.0-20261218103000-80e8a3a1b2c3", "80e8a3a1b2c3", "go1"}},
		{"the same after a release", build("v1.2.4-0.20261218103000-80e8a3a1b2c3"), Version{"v1.2.4-0.20261218103000-80e8a3a1b2c3", "80e8a3a1b2c3", "go1"}},
		{
			"built in a checkout", build("v0.0.0-20261218103000-80e8a3a1b2c3+dirty", debug.BuildSetting{Key: "vcs.revision", Value: "80e8a3a1b2c3d4"}),
			Version{"v0.0.0-20261218103000-80e8a3a1b2c3+dirty", "80e8a3a1b2c3d4", "go1"},
		},
	} {
		require.Equal(t, c.want, versionOf(c.info), c.name)
	}
	require.Equal(t, execute(t, "", "version"), execute(t, "", "--version"))
	require.Equal(t, execute(t, "", "version", "-o", "json"), execute(t, "", "--version", "-o", "json"))
	t.Setenv("VIEWLINE_VERSION", "v1.2.3") // as in the configuration of a container
	require.Equal(t, ExitOK, execute(t, "").code)
}

// TestNotice: a command that waits long says what it is waiting for, and removes that text before it writes its
// result.
func TestNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written bytes.Buffer
		shown := &triggerWriter{}
		n := &Notice{to: Progress{shown}}
		out := &outputWriter{Writer: io.MultiWriter(&written, shown), notice: n}
		n.Start("waiting for one")
		time.Sleep(noticeDelay / 2)
		n.Start("waiting for another")
		time.Sleep(noticeDelay / 2)
		synctest.Wait()
		require.Empty(t, shown.String(), "neither took long")
		time.Sleep(noticeDelay)
		synctest.Wait()
		require.Equal(t, "\r\x1b[Kwaiting for another; Ctrl-C ends it", shown.String())
		_, err := out.Write([]byte("result"))
		require.NoError(t, err)
		require.Equal(t, "\r\x1b[Kwaiting for another; Ctrl-C ends it\r\x1b[Kresult", shown.String())
		n.Stop()
		require.Equal(t, "result", written.String())
	})
}

// triggerWriter is an output that calls a function when it contains some text.
type triggerWriter struct {
	mu      sync.Mutex
	text    bytes.Buffer
	trigger string
	call    func(so string)
}

func (w *triggerWriter) Write(text []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.text.Write(text)
	if w.call != nil && strings.Contains(w.text.String(), w.trigger) {
		go w.call(w.text.String())
		w.call = nil
	}
	return n, err
}

// String returns what was written so far.
func (w *triggerWriter) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}
