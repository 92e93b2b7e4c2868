package cluster

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

var recordSeeds = flag.Uint64("record", 0, "the seeds for each format, with which TestRecordOldLogs records")

// TestRecordOldLogs simulates clusters in each earlier format, and keeps a few logs that together have every kind of
// operation, verdict and final state that has occurred. The stored ones are from -record 315.
func TestRecordOldLogs(t *testing.T) {
	if *recordSeeds == 0 {
		t.Skip("needs -record")
	}
	for format := uint32(1); format <= lastRecordedFormat; format++ {
		var candidates []candidateLog
		for seed := range *recordSeeds {
			for _, log := range simulateLogs(t, seed, paramsInFormat(seed, format)) {
				candidates = append(candidates, candidatesOf(t, format, log)...)
			}
		}
		logs := coverTraits(candidates)
		for i := range logs {
			logs[i] = replayed(t, logs[i])
		}
		writeRecording(t, format, logs)
	}
}

// paramsInFormat draws a profile that a format can serve. Every fifth cluster is upgraded under load.
func paramsInFormat(seed uint64, format uint32) Params {
	profiles := []func(*Params){failovers, inDoubt, lateRequests, forgottenOutcomes, rawClients, tightHorizons, fullShards}
	if format >= history.FormatAtomicOps {
		profiles = append(profiles, atomicOps, expiryInFailover, chains, atomicChains, brokenChains, deletesInDoubt)
	}
	if format >= history.FormatMoves {
		profiles = slices.Concat(profiles, moveProfiles(), moveProfiles())
	}
	p := DrawBaseParams(seed)
	profiles[seed%uint64(len(profiles))](&p)
	if format < history.FormatScans {
		format1(&p)
	}
	p.Format = format
	if virtual.NewRandom(seed, 109).Below(5) == 0 {
		p.Upgrade = max(p.Trouble/2, time.Millisecond)
	}
	return p
}

// simulateLogs runs a seed, and returns the logs of its groups without their results.
func simulateLogs(t *testing.T, seed uint64, p Params) (logs []recordedLog) {
	c := newCluster(seed, p, virtual.Options{Seed: seed, Network: p.Network, Codec: wire.BytesCodec{}, StepsMax: stepsMax})
	defer c.world.Close()
	c.run()
	require.Empty(t, c.problems, "format %d, seed %d", p.Format, seed)
	for _, g := range c.groups {
		log := recordedLog{Origin: fmt.Sprintf("seed %d, group %d", seed, g.id), Group: g.id}
		log.Limits.ReadStamps = p.ReadStampsMax
		log.Limits.Prepared = p.PreparedMax
		log.Limits.Decisions = p.DecisionsMax
		last := c.findLastEntry(g)
		for _, e := range g.log(last.Op, last.Hash) {
			if e.Kind == core.EntryOperation {
				log.Entries = append(log.Entries, recordedEntry{Op: uint64(e.Op), Operation: e.Payload})
			}
		}
		logs = append(logs, log)
	}
	return logs
}

// candidateLog is a log, with the names of all that occurs in it.
type candidateLog struct {
	log    recordedLog
	traits map[string]bool
}

// candidatesOf returns a log, and for each of its endings the longest part that has it.
func candidatesOf(t *testing.T, format uint32, log recordedLog) []candidateLog {
	r := newReplayer(t, &log)
	traits := map[string]bool{}
	byEnding := map[string]candidateLog{}
	var tracker formatTraits
	for i, entry := range log.Entries {
		verdict := r.apply(entry)
		state := r.state()
		var found []string
		if state.Format <= format {
			found = traitsOf(t, log.Group, entry, verdict)
		}
		if shard, isShard := r.(shardReplayer); isShard {
			found = append(found, tracker.next(shard, format)...)
		}
		for _, trait := range found {
			traits[trait] = true
		}
		part := candidateLog{log: log, traits: maps.Clone(traits)}
		part.log.Entries = log.Entries[:i+1]
		endings := endingsOf(format, log.Group, state)
		for _, ending := range endings {
			part.traits["ends with "+ending] = true
			byEnding[ending] = part
		}
	}
	var candidates []candidateLog
	for _, ending := range slices.Sorted(maps.Keys(byEnding)) {
		candidates = append(candidates, byEnding[ending])
	}
	return candidates
}

// formatTraits finds the events in a shard's log whose effect on the state depends on the format.
type formatTraits struct {
	// overtaking is the timestamp of the first put that was installed before an older version of its key, or 0.
	overtaking txn.Timestamp
	// These describe the last state in the log's first format.
	hasReadStamps, hasReaders bool
}

// next is called after each operation.
func (f *formatTraits) next(r shardReplayer, format uint32) []string {
	if r.shard.Format() > format {
		return []string{fmt.Sprint("upgrades read stamps ", f.hasReadStamps), fmt.Sprint("upgrades readers ", f.hasReaders)}
	}
	f.hasReadStamps = false
	f.hasReaders = false
	snapshot := r.shard.Snapshot()
	defer snapshot.Release()
	require.NoError(r.t, snapshot.Each(func(record history.Record) error {
		switch record := record.(type) {
		case history.ReadStamp:
			f.hasReadStamps = true
		case history.Prepared:
			f.hasReaders = f.hasReaders || len(record.Txn.Reads) > 0
		case history.Object:
			f.overtaking = cmp.Or(f.overtaking, findOvertakingPut(record.Versions))
		}
		return nil
	}))
	return []string{fmt.Sprint("compacts an overtaking put ", f.overtaking != 0 && f.overtaking <= r.shard.VersionHorizon())}
}

func findOvertakingPut(versions []history.Version) txn.Timestamp {
	for i := 1; i < len(versions); i++ {
		if put := versions[i]; put.Kind == txn.Put && put.Installed < versions[i-1].Installed {
			return put.TS
		}
	}
	return 0
}

// traitsOf names the kind of an operation with that of its verdict, and the kinds of its writes.
func traitsOf(t *testing.T, group uint32, entry recordedEntry, verdict string) []string {
	if group == 0 {
		var operation pb.CoordinatorOperation
		require.NoError(t, proto.Unmarshal(entry.Operation, &operation))
		return []string{fmt.Sprintf("%T %d %s", operation.GetBody(), operation.GetVersion(), verdict)}
	}
	operation, err := shardserver.DecodeOperation(entry.Operation)
	require.NoError(t, err)
	var status, reason int
	var tookEffect bool
	_, err = fmt.Sscanf(verdict, "status %d reason %d effect %t", &status, &reason, &tookEffect)
	require.NoError(t, err)
	traits := []string{fmt.Sprintf("%T %d %d %t", operation, status, reason, tookEffect)}
	var part *txn.Transaction
	switch o := operation.(type) {
	case history.PrepareTxn:
		part = o.Txn
	case history.CommitOnePhase:
		part = o.Txn
	case history.AssignSlots:
		return append(traits, fmt.Sprint("by hash ", o.Plan.ByHash()))
	default:
		return traits
	}
	for _, write := range part.Writes {
		traits = append(traits, fmt.Sprintf("%T writes %d, expiring %t", operation, write.Kind, write.Lasts != 0))
	}
	return append(traits, fmt.Sprint("dependencies ", len(part.Dependencies) > 0))
}

// coverTraits repeatedly chooses the candidate with the most traits that the chosen ones lack.
func coverTraits(candidates []candidateLog) (logs []recordedLog) {
	for {
		best := slices.MaxFunc(candidates, func(a, b candidateLog) int { return len(a.traits) - len(b.traits) })
		if len(best.traits) == 0 {
			return logs
		}
		logs = append(logs, best.log)
		covered := maps.Clone(best.traits)
		for _, candidate := range candidates {
			maps.DeleteFunc(candidate.traits, func(trait string, _ bool) bool { return covered[trait] })
		}
	}
}

func writeRecording(t *testing.T, format uint32, logs []recordedLog) {
	path := recordingPath(format)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	file, err := os.Create(path)
	require.NoError(t, err)
	text := gzip.NewWriter(file)
	require.NoError(t, json.NewEncoder(text).Encode(logs))
	require.NoError(t, text.Close())
	require.NoError(t, file.Close())
}
