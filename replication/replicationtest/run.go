package replicationtest

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

// testCase is one test of the suite.
type testCase struct {
	name string
	run  func(t T, b Backend)
}

// cases returns all cases for a backend.
func (b Backend) cases() []testCase {
	return append(processes(), b.inProcess()...) // the slowest cases start first
}

// inProcess returns the cases that start no process.
func (b Backend) inProcess() []testCase {
	all := slices.Concat(withAndWithoutBatching(tapir()), goVR(), duke(), contract())
	if !b.lacks(Reconfigurer) {
		all = append(all, reconfigurer()...)
	}
	if !b.lacks(StaleReader) {
		all = append(all, staleReader()...)
	}
	if b.Files {
		all = append(all, files()...)
	}
	all = append(all, testCase{"OptionalInterfaces", optionalInterfaces})
	return all
}

// tapir returns the cases modelled on TAPIR's tests of Viewstamped Replication.
func tapir() []testCase {
	return []testCase{
		{"OneOperation", oneOperation},
		{"UnloggedRead", unloggedRead},
		{"UnloggedReadTimesOut", unloggedReadTimesOut},
		{"ManyOperations", manyOperations},
		{"FailedReplica", failedReplica},
		{"StateTransfer", stateTransfer},
		{"FailedPrimary", failedPrimary},
		{"DroppedReply", droppedReply},
		{"DroppedReplyThenFailedPrimary", droppedReplyThenFailedPrimary},
		{"ManyClients", manyClients},
		{"Stress", stress},
	}
}

// withAndWithoutBatching returns each case twice: with the backend's batching, and with one message per operation.
func withAndWithoutBatching(cases []testCase) (both []testCase) {
	for _, c := range cases {
		both = append(both, testCase{c.name + "/batched", c.run}, testCase{c.name + "/unbatched", func(t T, b Backend) {
			b.batchMax = 1
			c.run(t, b)
		}})
	}
	return both
}

// goVR returns the cases modelled on Go-VR's tests.
func goVR() []testCase {
	return []testCase{
		{"GroupsOfEverySize", groupsOfEverySize},
		{"RequestsToBackups", requestsToBackups},
		{"ConsecutivePrimaryFailures", consecutivePrimaryFailures},
		{"SmallestQuorum", smallestQuorum},
		{"PartitionedPrimary", partitionedPrimary},
		{"DeafPrimary", primaryReceivesNothing},
		{"RestartOfAll", restartOfAll},
		{"CatchingUpByEntries", catchingUpByEntries},
		{"CatchingUpByCheckpoint", catchingUpByCheckpoint},
	}
}

// duke returns the cases modelled on the Duke report.
func duke() []testCase {
	return []testCase{
		{"ElectionThatFailsAndTheNext", failedElection},
		{"ElectionsThatFailAgainAndAgain", repeatedFailedElections},
		{"SeveralCandidatesAtOnce", severalCandidates},
		{"SleepingMemberCatchesUp", delayedBackup},
		{"SleepingPrimary", delayedPrimary},
	}
}

// contract returns the cases for the rest of the contract.
func contract() []testCase {
	return []testCase{
		{"ViewsOnlyRise", viewsIncrease},
		{"OperationsAreBoundToTheirView", boundToTheirView},
		{"ReadBarrierSeesWhatWasAcknowledged", readBarrierIsLinearizable},
		{"CrashOfEach", crashOfEach},
		{"CrashOfAll", crashOfAll},
		{"TooLarge", tooLarge},
		{"Overload", overload},
		{"AfterClose", afterClose},
		{"CloseWithOperationsWaiting", closeWithOperationsWaiting},
		{"ReadBarriersShareARound", readsShareARound},
		{"ReadBarriersDuringAPartition", readsDuringAPartition},
		{"TransferPrimary", transferPrimary},
		{"TransferPrimaryUnderLoad", transferUnderLoad},
		{"TransferPrimaryIsRefused", transferIsRefused},
		{"TransferPrimaryToOneThatIsCut", transferToPartitionedReplica},
		{"TransferPrimaryToOneThatSleeps", transferToDelayedReplica},
		{"TransferPrimaryToOneThatLags", transferToLaggingReplica},
		{"TransferPrimaryIsGivenUp", canceledTransfer},
		{"CheckpointNow", checkpointNow},
		{"CheckpointsUnderLoad", checkpointsUnderLoad},
		{"RestartFromACheckpoint", restartFromACheckpoint},
		{"FetchOfMegabytesUnderLoad", fetchUnderLoad},
		{"FetchThatBreaks", interruptedFetch},
		{"TailAboveTheCheckpoint", tailAboveTheCheckpoint},
		{"TailAboveTheCheckpointAfterACrash", tailAboveTheCheckpointAfterACrash},
		{"SessionsOverCrashes", requestsOnce},
		{"SessionsAcrossCheckpoints", requestsOnceAcrossCheckpoints},
		{"WindowOfASession", windowOfASession},
		{"DroppedSession", droppedSession},
	}
}

// processes returns the cases with separate processes, which are paused (SIGSTOP) and killed (SIGKILL).
func processes() []testCase {
	return []testCase{
		{"ProcessOfThePrimaryStandsStill", pausedPrimary},
		{"ProcessOfABackupStandsStill", pausedBackup},
		{"ProcessesOfAMajorityStandStill", pausedMajority},
		{"ProcessOfEachIsKilledUnderLoad", killedUnderLoad},
		{"ProcessesOfPrimariesAreKilledUnderLoad", killedPrimaries},
		{"ProcessesOfAllAreKilled", killedAll},
	}
}

// reconfigurer returns the cases for replication.Reconfigurer.
func reconfigurer() []testCase {
	return []testCase{
		{"AddAMember", addAMember},
		{"RemoveABackup", removeABackup},
		{"ReplaceABackup", replaceABackup},
		{"ReplaceThePrimary", replaceThePrimary},
		{"ThreeToFiveAndBack", threeToFiveAndBack},
		{"FiveToThreeToOne", fiveToThreeToOne},
		{"GrowingFromOne", growingFromOne},
		{"ALearnerOutlivesItsContacts", addALearnerWhoseContactsHaveLeft},
		{"EverybodyIsReplacedUnderLoad", replaceAllMembers},
		{"RestartsFindTheNewestEpoch", restartsFindTheNewestEpoch},
		{"MemberThatWasAway", memberMissesEpochs},
		{"LaterLifeOfAMember", newIncarnation},
		{"NewcomerThatIsNotReady", learnerNotReady},
		{"ChangeThatWouldLoseTheQuorum", changeWithoutQuorum},
		{"MalformedChanges", malformedChanges},
		{"TwoChangesAtOnce", concurrentChanges},
		{"ChangeThatIsUnderWay", changeInProgress},
		{"ChangeThatIsGivenUp", canceledChange},
		{"DryRun", dryRun},
		{"ChangeWithACrashOfThePrimary", changeWithACrash},
	}
}

// staleReader returns the cases for replication.StaleReader.
func staleReader() []testCase {
	return []testCase{
		{"StaleReadsOfNoAge", staleReadsWithZeroBound},
		{"StaleReadsAreRefused", staleReadsAreRefused},
		{"StaleReadsSeeWhatWasAcknowledged", staleReadsMeetBound},
	}
}

// files returns the cases for replication.FileSnapshot.
func files() []testCase {
	return []testCase{
		{"FilesSurviveRestarts", filesSurviveRestarts},
		{"UnchangedFilesAreKept", unchangedFilesAreKept},
		{"UnusedFilesAreRemoved", unusedFilesAreRemoved},
		{"FilesReachALaggingReplica", filesReachALaggingReplica},
		{"FilesReachANewMember", filesReachANewMember},
		{"CheckpointDuringAFetchOfFiles", checkpointDuringAFetch},
		{"InterruptedFetchOfFiles", interruptedFetchOfFiles},
		{"FailingWriteFiles", failingWriteFiles},
		{"FilesNeedAFileRestorer", filesNeedARestorer},
	}
}

// Run runs every case of the suite for a backend, in real time.
func Run(t *testing.T, b Backend) { b.run(t, b.cases(), inRealTime) }

// RunVirtual runs the cases that start no process, each in a testing/synctest bubble, so that their timeouts do not depend on
// the speed of the machine. The backend must not wait for sockets or other processes.
func RunVirtual(t *testing.T, b Backend) { b.run(t, b.inProcess(), synctest.Test) }

// RunProcesses runs the cases that RunVirtual leaves out.
func RunProcesses(t *testing.T, b Backend) { b.run(t, processes(), inRealTime) }

func inRealTime(t *testing.T, test func(*testing.T)) { test(t) }

func (b Backend) run(t *testing.T, cases []testCase, clock func(*testing.T, func(*testing.T))) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			clock(t, func(t *testing.T) { c.run(t, b) })
		})
	}
}

func (b Backend) lacks(name Interface) bool { return slices.Contains(b.Lacks, name) }

// optionalInterfaces checks that Backend.Lacks and Backend.Files are correct.
func optionalInterfaces(t T, b Backend) {
	g := newGroup(t, b, 1, Options{})
	usesFiles := newFileGroup(t, b, 0).checkpointAfter(0, 1, 1).bytes > 0
	require.Equal(t, b.Files, usesFiles, "Backend.Files is wrong")
	_, reconfigures := g.replicas[0].(replication.Reconfigurer)
	require.NotEqual(t, b.lacks(Reconfigurer), reconfigures, "Backend.Lacks is wrong about Reconfigurer")
	_, reads := g.replicas[0].(replication.StaleReader)
	require.NotEqual(t, b.lacks(StaleReader), reads, "Backend.Lacks is wrong about StaleReader")
	for _, each := range b.Lacks {
		require.Contains(t, []Interface{Reconfigurer, StaleReader}, each, "Backend.Lacks names an interface that is not optional")
	}
}
