package revert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/txn"
)

// The files of a saved revert; see docs/internals/FORMATS.md#saved-reverts.
const (
	stateFile   = "revert.json"
	oldFile     = "old.jsonl"
	currentFile = "current.jsonl"
	sameFile    = "same.jsonl"
	expiredFile = "expired.jsonl"
	originFile  = "origin.jsonl"
	unusedFile  = "unused.jsonl"
	deletedFile = "deleted.jsonl"
	// DriftFile lists the keys of the last Drift. It is never read.
	DriftFile = "drift.jsonl"
	// ChangedFile lists the keys that were left to another writer.
	ChangedFile = "changed.jsonl"
	// scratchDirectory holds the old keys while the plan is made.
	scratchDirectory = "temporary-old-keys"

	stateFormat   = 2
	stateBytesMax = 16 << 20
)

// state is the content of stateFile.
type state struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Report
	Within bounds   `json:"within"`
	Skip   []bounds `json:"skip"`
	// Sent is the number of keys, from the start of the plan, that may have been written. Invariant: Done() <= Sent.
	Sent    int64  `json:"sent"`
	LastKey []byte `json:"last_key"` // of those that are done
	// Watched is the timestamp up to which deletedFile is complete, unless Gap is set.
	Watched txn.Timestamp      `json:"watched,string"`
	Files   map[string]summary `json:"files"`
	// Undoes is set in an undo until it has marked the original revert as Undone.
	Undoes *original `json:"undoes,omitempty"`
	// Undone is set once an undo may have written a key. The progress then no longer describes the cluster.
	Undone bool `json:"undone,omitempty"`

	// The remaining fields but CRC are new in format 2. They are omitted if zero, to keep the checksum of format 1.
	Mode
	Expiries
	// PlannedExact makes release 1.4.0 apply the plan exactly. Later releases do that by default.
	PlannedExact bool `json:"planned_exact,omitempty"`
	// LapsedCreates is the part of Lapsed that the plan counts in Create.
	LapsedCreates int64 `json:"lapsed_creates,omitempty"`
	// AllKeys is set if the files have every selected key, and not only the plan.
	AllKeys bool     `json:"all_keys,omitempty"`
	Scanned scanSize `json:"scanned,omitzero"`
	// WholeTarget and WholeOrigin are set if the state to return to, or that of an exact undo, has existed as a whole.
	WholeTarget bool `json:"whole_target,omitempty"`
	WholeOrigin bool `json:"whole_origin,omitempty"`
	// OriginAt is the timestamp of the latter state, if that is in originFile.
	OriginAt txn.Timestamp `json:"origin_at,omitempty,string"`
	// WholeSource replaces WholeTarget with OnlyMissing, where it describes the old state from which keys are taken.
	WholeSource bool `json:"whole_source,omitempty"`
	// Inverted is set if the current values were not read, but are those that another revert may have written.
	Inverted bool `json:"inverted,omitempty"`
	// Split is set if the transactions of Sent may have left a mixture of two states.
	Split bool `json:"split,omitempty"`
	// Succeeded is set once Apply has. The operator has then accepted the state, even if it is a mixture.
	Succeeded bool `json:"succeeded,omitempty"`

	CRC uint32 `json:"crc32"`
}

// original is the directory of the revert that an undo inverts, and its progress when the undo was planned.
type original struct {
	Path  []byte        `json:"path"`
	Sent  int64         `json:"sent"`
	Began txn.Timestamp `json:"began,omitempty,string"` // in format 1, the undo's Timestamp
}

// bounds is a range whose keys need not be valid UTF-8.
type bounds struct {
	From []byte `json:"from"`
	To   []byte `json:"to"`
}

func boundsOf(r clerk.Range) bounds { return bounds{[]byte(r.From), []byte(r.To)} }

func (b bounds) keys() clerk.Range { return clerk.Range{From: string(b.From), To: string(b.To)} }

func newState(cluster string, keys Selection, at txn.Timestamp) state {
	s := state{
		Cluster: cluster, Report: Report{Timestamp: at}, Within: boundsOf(keys.Within),
		Files: map[string]summary{},
	}
	for _, skipped := range keys.Skip {
		s.Skip = append(s.Skip, boundsOf(skipped))
	}
	return s
}

func (s state) selection() Selection {
	keys := Selection{Within: s.Within.keys()}
	for _, skipped := range s.Skip {
		keys.Skip = append(keys.Skip, skipped.keys())
	}
	return keys
}

func (s state) checksum() uint32 {
	s.CRC = 0
	data, _ := json.Marshal(s) // no field can fail
	return crc32.ChecksumIEEE(data)
}

// directory holds the files of one revert, and is locked against other commands.
type directory struct {
	name  string
	pin   *dirpin.Dir
	lock  io.Closer
	isNew bool // createDirectory has created it
	state state
}

func lockDirectory(path string) (*directory, error) {
	pin, err := dirpin.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDirectory, err)
	}
	lock, err := fsutil.LockDir(pin.Path())
	if err == nil {
		return &directory{name: path, pin: pin, lock: lock}, nil
	}
	defer pin.Close()
	if errors.Is(err, fsutil.ErrLocked) {
		return nil, fmt.Errorf("%w: another command is using %s", ErrDirectory, path)
	}
	return nil, pin.Explain(err)
}

func createDirectory(path string, initial state) (*directory, error) {
	_, absent := os.Stat(path)
	if err := fsutil.MkdirAll(path); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDirectory, err)
	}
	d, err := lockDirectory(path)
	if err != nil {
		return nil, err
	}
	if d.has(scratchDirectory) && !d.has(stateFile) { // a command was killed while it made its plan
		d.removeFiles()
	}
	for _, name := range allFiles() {
		if d.has(name) {
			d.close()
			return nil, fmt.Errorf("%w: %s %w %s", ErrDirectory, path, ErrOccupied, name)
		}
	}
	d.isNew = absent != nil
	d.state = initial
	return d, nil
}

func allFiles() []string {
	return []string{
		stateFile, oldFile, currentFile, sameFile, expiredFile, originFile, unusedFile, ChangedFile, deletedFile,
		DriftFile,
	}
}

// openDirectory reads the state, and verifies the other files.
func openDirectory(ctx context.Context, path, cluster string) (*directory, error) {
	if _, err := os.Stat(filepath.Join(path, stateFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w in %s: it has no %s", ErrNone, path, stateFile)
	}
	d, err := lockDirectory(path)
	if err != nil {
		return nil, err
	}
	err = d.readState(cluster)
	for _, name := range allFiles() {
		if err == nil && name != stateFile {
			err = d.verify(ctx, name)
		}
	}
	if err != nil {
		defer d.close()
		return nil, d.pin.Explain(err)
	}
	return d, nil
}

func (d *directory) path(name string) string { return filepath.Join(d.pin.Path(), name) }

func (d *directory) has(name string) bool {
	_, err := os.Lstat(d.path(name))
	return err == nil
}

func (d *directory) damaged(name, fault string) error {
	return fmt.Errorf("%w: %s %s", ErrDamaged, filepath.Join(d.name, name), fault)
}

func (d *directory) readState(cluster string) error {
	file, err := os.Open(d.path(stateFile))
	if err != nil {
		return err
	}
	data, err := io.ReadAll(io.LimitReader(file, stateBytesMax))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	s := &d.state
	switch err := json.Unmarshal(data, s); {
	case s.Format > stateFormat:
		return fmt.Errorf("%w: %s has format %d, and this release knows %d",
			ErrDirectory, d.name, s.Format, stateFormat)
	case err != nil || s.CRC != s.checksum():
		return d.damaged(stateFile, "was altered, or belongs to another program")
	case s.Cluster != cluster:
		return fmt.Errorf("%w: %s belongs to cluster %s, but this is cluster %s",
			ErrDirectory, d.name, s.Cluster, cluster)
	}
	return nil
}

func (d *directory) writeState() error {
	d.state.Format = stateFormat
	d.state.CRC = d.state.checksum()
	data, err := json.MarshalIndent(d.state, "", "  ")
	if err != nil {
		return err
	}
	return fsutil.WriteFile(d.path(stateFile), d.path(stateFile+".new"), append(data, '\n'), 0o600)
}

func (d *directory) close() {
	_ = d.lock.Close() // nothing was written through it
	d.pin.Close()
}

// remove is close, but also undoes createDirectory as far as it can.
func (d *directory) remove() {
	d.removeFiles()
	location := d.pin.Location()
	d.close()
	if d.isNew {
		_ = os.Remove(location)
	}
}

func (d *directory) removeFiles() {
	for _, name := range allFiles() {
		_ = os.Remove(d.path(name))
	}
	_ = os.RemoveAll(d.path(scratchDirectory))
}
