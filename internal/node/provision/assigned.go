package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/roster"
)

// AssignedOptions describe a replica that the coordinator has assigned to a node.
type AssignedOptions struct {
	Assignment roster.Assignment
	// Directory is the replica's directory, and Address that of its node.
	Directory, Address string
	// Identity is the node's identity directory, or "" without TLS.
	Identity string
	// Source is the group whose backend, format and settings the replica gets: its own or, for the founder of a shard, another
	// shard. Shard is any shard.
	Coordinator, Source, Shard config.Group
	Dial                       []grpc.DialOption
}

// CreateAssigned creates the directory of an assigned replica. It first removes what an interrupted call has left, so the
// caller must know from its Record that this replica was never opened.
func CreateAssigned(ctx context.Context, o AssignedOptions) error {
	a := o.Assignment
	j := joiner{
		options:      JoinOptions{Groups: []config.Group{o.Coordinator, o.Shard}, Group: a.Group, Replica: a.Replica, Address: o.Address, Dial: o.Dial, Identity: o.Identity},
		coordinators: membersOf(o.Coordinator.Members),
	}
	var at int
	err := operator.RetryTimeouts(ctx, o.Dial, func(dial []grpc.DialOption) (err error) {
		if j.group, err = operator.FindMembers(ctx, o.Source, dial...); err != nil {
			return err
		}
		// The primary decides which format a new member needs. It need not serve: a new shard has no slots.
		at = slices.IndexFunc(j.group.Replicas, func(r operator.Replica) bool { return r.Role == "primary" })
		if at < 0 || j.group.Cluster != o.Source.Cluster {
			return fmt.Errorf("%w: %s", operator.ErrNoPrimary, groupname.Label(o.Source.ID))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := j.checkFormat(o.Source.ID); err != nil {
		return err
	}
	j.settings, _ = groupSettings(j.group.Replicas, j.group.Replicas[at].Replica, sync.OnceValue(func() map[string]string { return j.recordedSettings(ctx) }))
	cfg := j.newConfig(a.Incarnation)
	cfg.Managed, cfg.Witness = true, false
	// A lost member may have had this node's address.
	cfg.Members = slices.DeleteFunc(cfg.Members, func(m config.Member) bool { return m.Address == o.Address })
	if a.Founds() {
		cfg.Joining, cfg.Own, cfg.Incarnation, cfg.Members = false, "", 0, []config.Member{{Replica: a.Replica, Address: o.Address}}
	}
	if err := j.applySettings(cfg); err != nil {
		return err
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	if err := os.RemoveAll(o.Directory); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if err := createNode(filepath.Clean(o.Directory), cfg, j.group.NewestFormat, false); err != nil {
		return err
	}
	return j.inheritMarks(filepath.Join(o.Directory, config.DataDirectory))
}
