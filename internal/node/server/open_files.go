package server

import (
	"fmt"
	"net"

	"github.com/viewline/viewline/internal/base/sys/platform"
	"github.com/viewline/viewline/internal/node/openfiles"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/rows/pebblerows"
)

// divideOpenFiles creates the node's budget of open files.
func (n *RunningNode) divideOpenFiles() (err error) {
	limit := n.options.test.openFilesMax
	if limit == 0 {
		if limit, err = platform.OpenFilesMax(); err != nil {
			return fmt.Errorf("cluster: reading the limit of open files: %w", err)
		}
	}
	n.files = openfiles.NewBudget(limit, func() int { return len(n.local()) })
	n.descriptors = pebblerows.NewDescriptors(n.files.Tables())
	n.warnOfFileLimit()
	return nil
}

// warnOfFileLimit says what the replicas need, if the limit is lower. They rarely need all of it at once, so they
// start anyway.
func (n *RunningNode) warnOfFileLimit() {
	if needed := n.files.Needed(); needed > n.files.Limit() {
		n.options.Logger.Warn("the limit of open files is too low for this node's replicas; "+
			"raise the hard limit (ulimit -Hn, or LimitNOFILE in systemd), and restart the node",
			"limit", n.files.Limit(), "needed", needed, "replicas", len(n.local()))
	}
}

// LimitGateway makes the listener of a gateway in the store's process share the store's budget of open files.
func (s *Store) LimitGateway(listener net.Listener) net.Listener {
	return rpc.ShareBudget(listener, s.node.files, openfiles.Gateway)
}
