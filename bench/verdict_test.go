package bench

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/txn"
)

// TestAnUnknownOutcomeProvesNothing: a transaction whose caller got no answer may have committed, so that others read writes that were
// not recorded. Every other contradiction counts.
func TestAnUnknownOutcomeProvesNothing(t *testing.T) {
	written := check.Transaction{TS: 10, Start: 1, End: 2, Writes: []check.Write{{OID: "a"}}}
	for name, c := range map[string]struct {
		failures uint64
		version  txn.Timestamp
		want     error
	}{
		"an unrecorded write": {1, 20, ErrVoid},
		"and nothing failed":  {0, 20, ErrNotSerializable},
		"a write is missed":   {1, 0, ErrNotSerializable},
		"the future":          {1, 40, ErrNotSerializable},
	} {
		t.Run(name, func(t *testing.T) {
			r := &run{recorder: NewRecorder(10), workload: &mixed{}, failure: clerk.ErrOutcomeUnknown}
			read := check.Read{OID: "a", Present: true, Version: c.version}
			r.recorder.history.Add(written)
			r.recorder.history.Add(check.Transaction{TS: 30, Snapshot: true, Reads: []check.Read{read}})
			result := &Result{Commits: 1, Failures: c.failures}
			require.ErrorIs(t, r.verify(result), c.want)
			require.NotEqual(t, Serializable, result.Verdict)
		})
	}
}

// TestFaultsWithoutAnEffect: a replica that is dead can be killed, and links that were not cut can be healed. A cluster whose links have no
// proxies refuses to cut them.
func TestFaultsWithoutAnEffect(t *testing.T) {
	o := &Cluster{killed: []process.Node{{Group: 1, Replica: 2}}}
	_, err := o.inject(t.Context(), Fault{Action: kill, Replica: 2, Group: 1})
	require.NoError(t, err)
	require.Len(t, o.killed, 1)
	_, err = o.inject(t.Context(), Fault{Action: heal, Group: 1})
	require.NoError(t, err)
	_, err = o.inject(t.Context(), Fault{Action: cut, Replica: 1, Group: 1})
	require.ErrorIs(t, err, ErrOptions)
}
