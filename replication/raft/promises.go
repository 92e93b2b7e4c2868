package raft

import (
	"encoding/binary"
	"fmt"
)

// The keys under which hashicorp/raft stores its term, and the term and candidate of its last vote. A vote must be
// stored atomically, so both of its parts are written under keyLastCandidate: the term as 8 bytes in little-endian
// order, then the candidate. The library sets the term first; a term without a candidate is not a vote.
const (
	keyCurrentTerm   = "CurrentTerm"
	keyLastVoteTerm  = "LastVoteTerm"
	keyLastCandidate = "LastVoteCand"
)

// Set stores a vote: the candidate, together with the term from the preceding SetUint64.
func (g *guard) Set(key, value []byte) error {
	if string(key) == keyLastCandidate {
		value = append(binary.LittleEndian.AppendUint64(nil, g.voteTerm.Load()), value...)
	}
	return g.writeStable(func() error { return g.stores.stable.Set(key, value) })
}

// SetUint64 stores the current term, or buffers the term of a vote until Set provides the candidate. It hides a failure
// to store the current term, on which the library would panic.
func (g *guard) SetUint64(key []byte, value uint64) error {
	if string(key) == keyLastVoteTerm {
		g.voteTerm.Store(value)
		return nil
	}
	err := g.writeStable(func() error { return g.stores.stable.SetUint64(key, value) })
	if string(key) == keyCurrentTerm {
		g.counters.recordTerm(value)
		return nil
	}
	return err
}

func (g *guard) writeStable(write func() error) error {
	if g.halted.Load() {
		return errHalted
	}
	g.stores.countWrite(true)
	if err := catchPanic(write); err != nil {
		return g.stopReplica("write term or vote", err)
	}
	return nil
}

// Get reads the candidate of the last vote.
func (g *guard) Get(key []byte) (value []byte, err error) {
	err = catchPanic(func() (err error) { value, err = g.stores.stable.Get(key); return err })
	if err != nil || string(key) != keyLastCandidate {
		return value, err
	}
	_, candidate, err := decodeVote(value)
	return candidate, err
}

// GetUint64 reads the term, or the term of the last vote.
func (g *guard) GetUint64(key []byte) (value uint64, err error) {
	if string(key) != keyLastVoteTerm {
		err = catchPanic(func() (err error) { value, err = g.stores.stable.GetUint64(key); return err })
		return value, err
	}
	var vote []byte
	if err = catchPanic(func() (err error) { vote, err = g.stores.stable.Get([]byte(keyLastCandidate)); return err }); err != nil {
		return 0, err
	}
	value, _, err = decodeVote(vote)
	return value, err
}

func decodeVote(vote []byte) (term uint64, candidate []byte, err error) {
	if len(vote) < 8 {
		return 0, nil, fmt.Errorf("%w: a vote of %d bytes", ErrDamaged, len(vote))
	}
	return binary.LittleEndian.Uint64(vote), vote[8:], nil
}
