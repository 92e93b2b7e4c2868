package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

// admitNow pre-validates a transaction without a timestamp, to which the primary has given its own.
func (f *shard) admitNow(b *builder, before txn.Timestamp) string {
	verdict, admitted := f.front.AdmitShardAssigned(b.Transaction, before, b.OnePhase())
	if admitted {
		return "admitted"
	}
	return brief(verdict)
}

func nowRules() []ruleTest {
	add := func(f *shard, ts txn.Timestamp) *builder {
		return f.txn(1, ts).write(txn.WriteEntry{OID: "x", Kind: txn.Add, Value: []byte("1")})
	}
	return []ruleTest{{
		// The clerk has lost its connection, and sends another copy.
		rule: RuleOneCopyNow, name: "two copies with timestamps of their own",
		run: func(f *shard) string {
			f.upgraded(0)
			first := f.admitNow(add(f, 15), 10)
			second := f.admitNow(add(f, 16), 10)
			return fmt.Sprintf("%s, %s, others read %s", first, second, text(f.front.Read("x")))
		},
		with: "admitted, refused: other lead, others read 1", without: "admitted, admitted, others read 2",
	}, {
		rule: RuleYoungNow, name: "a copy comes when the commit of the first one is forgotten",
		run: func(f *shard) string {
			f.upgraded(0)
			f.admitNow(add(f, 15), 10)
			f.land(f.front.Operation())
			f.advance(20, 20, 20)
			return f.admitNow(add(f, 25), 10) + ", others read " + text(f.front.Read("x"))
		},
		with: "refused: needs newer timestamp, others read 1", without: "admitted, others read 2",
	}, {
		// A primary counts fences on their way only under its own Lead, and this one came before that.
		rule: RuleYoungNow, name: "a fence is applied and forgotten while a copy is on its way",
		run: func(f *shard) string {
			f.upgraded(0)
			f.front.CloseTimestamp(20)
			told := f.admitNow(add(f, 25), 10)
			if told != "admitted" {
				return told
			}
			commit := f.front.Operation()
			told = brief(f.fence(f.txn(1, 10)))
			f.advance(20, 0, 20)
			return told + ", and then " + brief(f.land(commit))
		},
		with: "refused: needs newer timestamp", without: "aborted: fenced, and then committed",
	}, {
		// From 'too old' a clerk concludes that no copy can commit.
		rule: RuleNeverTooOldNow, name: "a copy is too old, and the next one is not", also: []omit.Rule{RuleYoungNow},
		run: func(f *shard) string {
			f.upgraded(0)
			f.advance(20, 0, 0)
			return f.admitNow(add(f, 15), 10) + ", then " + f.admitNow(add(f, 25), 10)
		},
		with: "refused: needs newer timestamp, then admitted", without: "refused: too old, then admitted",
	}}
}

// TestAdmitNow: what is known of the attempt by the timestamp that stands for its own is the answer.
func TestAdmitNow(t *testing.T) {
	for name, test := range map[string]struct {
		before func(*shard)
		with   func(*builder) *builder
		after  txn.Timestamp
		want   string
	}{
		"nothing is known":               {want: "admitted"},
		"committed":                      {before: func(f *shard) { f.land(f.decide(f.txn(1, 12).put("x", "1"))) }, want: "committed"},
		"fenced":                         {before: func(f *shard) { f.fence(f.txn(1, 10)) }, want: "aborted: fenced"},
		"a fence is on its way":          {before: func(f *shard) { f.front.AddPendingFence(f.txn(1, 10).Attempt) }, want: "refused: other lead"},
		"another primary":                {before: func(f *shard) { f.front.StopServing() }, want: "refused: other lead"},
		"not the first attempt":          {with: func(b *builder) *builder { return b.again(15) }, want: "refused: invariant"},
		"a timestamp that is not older":  {after: 15, want: "refused: invariant"},
		"a condition on what is not so":  {with: func(b *builder) *builder { b.Conditions = []txn.Condition{{OID: "x", Present: true}}; return b }, want: "refused: condition failed"},
		"with another shard as well":     {with: func(b *builder) *builder { b.Participants = []txn.ShardID{1, 2}; return b }, want: "admitted"},
		"the first attempt was admitted": {before: func(f *shard) { f.admitNow(f.txn(1, 14).put("x", "1"), 10) }, want: "refused: other lead"},
		"its timestamp was read already": {before: func(f *shard) { f.front.RecordSnapshotRead([]string{"x"}, 16) }, want: "refused: read by later"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newShard(t).upgraded(0)
			if test.before != nil {
				test.before(f)
			}
			b, after := f.txn(1, 15).put("x", "1"), txn.Timestamp(10)
			if test.with != nil {
				b = test.with(b)
			}
			if test.after != 0 {
				after = test.after
			}
			require.Equal(t, test.want, f.admitNow(b, after))
		})
	}
}

// TestNowIsForgotten: what is kept of copies on their way ends with them.
func TestNowIsForgotten(t *testing.T) {
	f := newShard(t).upgraded(0)
	for n := range 10 {
		require.Equal(t, "admitted", f.admitNow(f.txn(n, txn.Timestamp(20+n)).put("x", "1"), 10))
		operation := f.front.Operation()
		require.Len(t, f.front.now, 1)
		f.land(operation)
	}
	require.Empty(t, f.front.now)
}
