package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// engineDelay delays the creation of a store, the start of a fold, or each of its rows.
type engineDelay struct {
	create, fold, row time.Duration
	ended             context.Context
}

// delayedEngine is the engine of a node whose delay a test can set.
type delayedEngine struct {
	rowfiles.Engine
	delay *atomic.Pointer[engineDelay]
}

func (e delayedEngine) Create() (rowfiles.Store, error) {
	if delay := e.delay.Load(); delay != nil {
		env.Pause(delay.ended, delay.create)
	}
	store, err := e.Engine.Create()
	return delayedStore{store, e.delay}, err
}

type delayedStore struct {
	rowfiles.Store
	delay *atomic.Pointer[engineDelay]
}

func (s delayedStore) Ingest(batch rows.Batch) error {
	delay := s.delay.Load()
	if delay == nil {
		return s.Store.Ingest(batch)
	}
	env.Pause(delay.ended, delay.fold)
	return s.Store.Ingest(func(add func(string, []byte) error) error {
		return batch(func(key string, value []byte) error {
			env.Pause(delay.ended, delay.row)
			return add(key, value)
		})
	})
}

// fillMemory writes more than the memory holds to a shard whose primary is on node 1, while the engines of some nodes are
// delayed. It returns the longest write, and whether the primary has changed. The delay ends after 12 s.
func fillMemory(f *fleet, delay engineDelay, nodes ...int) (longest time.Duration, moved bool) {
	s := newUserSiteWith(f, func(o *NodeOptions) {
		shared := new(atomic.Pointer[engineDelay])
		o.test.memoryBudget = 256 << 10
		o.test.wrapEngine = func(engine rowfiles.Engine) rowfiles.Engine { return delayedEngine{engine, shared} }
	})
	s.placePrimary(1, 1)
	c, view := s.clerk(clerk.Hooks{}, 1, 2, 3), s.views()[1]
	var end context.CancelFunc
	delay.ended, end = context.WithTimeout(s.ctx, 12*time.Second)
	defer end()
	for _, i := range nodes {
		s.nodes[i].node.options.test.wrapEngine(nil).(delayedEngine).delay.Store(&delay)
	}
	for n := 0; n < 40 && delay.ended.Err() == nil; n++ {
		began := time.Now()
		require.NoError(s, c.Put(s.ctx, spilledKey(n), spilledValue(n)))
		longest = max(longest, time.Since(began))
		time.Sleep(100 * time.Millisecond)
		moved = moved || s.views()[1] != view && delay.ended.Err() == nil
	}
	return longest, moved
}

func TestAPrimaryGivesWayIfNothingFreesItsMemory(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, delay := range map[string]engineDelay{"create": {create: time.Hour}, "fold": {fold: time.Hour}} {
		t.Run(name, func(t *testing.T) {
			onBothBackends(t, spilledLayout(), func(f *fleet) {
				longest, moved := fillMemory(f, delay, 1)
				require.True(f, moved)
				require.LessOrEqual(f, longest, pauseMax)
			})
		})
	}
}

func TestAPrimaryThatLacksMemoryStays(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, c := range map[string]struct {
		delay engineDelay
		nodes []int
	}{
		"its fold advances": {engineDelay{row: 700 * time.Millisecond}, []int{1}},
		"all folds hang":    {engineDelay{fold: time.Hour}, []int{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			onBothBackends(t, spilledLayout(), func(f *fleet) {
				longest, moved := fillMemory(f, c.delay, c.nodes...)
				require.Greater(f, longest, 2*time.Second, "the writer has to wait")
				require.False(f, moved)
			})
		})
	}
}
