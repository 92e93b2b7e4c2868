package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/route"
)

// ErrJoin means that Join created no directory. The message says why, and what to do.
var ErrJoin = errors.New("cluster: cannot create the new replica")

// JoinOptions describe the replica for which Join creates a directory. Groups, Group and Address are required.
type JoinOptions struct {
	// Groups are the cluster's groups, the coordinator's first. The member lists may be incomplete; Join discovers the rest.
	Groups []config.Group
	// Group is the group to join; 0 is the coordinator's.
	Group uint32
	// Replica is the id of the new replica: either higher than the id of every past and present member, or that of a
	// member which has lost its data and is replaced. 0 means the next free id.
	Replica uint32
	// Address is the HOST:PORT of the new replica. If replicas of other groups have the same address, their process runs the
	// new replica too.
	Address string
	// Witness makes the new replica a witness; see Member.Witness. A replaced member keeps its kind.
	Witness bool
	// Directory is the node's directory. If empty, it is a directory in Parent with the node's name.
	Directory, Parent string
	// Identity is a directory with the new node's certificate. Alternatively, Authority is the directory of the cluster's CA,
	// with which Join issues one. If both are empty, the node uses plaintext.
	Identity, Authority string
	// Dial is added to the gRPC options of the connections to the members.
	Dial []grpc.DialOption
}

// JoinResult describes the directory of a new replica.
type JoinResult struct {
	Cluster string `json:"cluster"`
	Group   uint32 `json:"group"`
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	// Incarnation identifies the data directory. It is higher than every earlier incarnation of this replica.
	Incarnation uint64 `json:"incarnation"`
	// Node is the path of the node's file. Changed is false if the file existed already.
	Node    string `json:"node"`
	Changed bool   `json:"changed"`
	// Shares is set if replicas of other groups have this address, and must therefore run in the same process.
	Shares bool `json:"shares"`
	// Member is set if this incarnation is already a member, and Returns if an earlier incarnation of the replica is.
	Member  bool `json:"member"`
	Returns bool `json:"returns"`
	// Note lists, one per line, the settings in the new file that could not be determined with certainty.
	Note string `json:"note,omitempty"`
}

// Join fetches the configuration of a group from the running cluster, and creates the directory of a new replica, with
// node.toml and an empty data directory. Once started, the replica catches up as a learner; it votes only after the group has
// committed a membership with exactly this incarnation. Join is idempotent, and completes an interrupted run. Errors are
// ErrJoin, config.ErrConfig, operator.ErrNoPrimary and those of package datadir.
func Join(ctx context.Context, options JoinOptions) (*JoinResult, error) {
	j := joiner{options: options}
	if err := j.discover(ctx); err != nil {
		return nil, err
	}
	if err := j.checkCA(ctx); err != nil {
		return nil, err
	}
	if err := j.inspect(); err != nil {
		return nil, err
	}
	incarnation, err := j.chooseIncarnation(uint64(time.Now().UnixNano()))
	if err != nil {
		return nil, err
	}
	return j.create(incarnation)
}

// joiner is the state of one call of Join.
type joiner struct {
	options      JoinOptions
	coordinators []config.Member
	group        operator.Members
	// settings are the group's settings, and notes describe the uncertain ones.
	settings map[string]string
	notes    []string
	// sharesAddress is set if replicas of other groups have the same address.
	sharesAddress bool
	// directory is the node's directory, and config its existing node.toml or nil.
	directory string
	config    *config.NodeConfig
	// diskIncarnation is the incarnation of the existing data directory, or 0 if there is none. inUse is set if a process has
	// locked it.
	diskIncarnation uint64
	inUse           bool
	// diskFormat is the format of the existing data directory, or 0 if it is in use.
	diskFormat uint32
	// impliedID is set if no id was given, and the id of the member with the same address was used.
	impliedID bool
}

// discover fetches the group's membership and settings, and the coordinator's members.
func (j *joiner) discover(ctx context.Context) (err error) {
	o := &j.options
	if err := config.CheckAddress(o.Address); err != nil {
		return err
	}
	at := slices.IndexFunc(o.Groups, func(g config.Group) bool { return g.ID == o.Group })
	if at < 0 {
		return fmt.Errorf("%w: the cluster has no group %d", ErrJoin, o.Group)
	}
	if j.group, err = operator.AwaitMembers(ctx, o.Groups[at], o.Dial...); err != nil {
		return err
	}
	if err := j.checkFormat(o.Group); err != nil {
		return err
	}
	if o.Replica != 0 { // query again: a member counts as failed only if it is unreachable twice
		if found, err := operator.FindMembers(ctx, o.Groups[at], o.Dial...); err == nil && found.Epoch >= j.group.Epoch {
			j.group = found
		}
	}
	coordinators := o.Groups[0].Members
	if newer, err := operator.FindMembers(ctx, o.Groups[0], o.Dial...); err == nil {
		coordinators = newer.AsGroup().Members
	}
	j.coordinators = membersOf(coordinators)
	j.settings, j.notes = groupSettings(j.group.Replicas, j.group.Primary, sync.OnceValue(func() map[string]string { return j.recordedSettings(ctx) }))
	for _, group := range o.Groups {
		for _, member := range group.Members {
			j.sharesAddress = j.sharesAddress || member.Address == o.Address && group.ID != o.Group
		}
	}
	return nil
}

// checkFormat returns an error if the members of a group run an older release, in a format that this one only migrates.
func (j *joiner) checkFormat(group uint32) error {
	if have, need := j.group.NewestFormat, datadir.CurrentFormat(group); have < need {
		return fmt.Errorf("%w: %s has format %d, and this release needs %d: "+
			"stop all nodes and start them with this release", ErrJoin, groupname.Phrase(group), have, need)
	}
	return nil
}

// inspect determines the replica's id and examines its directory.
func (j *joiner) inspect() error {
	o := &j.options
	for _, member := range j.group.Members {
		switch {
		case member.Address != o.Address || member.Replica == o.Replica:
		case o.Replica == 0:
			o.Replica, j.impliedID = member.Replica, true // this may be a repeated run for that member
		default:
			return fmt.Errorf("%w: %s is the address of replica %d", ErrJoin, o.Address, member.Replica)
		}
	}
	if o.Replica == 0 && o.Directory == "" {
		o.Replica = j.nextFreeID()
	}
	if j.directory = o.Directory; j.directory == "" {
		j.directory = filepath.Join(o.Parent, config.NodeName(o.Group, j.replicaID()))
	}
	cfg, err := config.ReadNodeConfig(filepath.Join(j.directory, config.NodeFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil {
		j.config = cfg
		o.Replica = cmp.Or(o.Replica, cfg.Replica)
		if cfg.Cluster != j.group.Cluster || cfg.Group != o.Group || cfg.Replica != o.Replica || cfg.Own != "" && cfg.Own != o.Address {
			return fmt.Errorf("%w: %s belongs to %s at %s in cluster %s: remove it, or choose another --directory; "+
				"each additional new replica also needs its own id (--replica)", ErrJoin,
				j.directory, config.NodeName(cfg.Group, cfg.Replica), cfg.Address(), cfg.Cluster)
		}
	}
	o.Replica = j.replicaID()
	return j.inspectData()
}

// nextFreeID returns the next id, skipping those of other new replicas whose directories have the same parent.
func (j *joiner) nextFreeID() uint32 {
	for next := j.group.Largest + 1; ; next++ {
		cfg, err := config.ReadNodeConfig(filepath.Join(j.options.Parent, config.NodeName(j.options.Group, next), config.NodeFile))
		if err != nil || cfg.Cluster != j.group.Cluster || cfg.Group != j.options.Group || cfg.Address() == j.options.Address {
			return next
		}
	}
}

// replicaID returns the requested id, or the next free one.
func (j *joiner) replicaID() uint32 {
	if j.options.Replica != 0 {
		return j.options.Replica
	}
	return j.group.Largest + 1
}

// dataDirectory returns the data directory, which an existing configuration file may place elsewhere.
func (j *joiner) dataDirectory() string {
	if j.config != nil {
		return j.config.Data
	}
	return filepath.Join(j.directory, config.DataDirectory)
}

// inspectData finds the incarnation of the data directory.
func (j *joiner) inspectData() error {
	identity, err := config.Identity(j.newConfig(0))
	if err != nil {
		return err
	}
	identity.Incarnation = 0 // accept any
	directory, err := datadir.Open(j.dataDirectory(), identity)
	switch {
	case errors.Is(err, datadir.ErrNotInitialized):
		return nil
	case errors.Is(err, datadir.ErrInUse) && j.config != nil:
		j.inUse, j.diskIncarnation = true, max(j.config.Incarnation, 1)
		return nil
	case err != nil:
		return fmt.Errorf("cluster: init: %w", err)
	}
	j.diskIncarnation, j.diskFormat = directory.Identity().Incarnation, directory.Identity().Format
	return directory.Close()
}

// chooseIncarnation returns the directory's incarnation, or a new one for a new directory. New incarnations come from a clock
// with nanosecond resolution, so that no two directories have the same; the group accepts only the one that its
// membership names.
func (j *joiner) chooseIncarnation(now uint64) (uint64, error) {
	o := &j.options
	member, present := j.group.Member(o.Replica)
	switch {
	case !present && o.Replica <= j.group.Largest:
		return 0, fmt.Errorf("%w: replica %d was removed from %s, and ids are never reused: omit --replica",
			ErrJoin, o.Replica, groupname.Label(o.Group))
	case present && o.Witness && !member.Witness:
		return 0, fmt.Errorf("%w: replica %d stores data, and cannot be replaced by a witness with the same id", ErrJoin, o.Replica)
	case j.diskIncarnation != 0 && j.diskIncarnation < member.Incarnation:
		return 0, fmt.Errorf("%w: %s belongs to an obsolete incarnation of replica %d: remove it", ErrJoin, j.directory, o.Replica)
	case j.diskIncarnation == 1 && j.config == nil:
		return 0, fmt.Errorf("%w: %s belongs to an initial member of its group, but its %s is missing: put the file back", ErrJoin, j.directory, config.NodeFile)
	case j.diskIncarnation != 0 && j.diskIncarnation != member.Incarnation && j.diskFormat != 0 && j.diskFormat < j.group.NewestFormat:
		return 0, fmt.Errorf("%w: %s has format %d, but the log of %s now requires %d: remove the directory", ErrJoin, j.directory, j.diskFormat,
			groupname.Label(o.Group), j.group.NewestFormat)
	case j.diskIncarnation != 0:
		return j.diskIncarnation, nil
	case j.impliedID:
		return 0, fmt.Errorf("%w: %s is the address of replica %d; if that replica has lost its data, add --replica %d", ErrJoin, o.Address, o.Replica, o.Replica)
	case present && len(j.group.Members) == 1:
		return 0, fmt.Errorf("%w: replica %d is the only member of %s, so no other replica has its data", ErrJoin, o.Replica, groupname.Label(o.Group))
	case present && j.isHealthy(member):
		return 0, fmt.Errorf("%w: replica %d at %s is healthy and needs no new incarnation; to move it with its data, put the new "+
			"address in its node.toml, start it there, and run: viewline member replace", ErrJoin, o.Replica, member.Address)
	}
	return max(now, member.Incarnation+1), nil
}

// isHealthy reports whether a member responds with its current incarnation and takes part in the group.
func (j *joiner) isHealthy(member operator.EpochMember) bool {
	if j.group.Incarnations[member.Replica] != member.Incarnation {
		return false
	}
	return slices.ContainsFunc(j.group.Replicas, func(r operator.Replica) bool {
		return r.Replica == member.Replica && r.Error == "" && r.Failure == "" && r.Status == "normal"
	})
}

// newConfig returns the configuration file for this incarnation.
func (j *joiner) newConfig(incarnation uint64) *config.NodeConfig {
	o, m := &j.options, &j.group
	member, _ := m.Member(o.Replica)
	cfg := &config.NodeConfig{
		Cluster: m.Cluster, Group: o.Group, Replica: o.Replica, Joining: true, Witness: o.Witness || member.Witness, Own: o.Address, Incarnation: incarnation, Data: config.DataDirectory,
		Placement: m.Placement, Backend: m.Backend, Durability: m.Durability, Log: m.Log, Coordinators: j.coordinators,
	}
	if impl, err := backend.Lookup(m.Backend); err == nil {
		cfg.Log = impl.JoinLog(m.Log)
	}
	config.SetLeases(cfg, false) // unless the group's settings enable them
	cfg.TLS = j.tlsConfig()
	cfg.Members = membersOf(m.AsGroup().Members)
	if o.Group != config.CoordinatorGroup {
		return cfg
	}
	for _, group := range o.Groups[1:] {
		cfg.Shards = append(cfg.Shards, config.ShardLayout{ID: group.ID, Replicas: membersOf(group.Members)})
	}
	return cfg
}

// membersOf converts members to the format of the file.
func membersOf(group []config.GroupMember) (members []config.Member) {
	for _, member := range group {
		members = append(members, config.Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
	}
	return members
}

// applySettings copies the group's settings into a new configuration, keeping those that an operator has set in an existing
// node.toml. The administrators always come from the group, because the existing file may list one who has since been removed.
func (j *joiner) applySettings(cfg *config.NodeConfig) error {
	if j.config != nil && j.config.TLS != nil {
		kept := *j.config.TLS
		cfg.TLS = &kept
	}
	if err := config.ApplySettings(cfg, j.settings); err != nil {
		return fmt.Errorf("%w: %w", ErrJoin, err)
	}
	if j.config == nil {
		return nil
	}
	cfg.Admin, cfg.Peers = j.config.Admin, j.config.Peers
	cfg.SessionsMax, cfg.Memory = cmp.Or(j.config.SessionsMax, cfg.SessionsMax), cmp.Or(j.config.Memory, cfg.Memory)
	cfg.Timeouts = cmp.Or(j.config.Timeouts, cfg.Timeouts)
	cfg.History = cmp.Or(j.config.History, cfg.History)
	if cfg.Timeouts.Snapshot != 0 {
		cfg.History = 0 // the file uses the former key, snapshot
	}
	if j.config.Listen != j.config.Address() {
		cfg.Listen = j.config.Listen
	}
	if j.config.Data != filepath.Join(j.directory, config.DataDirectory) {
		cfg.Data = j.config.Data
	}
	return nil
}

// create creates whatever is missing. It writes node.toml last.
func (j *joiner) create(incarnation uint64) (*JoinResult, error) {
	member, present := j.group.Member(j.options.Replica)
	done := &JoinResult{
		Cluster: j.group.Cluster, Group: j.options.Group, Replica: j.options.Replica, Address: j.options.Address, Incarnation: incarnation,
		Node: filepath.Join(j.directory, config.NodeFile), Member: present && member.Incarnation == incarnation,
		Returns: present && member.Incarnation < incarnation, Shares: j.sharesAddress,
	}
	if j.inUse || j.diskIncarnation == incarnation && j.config != nil && max(j.config.Incarnation, 1) == incarnation {
		return done, nil
	}
	cfg := j.newConfig(incarnation)
	if err := j.applySettings(cfg); err != nil {
		return nil, err
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := j.issueCertificate(cfg); err != nil {
		return nil, err
	}
	if err := createDataDirectory(j.dataDirectory(), cfg, j.group.NewestFormat); err != nil {
		return nil, err
	}
	if err := j.inheritMarks(j.dataDirectory()); err != nil {
		return nil, err
	}
	done.Changed, done.Note = true, strings.Join(j.notes, "\n")
	return done, config.WriteNodeConfig(done.Node, cfg)
}

// inheritMarks fences a new data directory, and enables its moves, if a member of the group has done so. Without the
// fence, the new replica could pass the log on to a member that runs an older release.
func (j *joiner) inheritMarks(data string) error {
	if j.group.Fenced {
		if err := datadir.MarkFenced(data); err != nil {
			return err
		}
	}
	if j.options.Group == config.CoordinatorGroup || !j.group.MovesEnabled {
		return nil
	}
	return datadir.MarkMovesEnabled(data)
}

// groupSettings returns the settings for a new replica, with a note for each one on which the members disagree.
// recorded is called only in case of a disagreement.
func groupSettings(members []operator.Replica, primary uint32, recorded func() map[string]string) (values map[string]string, notes []string) {
	values = map[string]string{}
	for _, key := range config.SettingKeys() {
		reported := slices.Sorted(maps.Keys(operator.SettingValues(members, key)))
		if len(reported) == 0 {
			continue
		}
		value, source := reported[0], "the names that all members list"
		if key == operator.SettingAdministrators { // intersect: an administrator removed on any node must not return
			value = strings.Join(slices.DeleteFunc(config.SplitNames(value), func(name string) bool {
				return slices.ContainsFunc(reported, func(names string) bool { return !slices.Contains(config.SplitNames(names), name) })
			}), ",")
		} else if key == config.SettingLeases { // rule: JoinCopiesRequestedLeases
			// An earlier release may have written the record.
			value, source = strconv.FormatBool(allRequestLeases(members)), "leases need the request of all members"
		} else if len(reported) > 1 {
			value, source = resolveSetting(members, primary, key, recorded())
		}
		values[key] = value
		if len(reported) > 1 {
			notes = append(notes, fmt.Sprintf("the members disagree on %s, so the new replica uses %q: %s", key, value, source))
		}
	}
	return values, notes
}

// allRequestLeases reports whether leases are enabled on all members that have reported the setting.
func allRequestLeases(members []operator.Replica) bool {
	return !slices.ContainsFunc(members, func(r operator.Replica) bool {
		value, reported := r.Settings[config.SettingLeases]
		return reported && value != "true"
	})
}

// resolveSetting chooses among the different values that members report.
func resolveSetting(members []operator.Replica, primary uint32, key string, recorded map[string]string) (value, source string) {
	if value, known := recorded[key]; known {
		return value, "the last value that they agreed on"
	}
	for i := range members {
		if reported, has := members[i].Settings[key]; has && (source == "" || members[i].Replica == primary) {
			value, source = reported, fmt.Sprintf("the value of replica %d", members[i].Replica)
		}
	}
	return value, source
}

// recordedSettingsTimeout limits how long Join waits for the recorded settings.
const recordedSettingsTimeout = 5 * time.Second

// recordedSettings fetches the group's settings as recorded at the coordinator. The result is empty if there is no record.
func (j *joiner) recordedSettings(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, recordedSettingsTimeout)
	defer cancel()
	options := route.Options{Dial: j.options.Dial}
	for _, member := range j.coordinators {
		options.Coordinators = append(options.Coordinators, member.Address)
	}
	router, err := route.Open(ctx, options)
	if err != nil {
		return nil
	}
	defer router.Close() //nolint:errcheck // Close always returns nil
	response, _ := router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: config.SettingsRequest(j.options.Group), Resend: true})
	return config.RecordedSettings(response)
}
