package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/replication"
)

// The coordinator's nodes keep the times that the alert on overdue backups needs. They are not in the log: each replica
// saves them in a file, which survives restarts, and copies them from the other members, which survive a lost disk.

const (
	backupTimesFile   = "BACKUP-TIMES"
	backupTimesFormat = "expected since %d\nlast success %d\n"
	// backupPollIntervalMax is the longest time between two queries of the other members.
	backupPollIntervalMax = time.Minute

	// The names of the node's counters.
	backupExpectedSince = "backup_expected_since"
	backupLastSuccess   = "backup_last_success"
)

// WithBackupMaxAge returns options for a node that expects a backup at least once in maxAge, unless that is 0.
func WithBackupMaxAge(options NodeOptions, maxAge time.Duration) NodeOptions {
	options.backupMaxAge = maxAge
	return options
}

// backupTimes are in Unix seconds; 0 means never.
type backupTimes struct{ expectedSince, lastSuccess uint64 }

// merge returns the earlier expectation and the later success. It ignores a success after now, so that a clock that is
// ahead does not silence the alert.
func (t backupTimes) merge(other backupTimes, now uint64) backupTimes {
	if other.expectedSince != 0 {
		t.expectedSince = min(cmp.Or(t.expectedSince, now), other.expectedSince)
	}
	if other.lastSuccess <= now {
		t.lastSuccess = max(t.lastSuccess, other.lastSuccess)
	}
	return t
}

// backupTracker holds the backupTimes of a node. It never waits for the disk.
type backupTracker struct {
	reported chan struct{} // has room for one element
	mu       sync.Mutex
	times    backupTimes
}

func (b *backupTracker) current() backupTimes {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.times
}

func (b *backupTracker) merge(other backupTimes) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.times = b.times.merge(other, uint64(time.Now().Unix()))
}

// recordSuccess notes that a backup has just ended.
func (b *backupTracker) recordSuccess() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.times.lastSuccess = uint64(time.Now().Unix())
	select {
	case b.reported <- struct{}{}:
	default:
	}
}

// trackBackups loads the times that a replica of the coordinator has saved, and starts to keep them current.
func (r *localReplica) trackBackups() {
	var saved backupTimes
	path := filepath.Join(r.data.Probable(), backupTimesFile)
	text, err := config.ReadText(path)
	if err == nil {
		_, err = fmt.Sscanf(text, backupTimesFormat, &saved.expectedSince, &saved.lastSuccess)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.options.Logger.Warn("cannot read the time of the last backup", "file", path, "error", err)
	}
	r.node.backups.merge(saved)
	r.tasks.start(func(ctx context.Context) { r.keepBackupTimes(ctx, saved) })
}

// keepBackupTimes runs until ctx ends, and then saves once more. It polls often at first, because the other members may
// be starting too.
func (r *localReplica) keepBackupTimes(ctx context.Context, saved backupTimes) {
	tracker := &r.node.backups
	for delay := time.Duration(0); ctx.Err() == nil; delay = min(2*delay+time.Second, backupPollIntervalMax) {
		select {
		case <-ctx.Done():
		case <-tracker.reported:
		case <-time.After(delay):
			if r.node.options.backupMaxAge > 0 {
				tracker.merge(backupTimes{expectedSince: uint64(time.Now().Unix())})
				members := r.addresses.membership().Members
				if len(members) == 0 { // a new replica, or one that has not replayed its log
					delay = 0
				}
				r.pollBackupTimes(ctx, members)
			}
		}
		times := tracker.current()
		if times == saved || r.data.IsAbsent() {
			continue
		}
		text := fmt.Appendf(nil, backupTimesFormat, times.expectedSince, times.lastSuccess)
		if err := r.data.WriteFile(backupTimesFile, text); err != nil {
			r.options.Logger.Warn("cannot save the time of the last backup; retrying", "error", err)
			continue
		}
		saved = times
	}
}

// pollBackupTimes merges the times of the other members that respond.
func (r *localReplica) pollBackupTimes(ctx context.Context, members []replication.Member) {
	others := operator.Group{ID: r.config.Group, Cluster: r.config.Cluster}
	for _, member := range members {
		if id := uint32(member.ID); id != r.config.Replica {
			address := r.addresses.dialAddress(id, addressesOf(r.config.Peers))
			others.Members = append(others.Members, operator.Member{Replica: id, Address: address})
		}
	}
	replicas := operator.Survey(ctx, []operator.Group{others}, r.node.dial...)
	for i := range replicas {
		counted := replicas[i].NodeCounters
		r.node.backups.merge(backupTimes{counted[backupExpectedSince], counted[backupLastSuccess]})
	}
}
