package server

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/manage"
)

// hangingMeter blocks from the time at which hung is set until thawed is closed.
type hangingMeter struct {
	hung   atomic.Bool
	thawed chan struct{}
}

func (m *hangingMeter) Measure(string) (free, total uint64, known bool) {
	if m.hung.Load() {
		<-m.thawed
	}
	return 1 << 40, 1 << 40, true
}

func TestHeartbeatsDoNotWaitForTheDisk(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		meter := &hangingMeter{thawed: make(chan struct{})}
		defer close(meter.thawed)
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		options := f.options(2, 1) // it gets no replica, so only its agent measures the disk
		options.Node.test.diskSpace = meter
		require.NoError(f, f.launch(2, options)())
		meter.hung.Store(true)
		time.Sleep(10 * time.Second)
		status, err := f.manager(1).Status(f.ctx)
		require.NoError(f, err)
		require.Equal(f, manage.Up, status.Node(f.address(2)).Health)
	})
}
