package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

const (
	prepareBoth = "PrepareTxn 1, PrepareTxn 2"
	commitBoth  = "Answer committed, CommitTxn 1, CommitTxn 2"
)

// scriptTest is a script that the machine follows.
type scriptTest struct {
	name    string
	options Options
	shards  []txn.ShardID
	script  script
}

func both() []txn.ShardID { return []txn.ShardID{1, 2} }

func TestMachine(t *testing.T) {
	for _, tests := range [][]scriptTest{committing(), fencing(), copied(), dying(), cancelling(), shardAssignedScripts()} {
		for _, test := range tests {
			t.Run(test.name, func(t *testing.T) { require.NoError(t, runScript(t, test.options, test.shards, test.script)) })
		}
	}
}

func committing() []scriptTest {
	return []scriptTest{
		{"committed once all are prepared, EndTxn when all have applied it", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 2", ""},
			{"prepared 1", commitBoth},
			{"committed 1", ""},
			{"committed 2", "EndTxn 1, EndTxn 2, Done"},
		}},
		{"CommitTxn is sent until it is acknowledged", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"prepared 2", commitBoth},
			{"lost 1", "WantTimer 10"},
			{"committed 2", ""},
			{"timer", "CommitTxn 1"},
			{"certain 1", "WantTimer 20"},
			{"timer", "CommitTxn 1"},
			{"committed 1", "EndTxn 1, EndTxn 2, Done"},
		}},
		{"CommitTxn is abandoned after the retry limit, without EndTxn", Options{TriesMax: 2}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"prepared 2", commitBoth},
			{"committed 2", ""},
			{"lost 1", "WantTimer 10"},
			{"timer", "CommitTxn 1"},
			{"lost 1", "Done"},
		}},
		{"one participant, one round", Options{}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"one participant, response lost, committed", Options{}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "Fence 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"one participant, response lost, never arrived", Options{}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "Fence 1"},
			{"aborted:fenced 1", "WantTimestamp"},
			{"timestamp 20", "CommitOnePhase 1 attempt 2"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"one committed participant determines the outcome", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"lost 2", "Fence 2"},
			{"committed 2", commitBoth},
			{"prepared 1#1", ""},
			{"committed 1", ""},
			{"committed 2", "EndTxn 1, EndTxn 2, Done"},
		}},
		{"a contradiction is reported", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"prepared 2", commitBoth},
			{"committed 1", ""},
			{"aborted 2", "Done contradiction"},
		}},
	}
}

func fencing() []scriptTest {
	return []scriptTest{
		{"a lost copy is fenced and found prepared", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"lost 2", "Fence 2"},
			{"prepared 2", commitBoth},
		}},
		{"a fence is retried until it gets a response", Options{TriesMax: 1}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"lost 2", "Fence 2"},
			{"lost 2", "WantTimer 10"},
			{"timer", "Fence 2"},
			{"refused:limit 2", "WantTimer 20"},
			{"timer", "Fence 2"},
			{"prepared 2", commitBoth},
		}},
		{"too old is permanent, whatever else was sent", Options{CopiesMax: 2}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"refused:too old 1", "WantTimestamp"},
		}},
		{"a wrong shard is fenced before the rerun", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"wrongshard 2", "Fence 2"},
			{"aborted:fenced 2", "AbortTxn 1, Answer aborted (wrong shard) rerun"},
		}},
		{"a shard that is removed after its refusal cannot have prepared", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"wrongshard 2", "Fence 2"},
			{"forgotten 2", "AbortTxn 1, Answer aborted (wrong shard) rerun"},
		}},
		{"a fence is abandoned after the outcome is reported", Options{TriesMax: 1}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"lost 2", "Fence 2"},
			{"cancelled", "Answer unknown"},
			{"lost 2", "Done"},
		}},
	}
}

func copied() []scriptTest {
	return []scriptTest{
		{"a second copy survives a change of primary", Options{CopiesMax: 2}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"both copies lost", Options{CopiesMax: 2}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"lost 1", "Fence 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"both copies refused, the first one late", Options{CopiesMax: 2}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"refused:read by later 1#2", "Fence 1"},
			{"refused:read by later 1#1", "WantTimestamp"},
		}},
		{"forgotten is unknown", Options{}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "Fence 1"},
			{"forgotten 1", "Answer unknown forgotten, Done"},
		}},
		{"forgotten here, aborted there", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"aborted:stale read 1", "AbortTxn 2, Answer aborted (stale read) rerun"},
			{"forgotten 2", ""},
			{"lost 2#2", "Done"},
		}},
		{"forgotten here and prepared there is left to termination", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"lost 1", "Fence 1"},
			{"forgotten 1", "Answer unknown forgotten"},
			{"prepared 2", "Done"},
		}},
	}
}

func dying() []scriptTest {
	return []scriptTest{
		{"a stale read is retried, and AbortTxn goes to all that may have prepared", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"refused:stale read 1", "AbortTxn 2, Answer aborted (stale read) rerun"},
			{"aborted 2#3", ""},
			{"prepared 2#2", "Done"},
		}},
		{"a logged abort is not sent an abort", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"aborted:stale read 2", "AbortTxn 1, Answer aborted (stale read) rerun"},
			{"lost 1", "WantTimer 10"},
			{"timer", "AbortTxn 1"},
			{"aborted 1", "Done"},
		}},
		{"a late timestamp causes a new attempt with the same participants", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"refused:read by later 2", "AbortTxn 1, WantTimestamp"},
			{"timestamp 20", "PrepareTxn 1 attempt 2, PrepareTxn 2 attempt 2"},
			{"aborted 1#3", ""},
			{"prepared 1#4", ""},
			{"prepared 2#5", "Answer committed, CommitTxn 1 attempt 2, CommitTxn 2 attempt 2"},
		}},
		{"an overloaded shard causes a backoff", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"refused:limit 2", "AbortTxn 1, WantTimer 10"},
			{"timer", "WantTimestamp"},
		}},
		{"attempts are counted", Options{AttemptsMax: 2}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"refused:read by later 1", "WantTimestamp"},
			{"timestamp 20", "CommitOnePhase 1 attempt 2"},
			{"refused:read by later 1", "Answer aborted (read by later) rerun, Done"},
		}},
		{"an unsent copy does not count", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"certain 2", "AbortTxn 1, WantTimer 10"},
		}},
		{"a permanent rejection is not retried", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"hopeless 2", "AbortTxn 1, Answer aborted"},
		}},
		{"a retryable reason takes precedence over a permanent one", Options{CopiesMax: 2}, both(), script{
			{"timestamp 10", prepareBoth},
			{"lost 1", "PrepareTxn 1"},
			{"refused:conflict with prepared 1", "Fence 1"},
			{"refused:too old 2", "AbortTxn 1, Answer aborted (conflict with prepared) rerun"},
		}},
	}
}

func cancelling() []scriptTest {
	return []scriptTest{
		{"cancelled before anything was sent", Options{}, both(), script{
			{"cancelled", "Answer aborted, Done"},
			{"timestamp 10", ""},
		}},
		{"cancelled between two attempts", Options{}, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"refused:read by later 1", "WantTimestamp"},
			{"cancelled", "Answer aborted, Done"},
		}},
		{"cancelled while preparing, committed anyway", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"cancelled", "Answer unknown"},
			{"prepared 2", "CommitTxn 1, CommitTxn 2"},
			{"committed 1", ""},
			{"committed 2", "EndTxn 1, EndTxn 2, Done"},
		}},
		{"cancelled while preparing, aborted: no other attempt", Options{}, both(), script{
			{"timestamp 10", prepareBoth},
			{"cancelled", "Answer unknown"},
			{"refused:read by later 2", "AbortTxn 1"},
			{"cancelled", ""},
			{"aborted 1", ""},
			{"prepared 1#1", "Done"},
		}},
	}
}

func TestPrepareTxnCarriesItsPartAndAllParticipants(t *testing.T) {
	r := newScriptRunner(t, Options{}, 1, 2)
	r.machine.Start()
	for i, action := range r.machine.Step(Timestamp{TS: 10}) {
		send := action.(Send)
		require.Equal(t, []txn.ShardID{1, 2}, send.Txn.Participants)
		require.Equal(t, r.machine.parts[i].Writes, send.Txn.Writes)
		require.Equal(t, txn.Attempt{ID: txn.TxnID{Sequence: 7, Home: 1}, Number: 1, TS: 10}, send.Txn.Attempt)
		require.EqualValues(t, 3, send.Txn.MapVersion)
	}
	require.EqualValues(t, 10, r.machine.Attempt().TS)
}

func TestNewRejectsInvalidArguments(t *testing.T) {
	id := txn.TxnID{Home: 1}
	for _, test := range []struct {
		name    string
		options Options
		parts   []Part
		want    error
	}{
		{"no participants", Options{}, nil, errParts},
		{"too many", Options{}, make([]Part, txn.ParticipantsMax+1), errParts},
		{"no home", Options{}, []Part{{Shard: 2}}, errParts},
		{"twice", Options{}, []Part{{Shard: 1}, {Shard: 1}}, errParts},
		{"descending", Options{}, []Part{{Shard: 2}, {Shard: 1}}, errParts},
		{"attempts", Options{AttemptsMax: -1}, []Part{{Shard: 1}}, errOptions},
		{"copies", Options{CopiesMax: 9}, []Part{{Shard: 1}}, errOptions},
		{"tries", Options{TriesMax: -1}, []Part{{Shard: 1}}, errOptions},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := New(test.options, id, test.parts, 1)
			require.ErrorIs(t, err, test.want)
		})
	}
}

// shardAssignedScripts returns the scripts with a shard-assigned timestamp, which the machine learns from the
// responses.
func shardAssignedScripts() []scriptTest {
	const prepared = "PrepareTxn 1@10 undated, PrepareTxn 2@10 undated"
	return []scriptTest{
		{"the decision has the timestamp that the shards got", Options{}, both(), script{
			{"earlier 10", prepared},
			{"prepared@15 2", ""},
			{"prepared@15 1", "Answer committed, CommitTxn 1@15, CommitTxn 2@15"},
			{"committed@15 1", ""},
			{"committed@15 2", "EndTxn 1@15, EndTxn 2@15, Done"},
		}},
		{"another copy has it too", Options{CopiesMax: 2}, both(), script{
			{"earlier 10", prepared},
			{"lost 1", "PrepareTxn 1@10 undated"},
			{"prepared@15 2", ""},
			{"lost 1#3", "Fence 1@15"},
			{"prepared@15 1", "Answer committed, CommitTxn 1@15, CommitTxn 2@15"},
		}},
		{"a rejection also carries the timestamp", Options{}, both(), script{
			{"earlier 10", prepared},
			{"refused:stale read@15 1", "AbortTxn 2@15, Answer aborted (stale read) rerun"},
			{"aborted@15 2", ""},
			{"aborted:fenced@15 2#2", "Done"},
		}},
		{"no abort is sent without a known timestamp", Options{}, both(), script{
			{"earlier 10", prepared},
			{"refused:needs newer timestamp 1", "WantTimestamp"},
			{"timestamp 20", "PrepareTxn 1 attempt 2@20, PrepareTxn 2 attempt 2@20"},
			{"prepared@15 2#2", ""},
			{"prepared 2", ""},
			{"prepared 1", "Answer committed, CommitTxn 1 attempt 2@20, CommitTxn 2 attempt 2@20"},
		}},
		{"a fence is resent once the timestamp is known", Options{}, both(), script{
			{"earlier 10", prepared},
			{"lost 1", "Fence 1@10"},
			{"lost 1", "WantTimer 10"},
			{"prepared@15 2", ""},
			{"timer", "Fence 1@15"},
			{"aborted:fenced 1", "AbortTxn 2@15, WantTimestamp"},
		}},
		{"the next attempt requests a timestamp", Options{}, both(), script{
			{"earlier 10", prepared},
			{"refused:read by later@15 1", "AbortTxn 2@15, WantTimestamp"},
			{"earlier 20", "WantTimestamp"},
			{"timestamp 21", "PrepareTxn 1 attempt 2@21, PrepareTxn 2 attempt 2@21"},
		}},
	}
}
