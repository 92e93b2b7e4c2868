package clerk_test

import (
	"fmt"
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
)

const (
	jobPrefix              = "job/"
	jobWorkers, jobsOfEach = 16, 5
	firstJob               = 1000
)

func jobKey(number int) string { return fmt.Sprint(jobPrefix, number) }

func addJobs(t *testing.T, k *clerk.Clerk) {
	require.NoError(t, k.Update(t.Context(), func(tx *clerk.Txn) (err error) {
		for i := 0; i < jobWorkers*jobsOfEach && err == nil; i++ {
			err = tx.Put(jobKey(firstJob+i), nil)
		}
		return err
	}))
}

// withJob passes the first job that has no value to a function.
func withJob(options clerk.ScanOptions, use func(r turnRun, key string) error) action {
	return func(r turnRun) error {
		for job, err := range r.tx.Scan(r.ctx, clerk.Prefix(jobPrefix), options) {
			if err != nil {
				return err
			}
			if len(job.Value) == 0 {
				return use(r, job.OID)
			}
		}
		return nil
	}
}

func deleteJob(r turnRun, key string) error { return r.tx.Delete(key) }

func markJob(r turnRun, key string) error { return write(key)(r) }

func getAndDeleteJob(r turnRun, key string) error {
	if _, err := r.tx.Get(r.ctx, key); err != nil {
		return err
	}
	return r.tx.Delete(key)
}

func appendJob(r turnRun, last string) error {
	number, err := strconv.Atoi(strings.TrimPrefix(last, jobPrefix))
	if err != nil {
		return err
	}
	return r.tx.Put(jobKey(number+1), nil)
}

func takeFirstJob() action { return withJob(clerk.ScanOptions{Limit: 1}, deleteJob) }

// runWorkers makes each worker call a function a few times. It returns the runs per call, and the time per call.
func (s *turnStage) runWorkers(function action) (runs float64, turn time.Duration) {
	const calls = jobWorkers * jobsOfEach
	var workers sync.WaitGroup
	var mu sync.Mutex
	began := time.Now()
	for range jobWorkers {
		workers.Go(func() {
			for range jobsOfEach {
				call := s.commit(s.start(s.own, 0, function))
				mu.Lock()
				runs += float64(call.runs) / calls
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return runs, time.Since(began) / calls
}

// The harm is the number of runs per call.
func TestRetriesExpectToWriteInTheirRange(t *testing.T) {
	play := func(s *turnStage) float64 {
		addJobs(s.t, s.own)
		runs, _ := s.runWorkers(withJob(clerk.ScanOptions{Limit: 1, KeysOnly: true}, getAndDeleteJob))
		return runs
	}
	playTurnScenarios(t, []turnScenario{{"first key", play, 2.5, rules("control.RuleRetryExpectsItsWrites")}})
}

func TestFunctionsWhoseScanChoosesTheirKeyTakeTurns(t *testing.T) {
	tests := []struct {
		name         string
		shards       int
		function     action
		isConsistent bool
		turnMax      time.Duration
	}{
		{name: "first key", shards: 4, function: takeFirstJob(), turnMax: 7 * ms},
		{name: "one shard", shards: 1, function: takeFirstJob(), turnMax: 5 * ms},
		{name: "consistent reads", shards: 2, function: takeFirstJob(), isConsistent: true, turnMax: 13 * ms},
		{name: "slow function", shards: 1, function: inOrder(takeFirstJob(), think(150*ms)), turnMax: 165 * ms},
		{name: "first free key", shards: 2, function: withJob(clerk.ScanOptions{}, markJob), turnMax: 7 * ms},
		{
			name: "after the last key", shards: 2, turnMax: 7 * ms,
			function: withJob(clerk.ScanOptions{Limit: 1, Reverse: true}, appendJob),
		},
	}
	for _, test := range tests {
		for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
			t.Run(test.name+"/"+backend, func(t *testing.T) {
				options := cluster.Options{Shards: test.shards, Coordinators: 1, Replicas: 1, Backend: backend}
				clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
					k := clustertest.ClerkWith(t, c, clerk.Options{ConsistentReads: test.isConsistent})
					s := &turnStage{t: t, own: k}
					addJobs(t, s.own)
					runs, turn := s.runWorkers(test.function)
					t.Logf("%.2f runs per call, and a turn of %v", runs, turn)
					assert.Less(t, runs, 2.25)
					assert.Less(t, turn, test.turnMax)
				})
			})
		}
	}
}
