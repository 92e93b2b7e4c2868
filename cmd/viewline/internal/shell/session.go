package shell

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/kvcmd"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// session is the state that statements share.
type session struct {
	*cli.App
	clerk       *clerk.Clerk
	tree        *tree.Tree
	treeName    string
	guard       kvcmd.Guard
	tx          *clerk.Txn // nil outside begin and commit
	lastFailure error      // the last conflict or refusal, for why
	exited      bool
	// refusedWrite is the first write of the open transaction that was refused, or nil.
	refusedWrite *statement
}

func sessionVerbs() []verb {
	return []verb{
		{"begin", "start a transaction; its reads see its writes", (*session).begin},
		{"commit", "commit it; a conflict is reported, not retried", (*session).commit},
		{"abort", "discard it", (*session).abort},
		{"why", "explain the last conflict or refusal", (*session).why},
		{"status", "print the mode, and whether a transaction is open", (*session).status},
		{"echo WORD...", "print the words", (*session).echo},
		{"help", "list the commands", (*session).help},
		{"exit", "leave the shell", (*session).exit},
	}
}

// execute runs a statement whose transition is valid. The end of ctx counts as an interrupt.
func (s *session) execute(ctx context.Context, st *statement) error {
	if ctx.Err() != nil {
		return cli.Interrupted(ctx, ctx.Err(), cli.NoHint)
	}
	bounded := ctx
	if st.name() != "watch" {
		var cancel context.CancelFunc
		bounded, cancel = s.WithTimeout(ctx)
		defer cancel()
		s.Notice.Start("waiting for the shards")
		defer s.Notice.Stop()
	}
	err := st.run(s, bounded, st)
	if word := refusalWord(err); word != "" {
		return s.reportRefusal(st, word, err)
	}
	return cli.InterruptedRequest(ctx, err)
}

// reportRefusal prints the word for a statement that the tree has refused. In a transaction, a refused write fails at
// the commit.
func (s *session) reportRefusal(st *statement, word string, refusal error) error {
	s.lastFailure = refusal
	if s.tx != nil && s.refusedWrite == nil && st.writesNode() {
		s.refusedWrite = st
	}
	if err := s.print(word); err != nil {
		return err
	}
	if s.tx == nil && st.writesNode() && st.mode.stopsAtRefusal {
		return cli.NewError(cli.ExitRefused, refusal.Error(), "the earlier lines have run, and the later ones have not")
	}
	if limit, isLimit := errors.AsType[*txn.LimitError](refusal); isLimit { // the word does not name it
		fmt.Fprintln(s.Err, limit)
	}
	return nil
}

func (s *session) begin(context.Context, *statement) error {
	s.tx, s.refusedWrite = s.clerk.Begin(), nil
	return nil
}

func (s *session) commit(ctx context.Context, _ *statement) error {
	if s.refusedWrite != nil {
		s.abortOpen()
		text := fmt.Sprintf("the transaction was aborted, because the write at %s was refused", s.refusedWrite.position)
		return cli.NewError(cli.ExitAborted, text, "none of its writes took effect")
	}
	tx := s.tx
	s.tx = nil
	timestamp, err := tx.Commit(ctx)
	if aborted, is := errors.AsType[*clerk.AbortedError](err); is && aborted.Verdict.Reason != txn.ReasonNone {
		s.lastFailure = err
	}
	if err != nil {
		return err
	}
	if err := s.printAs("COMMITTED", map[string]any{"committed": true, "timestamp": fmt.Sprint(uint64(timestamp))}); err != nil {
		return fmt.Errorf("the transaction committed, but its result could not be written: %w", err)
	}
	return nil
}

func (s *session) abort(context.Context, *statement) error {
	s.abortOpen()
	return s.print("ABORTED")
}

func (s *session) abortOpen() {
	if s.tx != nil {
		s.tx.Abort()
		s.tx = nil
	}
}

func (s *session) why(context.Context, *statement) error {
	if s.lastFailure == nil {
		return s.print("no conflict or rejection so far")
	}
	aborted, is := errors.AsType[*clerk.AbortedError](s.lastFailure)
	if !is {
		return s.print(s.lastFailure.Error())
	}
	verdict := aborted.Verdict
	lines := []string{"reason: " + explain(verdict), fmt.Sprintf("shard: %d", verdict.Shard)}
	for _, key := range verdict.OIDs {
		lines = append(lines, "key: "+s.KeyFormat.Display(key))
	}
	if verdict.Other != (txn.Attempt{}) {
		lines = append(lines, "other transaction: "+verdict.Other.String())
	}
	return s.print(strings.Join(lines, "\n"))
}

func explain(verdict txn.Verdict) string {
	if callopt.IsReserved(verdict) {
		return "another transaction has reserved a key that this one uses"
	}
	switch reason := verdict.Reason; reason {
	case txn.StaleRead:
		return "another transaction changed a key or range after this one had read it"
	case txn.ConflictWithPrepared:
		return "an undecided transaction writes a key that this one read"
	case txn.ReadByLater:
		return "a later transaction has read a key that this one writes"
	default:
		return reason.String()
	}
}

func (s *session) status(_ context.Context, st *statement) error {
	target, state := "keys", "no transaction is open"
	if st.mode.tree {
		target = "tree " + quoteIfUnprintable(s.treeName)
	}
	if s.tx != nil {
		state = "a transaction is open"
	}
	return s.print(target + "; " + state)
}

// echo prints a space after each word, including the last, as metaDR's shell does.
func (s *session) echo(_ context.Context, st *statement) error {
	var text strings.Builder
	for _, word := range st.arguments {
		text.WriteString(quoteIfUnprintable(word) + " ")
	}
	return s.print(text.String())
}

func (s *session) help(_ context.Context, st *statement) error {
	return s.print(describe(st.mode.verbs()) + "\n" + `Quote words as in Go: "two words", "\x00". # starts a comment.`)
}

func (s *session) exit(context.Context, *statement) error {
	s.exited = true
	return nil
}
