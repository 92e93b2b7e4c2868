package sweep

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

func lines(t *testing.T, values ...any) string {
	t.Helper()
	var text strings.Builder
	for _, value := range values {
		line, err := json.Marshal(value)
		require.NoError(t, err)
		text.Write(append(line, '\n'))
	}
	return text.String()
}

func TestRead(t *testing.T) {
	directory := t.TempDir()
	write := func(text string) {
		require.NoError(t, os.WriteFile(filepath.Join(directory, FileName), []byte(text), 0o600))
	}
	_, _, err := Read(directory)
	require.ErrorIs(t, err, ErrDirectory)
	require.ErrorContains(t, err, "viewline bench sweep "+directory)

	header := Header{Format: Format, Plan: Plan{Repeats: 2, Axes: []Axis{{Knob: "theta", Values: []string{"0", "0.9"}}}}}
	run := Run{Repeat: 1, Knobs: map[string]string{"theta": "0"}, Result: &bench.Result{Commits: 7, Verdict: "SERIALIZABLE"}}
	whole := lines(t, header, run, run)
	write(whole)
	read, runs, err := Read(directory)
	require.NoError(t, err)
	require.Equal(t, &header, read)
	require.Equal(t, []Run{run, run}, runs)

	write(whole[:len(whole)-5]) // the process was killed while it wrote
	_, runs, err = Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 1)

	write(whole + "\r\n\n") // saved by an editor
	_, runs, err = Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 2)

	for text, message := range map[string]string{
		"":                                    "no line is complete; run the sweep's command again to start over",
		lines(t, Header{Format: 9}):           "line 1: format 9; this version reads 1",
		lines(t, header, run) + "{\n":         "line 3: unexpected end of JSON input; delete that line and run the sweep's command again to repeat the run",
		lines(t, header, map[string]int{}):    "line 2: a run without a result",
		"# some other file\nthat is no sweep": "line 1: invalid character",
	} {
		write(text)
		_, _, err = Read(directory)
		require.ErrorIs(t, err, ErrDirectory)
		require.ErrorContains(t, err, message)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(`{"format":1}` + "\n" + `{"result":{}}` + "\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, runs, err := read(strings.NewReader(text))
		for _, run := range runs {
			require.NoError(t, err)
			require.NotNil(t, run.Result)
		}
	})
}

func TestRaftRunsOfOlderReleasesHadNoLeases(t *testing.T) {
	header, run := &Header{Format: Format}, Run{Result: &bench.Result{}}
	run.Cluster = bench.OwnOptions{Backend: "raft", Leases: true}
	for first, want := range map[any]Terms{
		header: {Backend: "raft", Log: "bbolt"},
		storedHeader{Header: header, RaftLeases: true}: {Backend: "raft", Log: run.Terms().Log, Leases: true},
	} {
		_, runs, err := read(strings.NewReader(lines(t, first, run)))
		require.NoError(t, err)
		require.Equal(t, want, runs[0].Terms())
	}
}
