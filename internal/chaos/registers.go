package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/testkit/registers"
)

// The clients of single objects: their number, their pause after an operation, the number of objects that they
// share, and how long they use these before they switch to others. The history of each object stays short enough to
// be checked.
const (
	registerClients = 6
	registerPause   = 10 * time.Millisecond
	registerObjects = 3
	registerPeriod  = 10 * time.Second
	registerTimeout = 4 * time.Minute
)

// readAndWrite lets clients read and write single objects until ctx ends. Each phase of the load has its own
// clients.
func (r *run) readAndWrite(ctx context.Context, phase int) {
	object := func(random *rand.Rand) string {
		n := random.IntN(registerObjects)
		return r.options.spread(n*r.options.Accounts/registerObjects, fmt.Sprintf("register/%d/%d", n, time.Since(r.began)/registerPeriod))
	}
	var clients sync.WaitGroup
	for id := range registerClients {
		clients.Go(func() {
			r.history.Run(ctx, registers.Client{
				ID: phase*registerClients + id, Clerk: r.clerks[id%len(r.clerks)], Object: object, Pause: registerPause, Hurried: hurriedTimeout,
			})
		})
	}
	clients.Wait()
}
