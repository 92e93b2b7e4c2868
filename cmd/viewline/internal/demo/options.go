package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/verify/bank"
)

// Options configure a demo.
type Options struct {
	// Binary is the program that the nodes run.
	Binary string
	// Backend is the replication backend of every group: vr (the default) or raft.
	Backend string
	// TLS encrypts all connections.
	TLS bool
	// Tree is the directory to store.
	Tree string
	// Say receives each progress message, one line without a newline; may be nil.
	Say func(line string)
	// Progress is called while the tree is stored, with the counts so far and the total number of entries; may be
	// nil.
	Progress func(done listing.Report, total int)
	// Seed determines which directories and how much money are moved.
	Seed uint64
	// Ready is called after all checks have succeeded, while the cluster is still running, with the coordinator's
	// addresses and the cluster's directory. nil: the cluster is stopped immediately.
	Ready func(coordinators []string, directory string)
	// Interact, if not nil, replaces the workloads, faults and checks. The cluster runs under a light load of transfers
	// until Interact returns. Tree is not used.
	Interact func(ctx context.Context, controls *Controls) error
}

// ErrOptions means that the options are invalid.
var ErrOptions = errors.New("demo: bad options")

// Validate returns an error for the first missing option, or nil.
func (o *Options) Validate() error {
	if o.Binary == "" || o.Tree == "" && o.Interact == nil {
		return fmt.Errorf("%w: Binary and Tree are required", ErrOptions)
	}
	if !slices.Contains([]string{"", cluster.BackendVR, cluster.BackendRaft}, o.Backend) {
		return fmt.Errorf("%w: Backend is %q, need vr or raft", ErrOptions, o.Backend)
	}
	return nil
}

// Kill is one primary that was killed.
type Kill struct {
	Node string `json:"node"`
	// NextCommit is the time until a transaction that began after the kill committed on that group.
	NextCommit time.Duration `json:"next_commit_ns"`
}

// Result is the result of a demo.
type Result struct {
	Start  time.Duration  `json:"start_ns"`
	Load   listing.Report `json:"load"`
	Loaded time.Duration  `json:"load_ns"`
	// WorkloadTime is how long the moves and transfers ran.
	WorkloadTime time.Duration `json:"disturbed_ns"`
	Moves        int           `json:"moves"`
	Commits      uint64        `json:"commits"`
	Conflicts    uint64        `json:"conflicts"`
	Kills        []Kill        `json:"kills"`
	Audit        bank.Audit    `json:"audit"`
	Took         time.Duration `json:"took_ns"`
}
