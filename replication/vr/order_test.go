package vr

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/replication/vr/core"
)

// slowStorage notes the order in which writes end. Entries take a second.
type slowStorage struct {
	Storage
	ended []string
}

func (s *slowStorage) Write(batch Batch) error {
	if len(batch.Entries) > 0 {
		time.Sleep(time.Second)
		s.ended = append(s.ended, "entries")
		return nil
	}
	s.ended = append(s.ended, "hard state")
	return nil
}

// A write that cannot be deferred waits for the deferred ones. Otherwise a new view could become durable before the
// entries of the previous view.
func TestWritesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowStorage{}
		o := &eventLoop{Replica: &Replica{env: env.Machine(), options: Options{Storage: s}, mailbox: newMailbox(Options{})}}
		o.writeDeferred(Batch{Entries: []core.Entry{{Op: 1}}, Sync: true})
		require.NoError(t, o.persist(&core.Ready{HardState: &core.HardState{View: 2}, MustSync: true}))
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"entries", "hard state"}, s.ended)
	})
}
