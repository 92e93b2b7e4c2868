package provision

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/force"
	"github.com/viewline/viewline/replication/vr/storage"
)

// ErrForce means that there are too few directories, or that they do not belong to one group.
var ErrForce = errors.New("cluster: cannot force the group")

// ErrForceBackend means that the group's backend cannot continue from the surviving data.
var ErrForceBackend = errors.New("cluster: only a group with backend vr can be forced")

// ForcePlan is the plan for restarting a group that has lost data on more than a minority of its replicas. Such a
// group does not start by itself, because acknowledged writes may be missing; the operator has to accept their
// loss. All replicas must be stopped.
//
// The plan chooses f+1 of the directories: intact ones first, then those with the latest logs. These replicas start
// from the data that they have, and elect a primary by a normal view change in which all of them must take part.
// The other replicas recover from them.
//
// PlanForce creates a plan and holds the locks of the directories until Close. A ForcePlan is not safe for concurrent
// use.
type ForcePlan struct {
	Cluster string `json:"cluster"`
	Group   uint32 `json:"group"`
	// Epoch is the newest epoch in any of the directories, and Members its number of members.
	Epoch      uint64 `json:"epoch"`
	Members    int    `json:"members"`
	Durability string `json:"durability"`
	// Needed is true if fewer than f+1 of the directories are intact. Otherwise the group starts by itself, and
	// Execute changes nothing.
	Needed bool `json:"needed"`
	// View is the view of the view change with which the replicas restart. Op is the last operation that survives, and Known
	// the last one that is known to have existed.
	View  uint64 `json:"view"`
	Op    uint64 `json:"op"`
	Known uint64 `json:"known"`
	// Loss describes what may be lost.
	Loss     []string        `json:"loss"`
	Replicas []ForcedReplica `json:"replicas"` // best first

	initialMembers []config.Member // from the first node's file
	plan           force.Plan
	locks          []*datadir.Directory
}

// ForcedReplica describes the content of one directory.
type ForcedReplica struct {
	Replica uint32 `json:"replica"`
	// Incarnation is the directory's incarnation, starting at 1. Standing is the replica's role in the newest epoch; only
	// members are counted and chosen.
	Incarnation    uint64 `json:"incarnation"`
	Standing       string `json:"standing"`
	Member         bool   `json:"member"`
	Witness        bool   `json:"witness,omitempty"`
	Directory      string `json:"directory"`
	Epoch          uint64 `json:"epoch"` // the replica's own epoch
	View           uint64 `json:"view"`
	LastNormalView uint64 `json:"last_normal_view"`
	Op             uint64 `json:"op"`      // the last intact operation
	LogView        uint64 `json:"op_view"` // the view of the log, by which replicas are ranked
	Commit         uint64 `json:"commit"`
	Checkpoint     uint64 `json:"checkpoint"`
	// Whole is set if the replica has all data that it acknowledged, Chosen if it will restart from its own data, and Nothing
	// if it will restart empty because it is a witness with an unusable log.
	Whole   bool     `json:"whole"`
	Chosen  bool     `json:"chosen"`
	Nothing bool     `json:"nothing,omitempty"`
	Damage  []string `json:"damage,omitempty"`
	// Error says why the replica cannot be chosen, for example because its views are damaged.
	Error string `json:"error,omitempty"`
	// Forced lists the earlier occasions on which the directory was forced.
	Forced []string `json:"forced,omitempty"`

	pin     *dirpin.Dir
	remains force.DiskState
	index   int // its index in the input of the plan
}

// ReplicasToForce returns the arguments of PlanForce for each group. If all paths are directories of viewline start,
// wholeNodes is set, and the groups are those of their replicas. Otherwise the paths belong to one group.
func ReplicasToForce(paths []string) (groups [][]string, wholeNodes bool, err error) {
	byGroup := map[uint32][]string{}
	for _, path := range paths {
		replicas, isNode, err := replicasOfNode(path)
		if err != nil {
			return nil, false, err
		} else if !isNode {
			return [][]string{paths}, false, nil
		}
		for _, replica := range replicas {
			if directory := replica.Directory(path); !replica.Deleted && datadir.Exists(directory, ".") {
				byGroup[replica.Group] = append(byGroup[replica.Group], directory)
			}
		}
	}
	if len(byGroup) == 0 {
		return nil, false, fmt.Errorf("%w: these nodes have no replicas", ErrForce)
	}
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		groups = append(groups, byGroup[group])
	}
	return groups, true, nil
}

// replicasOfNode returns the replicas in a directory of viewline start, whether or not other nodes have joined it.
func replicasOfNode(path string) (replicas []RecordedReplica, isNode bool, err error) {
	if info, err := os.Stat(path); err == nil && !info.IsDir() { // a node file
		return nil, false, nil
	}
	switch record, err := ReadRecord(path); {
	case err != nil:
		return nil, false, err
	case record != nil:
		return record.Replicas, true, nil
	case !datadir.Exists(path, standaloneFile):
		return nil, false, nil
	}
	for _, file := range StandaloneFiles(path) {
		cfg, err := config.ReadNodeConfig(file)
		if err != nil {
			return nil, false, err
		}
		replicas = append(replicas, RecordedReplica{Group: cfg.Group, Replica: cfg.Replica})
	}
	return replicas, true, nil
}

// PlanForce examines the directories of a group's nodes, given as directories or node files. All must belong to one
// group, and all nodes must be stopped. Include every available directory: data that exists only in the others will
// be lost. The members of the group are those of the newest epoch in any directory. Errors are ErrForce,
// ErrForceBackend, config.ErrConfig and those of datadir.Open.
func PlanForce(paths []string) (*ForcePlan, error) {
	f := &ForcePlan{}
	err := f.open(paths)
	if err == nil {
		err = f.choose()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (f *ForcePlan) open(paths []string) error {
	for n, path := range paths {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			path = filepath.Join(path, config.NodeFile)
		}
		cfg, err := config.ReadNodeConfig(path)
		if err != nil {
			return err
		}
		if n == 0 {
			f.Cluster, f.Group, f.Durability, f.initialMembers = cfg.Cluster, cfg.Group, cfg.Durability, cfg.Members
		}
		if cfg.Cluster != f.Cluster || cfg.Group != f.Group || cfg.Durability != f.Durability {
			return fmt.Errorf("%w: %s differs in cluster, group or durability from %s", ErrForce, path, paths[0])
		}
		impl, err := backend.Lookup(cfg.Backend)
		if err != nil {
			return err
		}
		if !impl.CanForce() {
			return fmt.Errorf("%w: %s uses backend %s", ErrForceBackend, groupname.Label(cfg.Group), impl.Name())
		}
		if err := f.examine(cfg); err != nil {
			return err
		}
	}
	return nil
}

func (f *ForcePlan) examine(cfg *config.NodeConfig) error {
	identity, err := config.Identity(cfg)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(f.Replicas, func(r ForcedReplica) bool {
		return r.Replica == cfg.Replica && r.Incarnation == identity.Incarnation
	}) {
		return fmt.Errorf("%w: replica %d is given twice", ErrForce, cfg.Replica)
	}
	lock, err := datadir.Open(cfg.Data, identity)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	f.locks = append(f.locks, lock)
	pin := lock.Pin()
	// A replica that never started counts as one with an empty log.
	if err := CreateStorage(cfg, pin.Path()); err != nil {
		return pin.Explain(err)
	}
	r := ForcedReplica{Replica: cfg.Replica, Incarnation: identity.Incarnation, Directory: cfg.Data, Witness: config.IsWitness(cfg)}
	r.pin = pin
	// The first incarnation is 1 for a directory, but 0 in a membership.
	r.remains = force.UnreadableDisk(cfg.Replica, identity.Incarnation-1)
	if e, err := storage.Examine(pin.Lend()); err != nil {
		r.Error = err.Error()
	} else {
		found := e.Remains
		found.Replica, found.Incarnation = r.remains.Replica, r.remains.Incarnation
		r.remains, r.Epoch, r.Whole, r.Forced = found, e.Epoch, found.Whole, e.Forced
		r.View, r.LastNormalView = uint64(found.HardState.View), uint64(found.HardState.LastNormalView)
		r.Commit, r.Op, r.LogView = uint64(found.HardState.Commit), uint64(found.Op), uint64(e.View)
		r.Checkpoint = uint64(found.Checkpoint.Op)
		for _, damage := range e.Damage {
			r.Damage = append(r.Damage, fmt.Sprintf("%s: operations %d to %d", damage.File, damage.First, damage.Last))
		}
	}
	f.Replicas = append(f.Replicas, r)
	return nil
}

// choose sorts the replicas and marks f+1 of them.
func (f *ForcePlan) choose() error {
	found := make([]force.DiskState, len(f.Replicas))
	for i := range f.Replicas {
		found[i] = f.Replicas[i].remains
	}
	first := make([]uint32, len(f.initialMembers))
	for i, member := range f.initialMembers {
		first[i] = member.Replica
	}
	plan := force.NewPlan(force.FirstMembers(first, config.WitnessOf(f.initialMembers)), found)
	f.plan, f.Epoch, f.Members = plan, uint64(plan.Members.Epoch), len(plan.Members.Members)
	f.Needed, f.View, f.Op, f.Known = plan.Needed, uint64(plan.View), uint64(plan.Op), uint64(plan.Known)
	ordered := make([]ForcedReplica, len(f.Replicas))
	for place, at := range plan.Order {
		r := f.Replicas[at]
		r.index, r.Standing, r.Member = at, plan.Standings[at].String(), plan.Standings[at] <= force.Behind
		r.Chosen, r.Nothing = place < plan.Chosen, plan.Needed && at == plan.Discarded
		r.Witness = r.Witness || plan.Members.IsWitness(r.remains.Replica)
		ordered[place] = r
	}
	f.Replicas = ordered
	switch {
	case plan.Usable < plan.Quorum():
		return fmt.Errorf("%w: %d of the group's %d replicas are required, but only %d of the given ones are usable%s", ErrForce, plan.Quorum(), f.Members, plan.Usable, f.describeUnusable())
	case plan.Unrecoverable():
		return fmt.Errorf("%w: no current member has any usable data: keep all directories, and see \"A damaged disk\" "+
			"in docs/operate/FAILURES.md, or restore a backup", ErrForce)
	case f.Needed:
		f.Loss = f.describeLoss()
	}
	return nil
}

// describeUnusable lists the directories that are not counted, with the reasons.
func (f *ForcePlan) describeUnusable() (text string) {
	for i := range f.Replicas {
		switch r := &f.Replicas[i]; {
		case r.Error != "":
			text += fmt.Sprintf("; replica %d: %s", r.Replica, r.Error)
		case !r.Member:
			text += fmt.Sprintf("; replica %d is %s", r.Replica, r.Standing)
		case r.Witness:
			text += fmt.Sprintf("; replica %d is a witness, which has no state and cannot restart a group alone", r.Replica)
		}
	}
	return text
}

func (f *ForcePlan) describeLoss() []string {
	var loss []string
	if f.Op == 0 {
		loss = append(loss, fmt.Sprintf("ALL DATA of %s is lost: it restarts empty.", groupname.Phrase(f.Group)))
	}
	if f.Known > f.Op {
		loss = append(loss, fmt.Sprintf("Operations %d to %d are known to have existed, and are lost.", f.Op+1, f.Known))
	}
	switch f.Durability {
	case vr.DurabilityAsync.String():
		loss = append(loss, "Durability async: writes acknowledged shortly before the crash (100 ms, or longer if the disks lagged) may be lost. "+
			"They cannot be identified.")
	case vr.DurabilityMemory.String():
		loss = append(loss, "Durability memory: any write acknowledged since the last clean shutdown of these replicas may be lost. "+
			"They cannot be identified.")
	default:
		loss = append(loss, "Durability sync: acknowledged writes that existed only in the damaged data are lost.")
	}
	missing := f.Members
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.Member {
			missing--
		}
		if r := &f.Replicas[i]; r.Nothing {
			loss = append(loss, fmt.Sprintf("The log of the witness, replica %d, starts after the end of all surviving data, and is discarded.", r.Replica))
		}
	}
	if missing > 0 {
		loss = append(loss, fmt.Sprintf("%d of the group's %d replicas were not given. Data that exists only there is lost, and they stop when they detect this.", missing, f.Members))
	}
	if f.Group == config.CoordinatorGroup {
		return append(loss, "This is the coordinator: timestamps may be issued twice, and the order of transactions may no longer match real time.")
	}
	return append(loss, "Acknowledged transactions may be undone on this shard and remain committed on others.")
}

// Execute marks the chosen directories and records in each of them that it was forced, with the time. If a run was
// interrupted, it may be repeated; after a complete run nothing is left to do. The directories of replicas that are
// not members stay unchanged.
func (f *ForcePlan) Execute(at time.Time) error {
	if !f.Needed {
		return nil
	}
	var chosen []uint32
	for i := range f.Replicas {
		if f.Replicas[i].Chosen {
			chosen = append(chosen, f.Replicas[i].Replica)
		}
	}
	note := fmt.Sprintf("replicas %v start from what they have, up to operation %d; operations were known up to %d", chosen, f.Op, f.Known)
	// Mark the replicas that are not chosen first. If the run is interrupted, a later run can still safely choose one of them.
	for _, starts := range []bool{false, true} {
		for i := range f.Replicas {
			mark, marked := f.plan.Mark(f.Replicas[i].index)
			if !marked || mark.Starts != starts {
				continue
			}
			if f.Replicas[i].pin.IsClosed() {
				return fmt.Errorf("%w: the plan has been closed; make a new one", ErrForce)
			}
			if err := storage.Force(f.Replicas[i].pin.Lend(), mark, at, note); err != nil {
				return fmt.Errorf("cluster: %w", err)
			}
		}
	}
	return nil
}

// Close releases the directories.
func (f *ForcePlan) Close() error {
	var err error
	for _, lock := range f.locks {
		err = errors.Join(err, lock.Close())
	}
	return err
}
