package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/txn"
)

// A primary must log an operation before it serves even reads. A node waits for the space for that, and says so in its
// log and status. An embedded store may have neither, so it returns an error.

const (
	// spaceWait is how long an embedded store waits for space. It allows for the checkpoints that truncate its logs.
	spaceWait = 3 * time.Second
	// firstOperationsBytes exceeds the space for the operations that a primary logs before it serves.
	firstOperationsBytes = 256 << 10
)

// pollStart polls until ready returns nil. If the store is embedded, each replica must also serve or have the space to
// begin, and a lasting lack of space is an error.
func (s *Store) pollStart(ctx context.Context, ready func() error) error {
	hadSpaceAt := time.Now()
	return operator.PollEvery(ctx, time.Millisecond, func() error {
		err := s.checkSpace()
		switch {
		case err == nil:
			hadSpaceAt = time.Now()
			return ready()
		case time.Since(hadSpaceAt) >= spaceWait:
			return operator.Final{Err: err}
		}
		return err
	})
}

// awaitSpace is pollStart for a managed store, which otherwise does not wait for its groups. If they have other
// members, those can serve instead.
func (s *Store) awaitSpace(ctx context.Context) error {
	if s.embedded == nil || !s.node.isOnlyMember() {
		return nil
	}
	return s.pollStart(ctx, func() (err error) {
		for _, r := range s.node.local() {
			if r.hosted.Load() != nil && r.failure() == nil && !r.describe().GetServing() {
				err = errors.Join(err, r.admitFirstOperations())
			}
		}
		return err
	})
}

// checkSpace returns an error if a lack of space keeps a replica of an embedded store from serving.
func (s *Store) checkSpace() error {
	if s.embedded == nil {
		return nil
	}
	for _, r := range s.node.local() {
		if err := r.checkSpace(); err != nil {
			return fmt.Errorf("%s cannot start: %w", groupname.Label(r.config.Group), err)
		}
	}
	return nil
}

func (r *localReplica) checkSpace() error {
	hosted := r.hosted.Load()
	if hosted == nil {
		return nil
	}
	status := hosted.Replicator.Status()
	if diskspace.IsNoSpace(status.Failure) {
		return status.Failure
	}
	if !status.Leading || r.describe().GetServing() { // it leads once it has replayed its log
		return nil
	}
	return r.admitFirstOperations()
}

func (r *localReplica) admitFirstOperations() error {
	gauge := diskspace.Gauge{Directory: r.data.Probable(), Pin: r.data.Pin(), Meter: r.diskMeter()}
	return gauge.Admit(firstOperationsBytes)
}

// explainNoSpace makes an error of an embedded store match txn.ErrDiskFull if a full disk has caused it.
func (s *Store) explainNoSpace(err error) error {
	if s.embedded == nil || (!diskspace.IsNoSpace(err) && !errors.Is(err, diskspace.ErrFull)) {
		return err
	}
	return noSpaceError{err}
}

type noSpaceError struct{ cause error }

func (e noSpaceError) Error() string {
	return fmt.Sprintf("cluster: cannot open the store: %v; free disk space, and try again", e.cause)
}

func (e noSpaceError) Unwrap() []error { return []error{txn.ErrDiskFull, e.cause} }
