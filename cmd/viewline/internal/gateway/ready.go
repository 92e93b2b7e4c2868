package gateway

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

// readyTimeout limits a readiness check. It is below the default timeout of a Kubernetes probe.
const readyTimeout = 900 * time.Millisecond

// ready succeeds if a node responds at one of the configured addresses, from which the clerks of new callers start. It
// does not ask whether the groups serve: another gateway would do no better, and this one can tell callers why.
func (c *call) ready() error {
	dial, err := c.readyDial()
	if err != nil {
		return errorf(codeUnavailable, "%v", err)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), readyTimeout)
	defer cancel()
	addresses := c.options.Clerk.Coordinators
	results := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() { results <- operator.Ping(ctx, address, dial...) }()
	}
	var failures []string
	for range addresses {
		if err := <-results; err != nil {
			failures = append(failures, err.Error())
		} else {
			cancel()
		}
	}
	if len(failures) < len(addresses) {
		return c.send(http.StatusOK, "text/plain", []byte("ok\n"))
	}
	slices.Sort(failures)
	return errorf(codeUnavailable, "this gateway reaches no node of its cluster: %s", strings.Join(failures, "; "))
}

// newReadyDial returns the options for readiness checks, which need no credentials. The pool lets a connection that is
// slow to open serve a later check.
func (g *Gateway) newReadyDial() ([]grpc.DialOption, error) {
	o, dial := g.options.Clerk, []grpc.DialOption{&g.nodes}
	if o.Identity != "" {
		source, err := certs.Open(o.Identity, g.options.Logger)
		if err != nil {
			return nil, err
		}
		anonymous := source.Client(certs.ClientOptions{Cluster: o.Cluster, Anonymous: true, AnyAddress: true})
		dial = append(dial, grpc.WithTransportCredentials(anonymous))
	}
	return append(dial, o.DialOptions...), nil
}
