package table

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// TestRules runs scenarios that report whether an index has stayed correct.
func TestRules(t *testing.T) {
	run(t, func(f *fixture) {
		for i, test := range []struct {
			rule     omit.Rule
			scenario func(*fixture) bool
		}{
			{"table.RuleReadSchema", writerBeganBeforeIndex},
			{"table.RuleAllCopies", writersUseEveryCopy},
			{"table.RuleDeclared", writerLacksIndex},
			{"table.RuleSameDefinition", definitionChanged},
			{"table.RuleRoundTrip", codecLosesField},
			{"table.RuleUnique", duplicateWritten},
			{"table.RuleOwnEntry", duplicateDeletedDuringBuild},
			{"table.RuleReady", queryDuringBuild},
			{"table.RuleBackfillReads", rowChangedDuringBackfill},
			{"table.RuleUniqueInBatch", duplicatesInOneBatch},
			{"table.RuleSameBuild", builderOutlivesIndex},
			{"table.RuleAheadExpectsCursor", batchAheadOfTheCursor},
			{"table.RuleAheadExpectsSchema", indexDroppedBeforeBatch},
			{"table.RuleFreshID", indexAddedDuringDrop},
			{"table.RuleOneWritePerRow", rowRepeatedInBatch},
			{"table.RuleMissReadsSchema", lookupAfterRebuild},
			{"table.RuleStoredOptional", nilInRequiredField},
			{"table.RuleSampledNames", oldTableRetagged},
			{"table.RuleSearchEntry", unreadableRowDeleted},
			{"table.RuleSearchReadsCursor", unreadableRowDeletedDuringBackfill},
			{"table.RuleRowVersion", olderProgramWrites},
			{"table.RuleFieldsKept", fieldRenamed},
			{"table.RuleTextKept", widerNumberRewritten},
			{"table.RuleInexactInList", elementWithWiderNumberChanged},
			{"table.RuleSameAfterMerge", pointerWithUnknownFieldCleared},
			{"table.RuleUniqueReady", duplicateWrittenBeforeBuild},
			{"table.RuleRaisedFirst", tableRecreatedWithoutVersion},
			{"table.RuleRewriteReads", rowChangedDuringRewrite},
		} {
			f.name, f.omitted = fmt.Sprint("with ", i), ""
			assert.True(f, test.scenario(f), f.name)
			if omit.Enabled {
				f.name, f.omitted = fmt.Sprint("without ", i), omit.Of(test.rule)
				assert.False(f, test.scenario(f), f.name)
			}
		}
	})
}

// unindexed stores rows, and returns the table with an index that has not been built.
func (f *fixture) unindexed(index Index, rows ...user) *Table[user] {
	require.NoError(f, put(f, f.open(), rows...))
	return f.open(index)
}

func writerBeganBeforeIndex(f *fixture) bool {
	users, tx := f.unindexed(byAge), f.clerk.Begin()
	require.NoError(f, users.Put(f.ctx, tx, user{ID: 1}))
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	_, _ = tx.Commit(f.ctx)
	return f.verify() == nil
}

func writersUseEveryCopy(f *fixture) bool {
	users := f.unindexed(byAge)
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	require.NoError(f, put(f, users, someUsers(100)...))
	return f.verify() == nil
}

func writerLacksIndex(f *fixture) bool {
	users, old := f.open(byAge), f.open()
	require.NoError(f, put(f, users, user{ID: 1}))
	require.Equal(f, []int{1}, f.ids(old, Query{}), "it can still read")
	putErr, deleteErr := put(f, old, user{ID: 2}), remove(f, old, 1)
	return f.verify() == nil && errors.Is(putErr, ErrMismatch) && errors.Is(deleteErr, ErrMismatch)
}

func definitionChanged(f *fixture) bool {
	f.open(byAge)
	for _, index := range []Index{{"age", []string{"City"}, false}, {"age", []string{"Age"}, true}} {
		changed := f.open(index)
		_, queryErr := list(f, changed, Query{Index: "age"})
		for _, err := range []error{queryErr, put(f, changed, user{}), changed.BuildIndex(f.ctx, "age")} {
			if f.verify() != nil || !errors.Is(err, ErrMismatch) {
				return false
			}
		}
	}
	return true
}

func codecLosesField(f *fixture) bool {
	users := f.open(Index{Name: "draft", Fields: []string{"Draft"}})
	err := put(f, users, user{ID: 1, Draft: "lost"})
	require.NoError(f, remove(f, users, 1))
	return f.verify() == nil && errors.Is(err, ErrInvalid)
}

func duplicateWritten(f *fixture) bool {
	users := f.open(byEmail)
	err := put(f, users, user{ID: 1, Email: new("a")}, user{ID: 2, Email: new("a")})
	return f.verify() == nil && errors.Is(err, ErrDuplicate)
}

func duplicateDeletedDuringBuild(f *fixture) bool {
	users := f.unindexed(byEmail, append(someUsers(batchRowsMax), user{ID: 999, Email: new("0")})...)
	err := users.BuildIndex(f.ctx, "email")
	require.ErrorIs(f, err, ErrDuplicate)
	require.Regexp(f, `row \(0\) .* row \(999\) .* "email"`, err.Error())
	require.NoError(f, remove(f, users, 999))
	require.NoError(f, users.BuildIndex(f.ctx, "email"))
	return f.verify() == nil
}

func queryDuringBuild(f *fixture) bool {
	users := f.unindexed(byAge, user{})
	f.beginBuild(users, "age")
	_, err := list(f, users, Query{Index: "age"})
	return errors.Is(err, ErrIndexNotReady)
}

func rowChangedDuringBackfill(f *fixture) bool {
	users := f.unindexed(byAge, user{Age: 1})
	b, tx := f.beginBuild(users, "age"), f.clerk.Begin()
	_, err := users.core.continueBuild(f.ctx, tx, b)
	require.NoError(f, err)
	require.NoError(f, put(f, users, user{Age: 2}))
	require.NoError(f, f.verify()) // its reads force the backfill to commit after the write
	_, _ = tx.Commit(f.ctx)
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	return f.verify() == nil
}

func duplicatesInOneBatch(f *fixture) bool {
	users := f.unindexed(byEmail, user{ID: 1, Email: new("a")}, user{ID: 2, Email: new("a")})
	err := users.BuildIndex(f.ctx, "email")
	return f.verify() == nil && errors.Is(err, ErrDuplicate)
}

func builderOutlivesIndex(f *fixture) bool {
	users := f.unindexed(byAge)
	stale := f.beginBuild(users, "age")
	require.NoError(f, users.DropIndex(f.ctx, "age"))
	require.NoError(f, put(f, users, user{}))
	f.beginBuild(users, "age")
	_, err := f.continueBuild(users, stale)
	return f.verify() == nil && errors.Is(err, ErrIndexNotReady)
}

// planAheadFrom returns the transaction of the batch at a cursor, before its commit.
func (f *fixture) planAheadFrom(users *Table[user], b build, cursor []byte) *clerk.Txn {
	_, encodedSchema, isBuilding := users.core.readProgress(f.ctx, b)
	require.True(f, isBuilding)
	read := make(chan aheadBatch, 1)
	users.core.readAhead(f.ctx, new(callopt.Pipeline), cursor, b.end, read)
	batch := <-read
	require.NoError(f, users.core.planAhead(f.ctx, b, batch, encodedSchema))
	return batch.tx
}

func batchAheadOfTheCursor(f *fixture) bool {
	users := f.unindexed(byAge, someUsers(2)...)
	tx := f.planAheadFrom(users, f.beginBuild(users, "age"), []byte(users.core.rowPrefix+f.pack(1)))
	_, _ = tx.Commit(f.ctx)
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	return f.verify() == nil
}

func indexDroppedBeforeBatch(f *fixture) bool {
	users := f.unindexed(byAge, someUsers(2)...)
	tx := f.planAheadFrom(users, f.beginBuild(users, "age"), nil)
	require.NoError(f, users.DropIndex(f.ctx, "age"))
	_, _ = tx.Commit(f.ctx)
	return len(f.stored(f.clerk.Begin(), "index")) == 0
}

func indexAddedDuringDrop(f *fixture) bool {
	users := f.open(byAge)
	require.NoError(f, put(f, users, user{Age: 1}))
	_, err := users.core.unregister(f.ctx, "age")
	require.NoError(f, err)
	require.NoError(f, put(f, users, user{Age: 2}))
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	correct := f.verify() == nil
	require.NoError(f, f.open().DropIndex(f.ctx, "age"))
	require.NoError(f, f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		require.Empty(f, f.stored(s, "index"), "the remains of the interrupted drop")
		return nil
	}))
	return correct
}

func rowRepeatedInBatch(f *fixture) bool {
	users := f.open(byEmail)
	require.NoError(f, putMulti(f, users, user{ID: 1, Email: new("a")}, user{ID: 1, Email: new("b")}))
	return f.verify() == nil
}

func lookupAfterRebuild(f *fixture) bool {
	users, other := f.open(byEmail), f.open(byEmail)
	require.NoError(f, put(f, other, someUsers(1)...))
	require.NoError(f, other.DropIndex(f.ctx, "email"))
	require.NoError(f, other.BuildIndex(f.ctx, "email"))
	_, err := getBy(f, users, "email", "0")
	return err == nil
}

func nilInRequiredField(f *fixture) bool {
	type changed struct {
		ID  int
		Age *int
	}
	f.open(byAge)
	require.NoError(f, put(f, open[changed](f, f.definition(byAge)), changed{ID: 1}))
	return f.verify() == nil
}

func oldTableRetagged(f *fixture) bool {
	type changed struct {
		ID  int
		Age int `json:"years"`
	}
	require.NoError(f, put(f, f.open(byAge), someUsers(2)...))
	t := f.open(byAge)
	f.forgetJSONNames()
	retagged, err := newRowStore(f.clerk, reflect.TypeFor[changed](), f.definition(byAge))
	require.NoError(f, err)
	f.omitted.Apply(retagged)
	s, err := t.core.readSchema(f.ctx, f.clerk.Begin())
	require.NoError(f, err)
	err = retagged.recordJSONNames(f.ctx, s)
	return f.verify() == nil && errors.Is(err, ErrMismatch)
}

// narrowUser cannot hold the age of oldUser.
type narrowUser struct {
	ID  int
	Age int8
}

func oldUser() user { return user{ID: 1, Age: 1000} }

func unreadableRowDeleted(f *fixture) bool {
	require.NoError(f, put(f, f.open(byAge), oldUser()))
	require.NoError(f, remove(f, open[narrowUser](f, f.definition(byAge)), 1))
	return f.verify() == nil
}

func unreadableRowDeletedDuringBackfill(f *fixture) bool {
	users, tx := f.unindexed(byAge, oldUser()), f.clerk.Begin()
	f.beginBuild(users, "age")
	require.NoError(f, open[narrowUser](f, f.definition(byAge)).Delete(f.ctx, tx, 1))
	_, err := f.continueBuild(users, f.beginBuild(users, "age"))
	require.NoError(f, err)
	_, _ = tx.Commit(f.ctx)
	require.NoError(f, users.BuildIndex(f.ctx, "age"))
	return f.verify() == nil
}

func olderProgramWrites(f *fixture) bool {
	older, tx := openVersion[narrowUser](f, 0), f.clerk.Begin()
	require.NoError(f, older.Put(f.ctx, tx, narrowUser{ID: 2}))
	require.NoError(f, put(f, openVersion[user](f, 1), user{ID: 1, Notes: "new"}))
	_, err := tx.Commit(f.ctx)
	require.ErrorIs(f, err, clerk.ErrAborted, "it began before the table had the version")
	return errors.Is(put(f, older, narrowUser{ID: 1}), ErrMismatch)
}

func fieldRenamed(f *fixture) bool {
	type changed struct {
		ID      int
		Comment string
	}
	require.NoError(f, put(f, openVersion[user](f, 1), user{ID: 1, Notes: "old"}))
	require.NoError(f, put(f, openVersion[changed](f, 2), changed{ID: 1}))
	row, err := get(f, f.open(), 1)
	return err == nil && row.Notes == "old"
}

func widerNumberRewritten(f *fixture) bool {
	rows := open[rich](f, f.definition())
	require.NoError(f, f.clerk.Put(f.ctx, rows.core.rowPrefix+f.pack(1), []byte(`{"ID":1,"Float":1234567.89}`)))
	require.NoError(f, put(f, rows, rich{ID: 1, Float: 1234567.89, Size: 1}))
	return f.stored(f.clerk.Begin(), "row")[f.pack(1)] == `{"ID":1,"Float":1234567.89,"size":1}`
}

func elementWithWiderNumberChanged(f *fixture) bool {
	rows := open[rich](f, f.definition())
	require.NoError(f, f.clerk.Put(f.ctx, rows.core.rowPrefix+f.pack(1), []byte(`{"ID":1,"Slice":[{"F":1234567.89}]}`)))
	return errors.Is(put(f, rows, rich{ID: 1, Slice: []part{{A: 1, F: 1234567.89}}}), ErrMismatch)
}

func pointerWithUnknownFieldCleared(f *fixture) bool {
	rows := open[rich](f, f.definition())
	require.NoError(f, f.clerk.Put(f.ctx, rows.core.rowPrefix+f.pack(1), []byte(`{"ID":1,"Pointer":{"X":1}}`)))
	return errors.Is(put(f, rows, rich{ID: 1}), ErrMismatch)
}

func duplicateWrittenBeforeBuild(f *fixture) bool {
	users := f.unindexed(byEmail, user{ID: 1, Email: new("a")})
	return errors.Is(put(f, users, user{ID: 2, Email: new("a")}), ErrIndexNotReady)
}

func tableRecreatedWithoutVersion(f *fixture) bool {
	newer := openVersion[user](f, 1)
	_, err := f.clerk.DeleteRange(f.ctx, tuplesUnder(f.pack("table", f.name)))
	require.NoError(f, err)
	older := openVersion[narrowUser](f, 0)
	require.NoError(f, put(f, newer, user{ID: 1, Notes: "new"}))
	return errors.Is(put(f, older, narrowUser{ID: 1}), ErrMismatch)
}

func rowChangedDuringRewrite(f *fixture) bool {
	users, calls := f.open(byAge), 0
	require.NoError(f, put(f, users, user{ID: 1}))
	_, _, err := users.Rewrite(f.ctx, Query{}, func(row user) (user, error) {
		if calls++; calls == 1 {
			require.NoError(f, put(f, users, user{ID: 1, Notes: "concurrent"}))
		}
		return birthday(row)
	})
	require.NoError(f, err)
	row, err := get(f, users, 1)
	return err == nil && row == user{ID: 1, Age: 1, Notes: "concurrent"}
}
