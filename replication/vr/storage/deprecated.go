package storage

import "github.com/viewline/viewline/replication/vr/core"

// RecordMark is the former name of RecordShutdownMarker.
//
// Deprecated: Use RecordShutdownMarker.
const RecordMark = RecordShutdownMarker

// Holds is the former name of Exists.
//
// Deprecated: Use Exists.
func Holds(directory string) (bool, error) { return Exists(directory) }

// Struck is the former name of Injected.
//
// Deprecated: Use Injected.
func (f *Failing) Struck() int { return f.Injected() }

// Tighten is the former name of SetLowSpace.
//
// Deprecated: Use SetLowSpace.
func (f *Failing) Tighten(tight bool) { f.SetLowSpace(tight) }

// Lies is the former name of LostSyncs.
//
// Deprecated: Use LostSyncs.
func (m *Memory) Lies() uint64 { return m.LostSyncs() }

// Spoil is the former name of Corrupt.
//
// Deprecated: Use Corrupt.
func (m *Memory) Spoil(record Record, op core.OpNumber, change func(data []byte) []byte) bool {
	return m.Corrupt(record, op, change)
}
