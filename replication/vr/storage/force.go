package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/force"
)

// forcedName is the file that records each forced start of the replica, one per line.
const forcedName = "FORCED"

// Examination describes a directory for an operator who is about to force a group.
type Examination struct {
	// Durability is the mode of the last write.
	Durability Durability
	// Remains is the input of force.NewPlan; the caller fills in Replica and Incarnation.
	Remains force.DiskState
	// View is the view by which this log is ranked within its epoch (see force.DiskState).
	View core.ViewNumber
	// Epoch is the epoch of the replica's promises.
	Epoch  uint64
	Damage []vr.Damage
	Forced []string
}

// Examine reads and verifies a directory that is not in use, and changes nothing. It returns the errors of Open and
// Load, except a *DurabilityError.
func Examine(directory string) (e Examination, err error) {
	disk, loaded, err := openToForce(directory)
	if err != nil {
		return e, err
	}
	return disk.examine(&loaded), disk.Close()
}

func openToForce(directory string) (*Disk, vr.Loaded, error) {
	disk, err := openPinned(directory, Options{Durability: DurabilityMemory})
	if err != nil {
		return nil, vr.Loaded{}, err
	}
	disk.store.VerifyLinked()
	loaded, err := disk.readAll()
	if err != nil {
		return nil, vr.Loaded{}, errors.Join(disk.pin.Explain(err), disk.Close())
	}
	return disk, loaded, nil
}

func (d *Disk) examine(loaded *vr.Loaded) Examination {
	e := Examination{Durability: d.marker.durability, Damage: loaded.Damage, Forced: loaded.Forced}
	r := &e.Remains
	r.Whole, r.HardState = loaded.Clean && len(loaded.Damage) == 0, loaded.HardState
	r.SetLog(loaded.Checkpoint, loaded.Entries)
	r.Known = max(d.log.extent().last, loaded.HardState.Commit, r.Op)
	for _, damage := range loaded.Damage {
		r.Known = max(r.Known, damage.Last)
	}
	e.View = r.LogView()
	if promised, err := r.HardState.Membership.Decode(); err == nil {
		e.Epoch = uint64(promised.Epoch)
	}
	return e
}

// Force applies a replica's part of a force plan to its directory. Operations that other replicas acknowledged may be
// lost; only an operator may decide that.
//
// A replica that the plan starts behaves as if its data were complete. The damaged tail of its log is removed, and it
// starts in a view change to an unused view. There its log is ranked by the view of its last entry, so that a truncated
// log cannot win with a view whose entries it has lost. The FORCED file is written first, so that the replica reports
// the forced start even after a crash.
//
// Any other replica recovers from the group. Its commit-number is lowered if it exceeds the operations that the group
// still has, which would be a contradiction.
func Force(directory string, plan force.Mark, at time.Time, note string) (err error) {
	disk, loaded, err := openToForce(directory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(disk.pin.Explain(err), disk.Close()) }()
	state := plan.HardState
	if !plan.Starts {
		if disk.checkpointDamage != nil { // the plan relies on the start finding the same damage
			if err := filelink.RequestVerification(disk.directory); err != nil {
				return fmt.Errorf("storage: %w", err)
			}
		}
		return disk.write(&change{
			batch: vr.Batch{HardState: &state, Sync: true}, checkpoint: disk.checkpointMeta(), marker: disk.marker, afterLoad: len(loaded.Damage) == 0,
		})
	}
	if state.View <= loaded.HardState.View {
		return fmt.Errorf("storage: cannot force view %d: the replica has already promised view %d", state.View, loaded.HardState.View)
	}
	if plan.Nothing {
		loaded = vr.Loaded{Forced: loaded.Forced}
		disk.forgetCheckpoint()
	}
	line := fmt.Sprintf("%s into view %d with operation %d of view %d: %s", at.UTC().Format(time.RFC3339), state.View, lastOp(&loaded), state.LastNormalView, note)
	if err := appendForced(disk.directory, loaded.Forced, line); err != nil {
		return err
	}
	c := change{batch: vr.Batch{HardState: &state, Sync: true}, checkpoint: disk.checkpointMeta(), marker: shutdownMarker{durability: disk.marker.durability, status: statusClean}}
	if c.afterLoad = len(loaded.Damage) == 0 && !plan.Nothing; c.afterLoad {
		return disk.write(&c)
	}
	base := loaded.Checkpoint
	if len(loaded.Entries) > 0 {
		base = core.CheckpointMeta{Op: disk.log.extent().base, Hash: disk.log.extent().baseHash}
	}
	c.batch.Replace, c.batch.Entries = &base, loaded.Entries
	return disk.replace(&c)
}

// forgetCheckpoint makes the Disk treat its checkpoint as missing.
func (d *Disk) forgetCheckpoint() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.checkpoint = core.CheckpointMeta{}
}

// lastOp returns the highest loaded op-number.
func lastOp(loaded *vr.Loaded) core.OpNumber {
	if last := len(loaded.Entries) - 1; last >= 0 && loaded.Entries[last].Op > loaded.Checkpoint.Op {
		return loaded.Entries[last].Op
	}
	return loaded.Checkpoint.Op
}

func readForced(directory string) ([]string, error) {
	data, err := os.ReadFile(filepath.Join(directory, forcedName))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("storage: %w", err)
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n"), nil
}

// appendForced adds a line to the FORCED file, atomically and durably.
func appendForced(directory string, lines []string, line string) error {
	path := filepath.Join(directory, forcedName)
	text := strings.Join(append(lines, strings.ReplaceAll(line, "\n", " ")), "\n") + "\n"
	if err := fsutil.WriteFile(path, path+temporarySuffix, []byte(text), 0o600); err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	return nil
}
