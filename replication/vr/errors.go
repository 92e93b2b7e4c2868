package vr

import (
	"github.com/viewline/viewline/internal/base/sentinel"
	"github.com/viewline/viewline/replication/vr/core"
)

// Errors of Open and of storages.
var (
	// ErrNoCheckpoint: a Storage has no checkpoint, or none that is new enough.
	ErrNoCheckpoint = sentinel.New("vr: no checkpoint")
	// ErrDamaged matches the errors of a Storage that has found corrupt data. The replica then stops.
	ErrDamaged = sentinel.New("vr: storage is damaged")
	// ErrOptions: Options are contradictory or incomplete.
	ErrOptions = sentinel.New("vr: bad options")
)

// Errors of the wire decoder.
var (
	errEpoch     = sentinel.New("vr: message of another epoch")
	errMalformed = sentinel.New("vr: malformed message")
)

// ErrWitness is the error for reads on a witness, which has no state.
var ErrWitness = core.ErrWitness

// errStateMachine: a state machine broke its contract.
var errStateMachine = sentinel.New("vr: state machine")

// errWrite: the log could not be written.
var errWrite = sentinel.New("vr: write")
