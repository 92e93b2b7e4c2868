package vr

import (
	"errors"

	"github.com/viewline/viewline/replication/vr/core"
)

// Errors of Open and of storages.
var (
	// ErrNoCheckpoint: a Storage has no checkpoint, or none that is new enough.
	ErrNoCheckpoint = errors.New("vr: no checkpoint")
	// ErrDamaged matches the errors of a Storage that has found corrupt data. The replica then stops.
	ErrDamaged = errors.New("vr: storage is damaged")
	// ErrOptions: Options are contradictory or incomplete.
	ErrOptions = errors.New("vr: bad options")
)

// Errors of the wire decoder.
var (
	errEpoch     = errors.New("vr: message of another epoch")
	errMalformed = errors.New("vr: malformed message")
)

// ErrWitness is the error for reads on a witness, which has no state.
var ErrWitness = core.ErrWitness

// errStateMachine: a state machine broke its contract.
var errStateMachine = errors.New("vr: state machine")

// errWrite: the log could not be written.
var errWrite = errors.New("vr: write")
