package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/txn"
)

// TestExactRevertKeepsInvariants follows the printed commands of a revert and its undos, beside transfers and writers
// of a table, with interruptions, failovers and a move.
func TestExactRevertKeepsInvariants(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	search.RunSerially(t, search.Sample(0, testutil.Size[uint64](1, 6)), func(t *testing.T, seed uint64) {
		for i, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
			testutil.RunVirtual(t, backend, func(t *testing.T) {
				f := newRevertFixture(t, cluster.Options{Backend: backend, Replicas: 3, Coordinators: 3})
				r := &exactRun{revertRun: &revertRun{f, rand.New(rand.NewPCG(seed, uint64(i)))}}
				r.isAtomic = (int(seed)+i)%2 == 0
				r.check()
			})
		}
	})
}

const exactRunRows = 30

type exactRunUser struct {
	ID    int
	Email string
}

// exactRun is one seed of TestExactRevertKeepsInvariants.
type exactRun struct {
	*revertRun
	isAtomic bool
	users    *table.Table[exactRunUser]
	writer   *clerk.Clerk
	// written has the timestamp of the writer's last commit on each key.
	written map[string]txn.Timestamp
	// isInDoubt is set if an interrupted command may still commit.
	isInDoubt bool
}

func (r *exactRun) setUp() {
	r.run("upgrade --moves")
	r.written = map[string]txn.Timestamp{}
	r.writer = clustertest.ClerkWith(r, r.cluster, clerk.Options{Hooks: clerk.Hooks{Committed: func(c clerk.Committed) {
		for _, write := range c.Writes {
			r.written[write.OID] = c.Attempt.TS
		}
	}}})
	var err error
	r.users, err = table.Open[exactRunUser](r.Context(), r.writer, table.Definition{
		Name: "users", Key: []string{"ID"},
		Indexes: []table.Index{{Name: "email", Fields: []string{"Email"}, Unique: true}},
	})
	require.NoError(r, err)
}

// work commits transfers, which keep the sum of all accounts at 0, and changes of rows.
func (r *exactRun) work(random *rand.Rand, transactions int) {
	for range transactions {
		kind := random.IntN(4)
		first := random.IntN(exactRunRows)
		second := random.IntN(exactRunRows)
		err := r.writer.Update(r.Context(), func(tx *clerk.Txn) error {
			switch kind {
			case 0:
				return r.users.Delete(r.Context(), tx, first)
			case 1:
				return r.users.Put(r.Context(), tx, exactRunUser{first, fmt.Sprintf("%0100d", second)})
			default:
				return errors.Join(tx.Add(runKey(first), -7), tx.Add(runKey(second), 7))
			}
		})
		if !errors.Is(err, table.ErrDuplicate) {
			assert.NoError(r, err)
		}
	}
}

func (r *exactRun) requireInvariants() {
	require.NoError(r, r.writer.View(r.Context(), func(s *clerk.Snapshot) error {
		sum := 0
		for account, err := range s.Scan(r.Context(), clerk.Prefix("k"), clerk.ScanOptions{}) {
			require.NoError(r, err)
			balance, err := strconv.Atoi(string(account.Value))
			require.NoError(r, err)
			sum += balance
		}
		require.Zero(r, sum)
		rows, err := r.users.List(r.Context(), s, table.Query{})
		require.NoError(r, err)
		indexed, err := r.users.List(r.Context(), s, table.Query{Index: "email"})
		require.NoError(r, err)
		require.ElementsMatch(r, rows, indexed)
		return nil
	}))
}

// versions returns the version of each key that the writer has not written last.
func (r *exactRun) versions() map[string]txn.Timestamp {
	versions := map[string]txn.Timestamp{}
	_, objects := r.snapshot()
	for _, object := range objects {
		if object.Version != r.written[object.OID] {
			versions[object.OID] = object.Version
		}
	}
	return versions
}

// disturb runs a command, possibly beside a writer, and possibly with an interrupt.
func (r *exactRun) disturb(line string) result {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	drawDelay := func() time.Duration { return time.Duration(r.random.IntN(30<<r.random.IntN(8))) * time.Millisecond }
	if r.random.IntN(3) == 0 {
		defer time.AfterFunc(drawDelay(), cancel).Stop()
	}
	var writers sync.WaitGroup
	defer writers.Wait()
	if r.random.IntN(2) == 0 {
		delay := drawDelay()
		random := rand.New(rand.NewPCG(r.random.Uint64(), 0))
		writers.Go(func() {
			time.Sleep(delay)
			r.work(random, 2)
		})
	}
	var out, errs bytes.Buffer
	streams := cli.Streams{In: strings.NewReader(""), Out: &out, Err: &errs, Network: network}
	code := run(ctx, strings.Fields(line), streams)
	r.Log(line, "->", code)
	return result{code, out.String(), errs.String()}
}

// finish applies a previewed plan, and follows the advice of each failure until a command succeeds.
func (r *exactRun) finish(preview result) result {
	for {
		line := printedCommand(preview, "to write")
		if line == "" {
			require.Contains(r, preview.out, "no key differs")
			return preview
		}
		before := r.versions()
		got := r.disturb(line)
		switch got.code {
		case cli.ExitOK:
			return got
		case cli.ExitInterrupted:
			r.isInDoubt = r.isInDoubt || !strings.Contains(got.err, "has written no key")
			continue
		}
		require.Equal(r, cli.ExitRefused, got.code, got.err)
		if r.isAtomic && !r.isInDoubt {
			require.Subset(r, before, r.versions(), "nothing was written")
		}
		if strings.Contains(got.err, "to finish") { // a failover has outlasted the history
			continue
		}
		advice := "(?:to plan again|to plan the rest|the later changes)"
		if strings.Contains(got.err, "the way back") && r.random.IntN(2) == 0 {
			advice = "the way back"
		}
		preview = r.follow(got, advice, cli.ExitOK)
	}
}

func (r *exactRun) check() {
	r.setUp()
	r.work(r.random, 60)
	line := "revert --all --save fix" + r.at()
	if !r.isAtomic {
		line += " --batch-kib 1"
	}
	r.work(r.random, 60)
	preview := r.run(line)
	require.Equal(r, r.isAtomic, strings.Contains(preview.out, "fits one transaction"))
	defer r.startFaults()()
	for round := range 4 {
		done := r.finish(preview)
		r.requireInvariants()
		undo := printedCommand(done, "to undo")
		if undo == "" {
			return
		}
		preview = r.run(strings.Replace(undo, "--apply", fmt.Sprint("--save undo", round), 1))
		if strings.Contains(preview.out, "stop their writers") {
			preview = r.follow(preview, "stop their writers", cli.ExitOK)
		}
	}
}
