package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/rows/memrows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/txn/history"
)

func TestAStepThatReadsRowsHasNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpillingShard(t, "", func(int) rowfiles.Disk { return rowfiles.Disk{Engine: memrows.Engine{}} })
		s.fill(t, 40)
		pass(20 * time.Second)
		server := s.leader()
		backlog := server.options.Backlog
		get := func() { server.state.Read(s.key(0)) }
		scan := func() { server.primary.PageAt(history.Scan{At: newestVersion, Limit: 1, Bytes: 1 << 20}) }
		// sample returns the stalls after several samples, each of which follows some work.
		sample := func(work func()) (step, request health.Millis) {
			for range 4 {
				work()
				step, request = backlog.Sample(time.Second)
			}
			return step, request
		}
		defer backlog.Requests.Begin(0).End()

		server.loop.Step(func() {
			for name, read := range map[string]func(){"get": get, "scan": scan} {
				step, request := sample(read)
				assert.Zero(t, step, name)
				assert.Zero(t, request, name)
			}
			step, request := sample(func() {})
			assert.EqualValues(t, 4000, step, "the step has stopped reading")
			assert.EqualValues(t, 4000, request)
		})
		step, request := sample(func() { server.loop.Step(get) })
		assert.Zero(t, step)
		assert.EqualValues(t, 8000, request, "short steps do not hide a stalled request")
	})
}
