package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

const deleteUsers = `delete --key-format text --prefix ("table","users")`

// printedWords is printedCommand without the shell's quotes.
func printedWords(got result, words string) string {
	return strings.ReplaceAll(printedCommand(got, words), "'", "")
}

// putUsers opens a table with a unique index, which creates it if necessary, and writes rows.
func (f *revertFixture) putUsers(rows ...exactRunUser) {
	users, err := table.Open[exactRunUser](f.Context(), f.clerk, table.Definition{
		Name: "users", Key: []string{"ID"},
		Indexes: []table.Index{{Name: "email", Fields: []string{"Email"}, Unique: true}},
	})
	require.NoError(f, err)
	require.NoError(f, f.clerk.Update(f.Context(), func(tx *clerk.Txn) error {
		return users.PutMulti(f.Context(), tx, rows...)
	}))
}

// restoreExactly previews and applies the command that an undo has offered instead of itself.
func (f *revertFixture) restoreExactly(undo result) {
	f.Helper()
	line := printedWords(undo, "exact old state")
	require.NotEmpty(f, line, undo.err)
	require.NotRegexp(f, "--exact|--only-missing", line)
	preview := f.run(line)
	if resume := printedCommand(preview, "to write"); resume != "" {
		f.run(resume)
	} else {
		f.run(line + " --apply")
	}
}

func TestUndoOfADeletedTable(t *testing.T) {
	// Each function deletes the table, and returns the command that previews the undo.
	for name, deleteTable := range map[string]func(*revertFixture) string{
		"history": func(f *revertFixture) string { return printedWords(f.run(deleteUsers), "to undo") },
		"saved delete": func(f *revertFixture) string {
			return printedWords(f.run(deleteUsers+" --save saved"), "to undo")
		},
		"backup": func(f *revertFixture) string {
			f.run("backup copy", deleteUsers)
			f.loseHistory()
			return "revert --all --skip other --backup copy --only-missing"
		},
		"saved plan": func(f *revertFixture) string {
			f.run(printedWords(f.run(deleteUsers), "to undo") + " --save fix")
			f.loseHistory()
			return "revert --resume fix"
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRevertFixtures(t, func(f *revertFixture) {
				f.putUsers(exactRunUser{1, "u1@x"}, exactRunUser{2, "u2@x"})
				old := f.run("put other 2", "export -").out
				undo := deleteTable(f)
				f.putUsers(exactRunUser{20, "u1@x"}, exactRunUser{2, "other@x"})
				newer := f.run("export -").out

				got := execute(f, "", strings.Fields(undo+" --apply")...)
				require.Equal(f, cli.ExitRefused, got.code, got.out)
				require.Regexp(f, "(?s)warning: 4 selected keys .*nothing was written", got.err)
				require.Equal(f, newer, f.run("export -").out)

				preview := f.run(undo)
				require.Regexp(f, "(?s)warning: 4 selected keys .*can then be inconsistent", preview.err)
				require.Contains(f, preview.out, "--apply would be refused")
				require.Regexp(f, `"kept": ?4\b`, f.run(undo+" -o json").out)
				f.restoreExactly(got)
				require.Equal(f, old, f.run("export -").out)
			})
		})
	}
}

func TestUndoOfATableThatWasOnlyReopened(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.putUsers(exactRunUser{1, "u1@x"})
		old := f.run("export -").out
		undo := printedWords(f.run(deleteUsers), "to undo")
		f.putUsers()
		require.Empty(f, f.run(undo).err)
		require.NotContains(f, f.run(undo+" --apply").err, "warning")
		require.Equal(f, old, f.run("export -").out)
	})
}

// wordsWriter collects text, and calls a function at each write that contains some words.
type wordsWriter struct {
	strings.Builder
	words string
	call  func()
}

func (w *wordsWriter) Write(text []byte) (int, error) {
	if strings.Contains(string(text), w.words) {
		w.call()
	}
	return w.Builder.Write(text)
}

func TestLargeUndoReportsARowThatWasWrittenBesideIt(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.putUsers(exactRunUser{1, strings.Repeat("u", 1000)})
		undo := printedWords(f.run(deleteUsers), "to undo") + " --apply --batch-kib 1"
		errs := &wordsWriter{words: "not atomic", call: func() { f.putUsers(exactRunUser{2, "u2@x"}) }}
		code := run(f.Context(), strings.Fields(undo), cli.Streams{Out: io.Discard, Err: errs, Network: network})
		require.Equal(f, cli.ExitRefused, code, errs.String())
		require.Regexp(f, "(?s)warning: 2 selected keys .*may be inconsistent.*exact old state", errs.String())
	})
}

func TestUndoOfADeletedTree(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		nodes, err := tree.New(f.clerk, "t")
		require.NoError(f, err)
		create := func(paths ...string) {
			for _, path := range paths {
				_, err := nodes.Create(f.Context(), path, nil)
				require.NoError(f, err)
			}
		}
		create("/a", "/a/child")
		undo := printedWords(f.run("delete --prefix tree/t/"), "to undo")
		f.run("put tree/t/e/oak/height 30")
		require.Contains(f, f.run(undo).out, "to write the keys")
		create("/a")
		f.fails(undo+" --apply", cli.ExitRefused, "nothing was written")
	})
}

func TestOnlyMissingReportsTheKeptKeys(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "put b 1", "put same 1")
		f.run("revert --all --save fix" + f.at())
		f.run("delete --prefix a --save saved", "put c 1")
		require.Empty(f, f.run("revert --undo saved --only-missing").err)

		// This revert creates a and deletes c. The keys that it has not written are no newer than the state before it.
		f.run("revert --resume fix --replan --save again --apply")
		require.Regexp(f, "^warning: 1 selected keys .*\n  a\n", f.run("revert --undo again --only-missing").err)
		got := f.run("put b 2", "revert --undo again --only-missing --apply")
		require.Regexp(f, "warning: 2 selected keys .*\n  a\n  b\n.*can then be inconsistent", got.err)
		f.requireKeys("a=1 b=2 c=1 same=1")
		f.restoreExactly(got)
		f.requireKeys("b=1 c=1 same=1")
	})
}

func TestExactUndoOfOnlyMissingHasAnExactUndo(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		undo := printedWords(f.run("put k1 old", "delete --prefix k"), "to undo")
		got := f.follow(f.run("put k2 new", undo+" --apply"), "to undo", cli.ExitOK)
		f.requireKeys("k2=new")
		require.Regexp(f, "--apply$", printedCommand(got, "to undo"))
		f.follow(got, "to undo", cli.ExitOK)
		f.requireKeys("k1=old k2=new")
	})
}
