package server

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/replication"
)

// survey returns what viewline status shows, according to the map of a node.
func (f *fleet) survey(i int) []operator.Replica {
	groups := operator.GroupsOf(f.nodes[i].node.router.connected().Map())
	return operator.Survey(f.ctx, groups, DialThrough(f.network, "")...)
}

func (f *fleet) contradictions(i int) uint64 { return f.nodes[i].node.counters()["contradictions"] }

// marked returns the marks in the directory of a node.
func (f *fleet) marked(i int) []string {
	marks, err := filepath.Glob(filepath.Join(f.directory(i), "*", config.DataDirectory, "CONTRADICTION"))
	require.NoError(f, err)
	return marks
}

func (f *fleet) write(key string, nodes ...int) {
	c := f.clerk(clerk.Hooks{}, nodes...)
	require.NoError(f, c.Put(f.ctx, key, []byte("good")))
	require.NoError(f, c.Close())
}

func (f *fleet) has(key string, nodes ...int) bool {
	c := f.clerk(clerk.Hooks{}, nodes...)
	defer c.Close()
	_, err := c.Get(f.ctx, key)
	if err != nil {
		require.ErrorIs(f, err, clerk.ErrNotFound)
	}
	return err == nil
}

func (f *fleet) restart(nodes ...int) {
	for _, i := range nodes {
		f.start(i, 1, 2, 3)
	}
}

func (f *fleet) killRunning() {
	for i := range f.nodes {
		f.kill(i)
	}
}

// rollBack returns the stopped nodes 1 and 2 to their old copies.
func (f *fleet) rollBack() {
	for _, i := range []int{1, 2} {
		require.NoError(f, os.RemoveAll(f.directory(i)))
		require.NoError(f, os.CopyFS(f.directory(i), os.DirFS(f.directory(i)+".old")))
	}
}

// forkHistory leaves node 3 with the only copy of the key "lost", and the others with the key "later". Each history has
// some further elections, so that either can have the later view.
func (f *fleet) forkHistory(firstElections, secondElections int) {
	elect := func(times int, nodes ...int) {
		for range times {
			f.killRunning()
			f.restart(nodes...)
			f.write("other", nodes...)
		}
	}
	f.settle(f.manager(f.found(3)...))
	policy := manage.Policy{Mode: manage.Repair, DeadAfter: 40 * time.Second}
	_, err := f.manager(1).SetPolicy(f.ctx, policy, manage.ChangeOptions{})
	require.NoError(f, err)
	time.Sleep(time.Second)
	f.killRunning()
	for _, i := range []int{1, 2} {
		require.NoError(f, os.CopyFS(f.directory(i)+".old", os.DirFS(f.directory(i))))
	}
	elect(firstElections, 1, 2, 3)
	f.write("lost", 1, 2, 3)
	time.Sleep(3 * time.Second)
	f.killRunning()
	f.rollBack()
	elect(secondElections, 1, 2)
	f.write("later", 1, 2)
	f.restart(3)
	time.Sleep(20 * time.Second)
}

// requireOutvoted checks that only node 3 has stopped its replica of shard 1, and that this is reported.
func (f *fleet) requireOutvoted() {
	f.Helper()
	require.ErrorContains(f, f.shardStatus(3).Failure, "contradicts its group")
	require.NotEmpty(f, f.marked(3))
	require.EqualValues(f, len(f.marked(3)), f.contradictions(3))
	for _, i := range []int{1, 2} {
		require.NoError(f, f.shardStatus(i).Failure)
		require.Empty(f, f.marked(i))
		require.Zero(f, f.contradictions(i))
	}
	assessment := operator.Assess(f.survey(1))
	require.Equal(f, operator.Reduced, assessment.Health, assessment.Sentence)
	require.Contains(f, assessment.Sentence, "on "+f.address(3)+" contradicts its group")
}

func TestTheMajorityContinuesWhicheverHistoryIsLater(t *testing.T) {
	for _, elections := range testutil.Size([][2]int{{4, 1}, {1, 1}}, [][2]int{{4, 1}, {1, 1}, {1, 4}, {2, 2}, {2, 1}}) {
		t.Run(fmt.Sprint(elections), func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				f.forkHistory(elections[0], elections[1])
				f.requireOutvoted()
				require.True(f, f.has("later", 1, 2))
				require.False(f, f.has("lost", 1, 2))
			})
		})
	}
}

// These are the steps of the manual.
func TestAnOperatorReturnsToTheLostWrites(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.forkHistory(1, 2)
		f.killRunning()
		f.rollBack()
		for _, mark := range f.marked(3) {
			require.NoError(f, os.Remove(mark))
		}
		f.restart(3, 1)
		require.True(f, f.has("lost", 1, 3))
		f.restart(2)
		f.settle(f.manager(1, 2, 3))
		require.True(f, f.has("lost", 1, 2, 3))
		require.Zero(f, f.contradictions(3))
	})
}

func TestThePlannerKeepsTheDirectoryUntilAnOperatorRemovesIt(t *testing.T) {
	scenario := func(omitted omit.Set) func(f *fleet) {
		return func(f *fleet) {
			f.adjust = func(o *NodeOptions) { omitted.Apply(o) }
			f.forkHistory(1, 2)
			marks := f.marked(3)
			f.start(4, 1, 2)
			time.Sleep(45 * time.Second)
			f.kill(3)
			f.restart(3)
			time.Sleep(10 * time.Second)
			require.Equal(f, operator.Healthy, operator.Assess(f.survey(1)).Health)
			if omitted != "" {
				require.Empty(f, f.marked(3), "the mutant was not detected")
				return
			}
			require.Equal(f, marks, f.marked(3))
			require.EqualValues(f, len(marks), f.contradictions(3))
			require.Regexp(f, `contradicted its group.*shard-1-\d on `+f.address(3), operator.Assess(f.survey(1)).Sentence)

			for _, mark := range marks {
				require.NoError(f, os.RemoveAll(filepath.Dir(filepath.Dir(mark))))
			}
			time.Sleep(5 * time.Second)
			require.Zero(f, f.contradictions(3))
			require.Equal(f, "Every group can lose 1 replica and go on.", operator.Assess(f.survey(1)).Sentence)
		}
	}
	withRaftInFull(t, provision.StoreLayout{}, scenario(""))
	if omit.Enabled {
		runFleet(t, config.BackendVR, scenario(omit.Of("server.RuleContradictionIsKept")))
	}
}

// corruptingMachine changes the values that it is asked to store, as bad RAM might.
type corruptingMachine struct {
	replication.StateMachine
	replication.FileRestorer
}

func (m corruptingMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	operations = slices.Clone(operations)
	for i, operation := range operations {
		operations[i] = bytes.ReplaceAll(operation, []byte("good"), []byte("evil"))
	}
	return m.StateMachine.Apply(first, operations)
}

// divergeState makes the state of node 3 differ, while it is the primary and runs a version.
func (f *fleet) divergeState(version string, omitted omit.Set) {
	f.adjust = func(o *NodeOptions) { o.Tuning.StateHashEvery = 100 }
	f.settle(f.manager(f.found(3)...))
	require.NoError(f, f.stop(3))
	options := f.options(3, 1, 2, 3)
	options.Node.Version = version
	options.Node.test.wrapMachine = func(m replication.StateMachine) replication.StateMachine {
		return corruptingMachine{m, m.(replication.FileRestorer)}
	}
	require.NoError(f, f.launch(3, options)())
	f.settle(f.manager(1, 2, 3))
	shard := operator.GroupsOf(f.nodes[1].node.router.connected().Map())[1]
	_, err := operator.Transfer(f.ctx, shard, f.nodes[3].node.localOf(1).config.Replica, DialThrough(f.network, "")...)
	require.NoError(f, err)
	c := f.clerk(clerk.Hooks{}, 1, 2, 3)
	for i := range 110 {
		require.NoError(f, c.Put(f.ctx, fmt.Sprint("key", i), []byte("good")))
	}
	time.Sleep(15 * time.Second)
	f.adjust = func(o *NodeOptions) { omitted.Apply(o) }
}

func TestAReplicaWithAnotherStateStopsUntilItIsReplaced(t *testing.T) {
	scenario := func(omitted omit.Set) func(f *fleet) {
		return func(f *fleet) {
			f.divergeState("", omitted)
			f.requireOutvoted()
			value, err := f.clerk(clerk.Hooks{}, 1, 2).Get(f.ctx, "key1")
			require.NoError(f, err)
			require.Equal(f, "good", string(value))

			require.NoError(f, f.stop(3))
			f.restart(3)
			time.Sleep(5 * time.Second)
			if omitted != "" {
				require.NoError(f, f.shardStatus(3).Failure, "the mutant was not detected")
				return
			}
			f.requireOutvoted()

			require.NoError(f, f.stop(3))
			require.NoError(f, os.RemoveAll(filepath.Dir(filepath.Dir(f.marked(3)[0]))))
			f.restart(3)
			f.settle(f.manager(1, 2, 3))
			require.Zero(f, f.contradictions(3))
		}
	}
	onBothBackends(t, provision.StoreLayout{}, scenario(""))
	if omit.Enabled {
		runFleet(t, config.BackendVR, scenario(omit.Of("server.RuleContradictionStaysClosed")))
	}
}

func TestAnotherStateOfAnotherReleaseIsOnlyReported(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.divergeState("9.0.0", "")
		for i := 1; i <= 3; i++ {
			require.NoError(f, f.shardStatus(i).Failure)
			require.EqualValues(f, 1, f.contradictions(i))
		}
		require.Contains(f, operator.DivergenceWarning(f.survey(1)), "hold different data")
	})
}
