package pebblerows

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

const (
	// A pass begins verifyInterval after the last one has ended, and verifyDelay after a start or an I/O error.
	verifyInterval = 24 * time.Hour
	verifyDelay    = time.Minute
	// It reads verifyStepBytes every verifyStep, which is 4 MiB/s.
	verifyStepBytes = 256 << 10
	verifyStep      = time.Second / 16

	// progressName is the file, in the replica's directory, that lets a pass continue after a restart. It is only a hint.
	progressName   = "VERIFIED"
	progressFormat = "%d %x\n"
)

// progress is the state of the verification of a replica's tables.
type progress struct {
	// passedAt is the end of the last pass that found no damage, in Unix seconds, or 0.
	passedAt int64
	// after is the ID up to which the current pass has come. A table with a lower one may be new, and then waits for the
	// next pass.
	after []byte
}

func (s *store) progressPath() string {
	return filepath.Join(filepath.Dir(s.engine.options.Directory), progressName)
}

func (s *store) loadProgress() (p progress) {
	text, _ := os.ReadFile(s.progressPath()) // without it, a pass is due
	_, _ = fmt.Sscanf(string(text), progressFormat, &p.passedAt, &p.after)
	if p.passedAt > time.Now().Unix() { // the clock was wrong
		p.passedAt = 0
	}
	return p
}

func (s *store) saveProgress(p progress) {
	s.verifiedAt.Store(p.passedAt)
	_ = os.WriteFile(s.progressPath(), fmt.Appendf(nil, progressFormat, p.passedAt, p.after), 0o600)
}

// verifyByClock reads all tables once a day, until the store is unusable. Otherwise rarely read tables could become
// damaged on one replica after another, unnoticed.
func (s *store) verifyByClock() {
	p := s.loadProgress()
	s.verifiedAt.Store(p.passedAt)
	due := time.Unix(p.passedAt, 0).Add(verifyInterval)
	for env.Pause(s.ctx, max(time.Until(due), verifyDelay)) && s.err() == nil {
		err := s.verifyPass(&p)
		if err == nil || errors.Is(err, filelink.ErrDamaged) {
			due = time.Now().Add(verifyInterval)
		}
		if report := s.engine.options.Unverified; err != nil && s.err() == nil && report != nil {
			report(err)
		}
	}
}

// verifyPass continues the current pass to its end. It stops at the first table that it cannot verify.
func (s *store) verifyPass(p *progress) error {
	for _, t := range s.fs.completeTables() {
		if bytes.Compare(t.id[:], p.after) <= 0 {
			continue
		}
		// A table that a compaction has removed may be truncated while it is read.
		if err := s.verifyTable(t); err != nil && (s.fs.hasName(t) || s.err() != nil) { // rule: VerifyByClock
			return err
		}
		p.after = t.id[:]
		s.saveProgress(*p)
	}
	*p = progress{passedAt: time.Now().Unix()}
	s.saveProgress(*p)
	return nil
}

// verifyTable compares a table with its ID. It returns a filelink.ErrDamaged if they differ.
func (s *store) verifyTable(t *table) error {
	file, err := s.fs.disk.Open(t.path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %w", filelink.ErrDamaged, err)
	} else if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	hash := sha256.New()
	for err == nil {
		if !env.Pause(s.ctx, verifyStep) {
			return s.err()
		}
		_, err = io.CopyN(hash, file, verifyStepBytes)
	}
	switch {
	case !errors.Is(err, io.EOF):
		return err
	case replication.FileID(hash.Sum(nil)) != t.id:
		return fmt.Errorf("%w: %s has a checksum mismatch", filelink.ErrDamaged, t.path)
	}
	return nil
}

// completeTables returns the tables that are not being written, sorted by ID.
func (f *tableFS) completeTables() (tables []*table) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.tables {
		if t.complete.Load() {
			tables = append(tables, t)
		}
	}
	slices.SortFunc(tables, func(a, b *table) int { return bytes.Compare(a.id[:], b.id[:]) })
	return tables
}

func (f *tableFS) hasName(t *table) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return t.names > 0
}
