package certs

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
)

// reloadInterval is how often a Source checks its files for changes, at most.
const reloadInterval = time.Second

// Source is an identity directory whose files may be replaced at any time.
type Source struct {
	directory string // for messages
	path      string // for reloads, which follow links but not the working directory
	logger    *slog.Logger
	inMemory  bool // there are no files to reload

	mu            sync.Mutex // guards what follows
	current       *Identity
	checkedAt     time.Time
	reloaded      chan struct{}     // closed when the reload in progress ends; nil without one
	digest        [sha256.Size]byte // of the files at the last check
	invalid       bool              // those files were invalid
	loggedAt      time.Time         // when LogExpiry last logged
	loggedExpired bool              // that message reported an expired identity
	address       string            // the address pinned by CheckNode, or ""
}

// Open reads an identity directory. Errors are *FileError. logger, which may be nil, receives messages about reloads.
func Open(directory string, logger *slog.Logger) (*Source, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	s := &Source{directory: directory, path: dirpin.Abs(directory), logger: logger, checkedAt: time.Now()}
	read, err := readFiles(directory)
	if err != nil {
		return nil, err
	}
	s.digest = read.sum()
	s.current, err = parse(directory, read, time.Now())
	if err != nil {
		return nil, err
	}
	s.logWarning()
	return s, nil
}

func (s *Source) logWarning() {
	if s.current.Warning != nil {
		s.logger.Warn("not every CA is trusted", "error", s.current.Warning)
	}
}

func (f *identityFiles) sum() [sha256.Size]byte {
	sum := sha256.New()
	for _, data := range f {
		of := sha256.Sum256(data)
		sum.Write(of[:])
	}
	return [sha256.Size]byte(sum.Sum(nil))
}

// Identity returns the current identity, reloading the files if they have changed. While they are invalid, for example because
// only one of them has been replaced so far, it returns the previous identity.
//
// The disk may hang, so no caller waits beyond reloadInterval after the start of a reload.
func (s *Source) Identity() *Identity {
	s.mu.Lock()
	if since := time.Since(s.checkedAt); !s.inMemory && s.reloaded == nil && (since < 0 || since >= reloadInterval) {
		s.checkedAt, s.reloaded = time.Now(), make(chan struct{})
		go s.reload()
	}
	current, reloaded, limit := s.current, s.reloaded, s.checkedAt.Add(reloadInterval)
	s.mu.Unlock()
	if reloaded == nil {
		return current
	}
	select {
	case <-reloaded:
	case <-time.After(time.Until(limit)):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

func (s *Source) reload() {
	read, err := readFiles(s.path)
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.reloaded)
	s.reloaded = nil
	seen := read.sum()
	changed := seen != s.digest
	if !changed && !s.invalid { // parse invalid files again: a certificate may have become valid
		return
	}
	s.digest = seen
	var found *Identity
	if err == nil {
		found, err = s.parseReplacement(read, time.Now())
	}
	if s.invalid = err != nil; s.invalid {
		if changed {
			s.logger.Warn("the new certificates are invalid; keeping the old ones", "directory", s.directory, "error", err)
		}
		return
	}
	s.logger.Info("loaded new certificates", "of", found.String(), "ends", found.Expires)
	s.current = found
	s.logWarning()
}

// parseReplacement parses changed files. They must have the same owner as the current ones.
func (s *Source) parseReplacement(read identityFiles, now time.Time) (*Identity, error) {
	found, err := parse(s.directory, read, now)
	switch {
	case err != nil:
	case found.Cluster != s.current.Cluster || found.User != s.current.User:
		err = fileErrorf(filepath.Join(s.directory, CertificateFile), "the certificate belongs to %v of cluster %s, but the previous one to %v of cluster %s",
			found.Names, found.Cluster, s.current.Names, s.current.Cluster)
	case s.address != "" && !found.HasAddress(s.address):
		err = wrongNodeError(s.directory, found, s.address)
	}
	return found, err
}

// Expired returns an ErrExpired if new connections fail because the certificate, or a CA above it, has expired.
func (s *Source) Expired() error {
	i := s.Identity()
	if i.Expires.IsZero() || !time.Now().After(i.Expires) {
		return nil
	}
	return fmt.Errorf("%w (valid until %s), so new connections fail; %s", ErrExpired, formatTime(i.Expires), i.Remedy())
}

// LogExpiry logs an error once the identity has expired, and a warning before: in the last quarter of its lifetime, for 30 days at
// most. It may be called often, and repeats each message once an hour.
func (s *Source) LogExpiry() {
	i, expired := s.Identity(), s.Expired()
	if i.Expires.IsZero() || time.Until(i.Expires) > min(30*24*time.Hour, i.Lifetime/4) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.loggedAt) < time.Hour && s.loggedExpired == (expired != nil) {
		return
	}
	s.loggedAt, s.loggedExpired = time.Now(), expired != nil
	if expired != nil {
		s.logger.Error("the certificate has expired", "directory", s.directory, "error", expired)
		return
	}
	s.logger.Warn("the certificate expires soon", "directory", s.directory, "expires", i.Expires, "remedy", i.Remedy())
}
