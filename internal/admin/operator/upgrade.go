package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/text/groupname"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of Upgrade, in addition to those of the context.
var (
	// ErrUpgradeBlocked means that a replica is unreachable, has stopped, or runs an older release. Nothing was changed.
	ErrUpgradeBlocked = errors.New("operator: an upgrade needs every replica")
	// ErrMovesRefused means that enabling moves would be unsafe. Nothing was changed.
	ErrMovesRefused = errors.New("operator: cannot enable moves")
	// ErrNotUpgraded means that the upgrade of a group failed. The groups before it are upgraded.
	ErrNotUpgraded = errors.New("operator: some groups are not upgraded yet")
)

// coordinatorGroup is the group of the coordinator, whose log has formats of its own.
const coordinatorGroup = 0

// UpgradeOptions are the options of an upgrade. The zero value is valid.
type UpgradeOptions struct {
	// DryRun changes nothing.
	DryRun bool
	// Moves also enables moves.
	Moves bool
	// OnlyMoves makes Moves raise no format further than it must, so that a rollback stays possible.
	OnlyMoves bool
	// Timeout, if not 0, limits the upgrade of each group.
	Timeout time.Duration
	// Progress, if set, is called before each attempt to upgrade a group. why is the error of the previous attempt.
	Progress func(group GroupFormat, why error)
	Dial     []grpc.DialOption
}

// UpgradeResult is the result of an upgrade.
type UpgradeResult struct {
	// Format is the newest shard format that any node supports, and Coordinator the newest coordinator format.
	Format      uint32        `json:"format"`
	Coordinator uint32        `json:"coordinator_format"`
	DryRun      bool          `json:"dry_run"`
	Groups      []GroupFormat `json:"groups"`
	// Blockers are the replicas that must become reachable, or run a newer release, before the upgrade can start.
	Blockers []Blocker `json:"hindrances"`
	// Warning is set if the durability makes moves risky.
	Warning string `json:"warning,omitempty"`
}

// GroupFormat is the format of a group's log, before and after an upgrade.
type GroupFormat struct {
	Group  uint32 `json:"group"`
	Before uint32 `json:"before"`
	Format uint32 `json:"format"`
	// EnablesMoves is set if the upgrade is to enable a shard's moves, and EnabledMoves once it has.
	EnablesMoves bool `json:"enables_moves,omitempty"`
	EnabledMoves bool `json:"enabled_moves,omitempty"`
}

// Blocker is a replica that prevents the upgrade of its group.
type Blocker struct {
	Group   uint32 `json:"group"`
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	Why     string `json:"why"`
}

// Newest returns the format that a group should have.
func (u *UpgradeResult) Newest(group uint32) uint32 {
	if group == coordinatorGroup {
		return u.Coordinator
	}
	return u.Format
}

// Steps returns the formats to which a group has yet to be raised, in order.
func (u *UpgradeResult) Steps(group GroupFormat) (formats []uint32) {
	if group.EnablesMoves && !group.EnabledMoves {
		formats = append(formats, formatMoves)
	}
	if newest := u.Newest(group.Group); group.Format < newest {
		formats = append(formats, newest)
	}
	return slices.Compact(formats)
}

// Title names a group in a sentence.
func (g GroupFormat) Title() string { return groupname.Phrase(g.Group) }

// Upgrade raises the log of each group, one at a time, to the newest format that the nodes support. Older releases cannot read
// that format. It checks all groups first, and changes nothing while a replica blocks the upgrade. It is idempotent, and
// resumes an interrupted upgrade.
func Upgrade(ctx context.Context, groups []Group, options UpgradeOptions) (UpgradeResult, error) {
	replicas := Survey(ctx, groups, options.Dial...)
	done := planUpgrade(replicas)
	if options.Moves {
		done = planMoves(replicas, options.OnlyMoves)
	}
	done.DryRun = options.DryRun
	if len(done.Blockers) > 0 {
		return done, fmt.Errorf("%w: %s", ErrUpgradeBlocked, describeBlockers(done.Blockers))
	}
	if options.Moves {
		if err := checkMoves(replicas); err != nil {
			return done, err
		}
		done.Warning = MovesWarning(replicas)
	}
	if options.DryRun {
		return done, nil
	}
	for i := range done.Groups {
		group := &done.Groups[i]
		at := slices.IndexFunc(groups, func(g Group) bool { return g.ID == group.Group })
		for _, format := range done.Steps(*group) {
			if err := raiseFormat(ctx, groups[at], *group, format, &options); err != nil {
				return done, fmt.Errorf("%w: %s: %w", ErrNotUpgraded, group.Title(), err)
			}
			group.Format, group.EnabledMoves = max(group.Format, format), group.EnablesMoves
		}
	}
	return done, nil
}

// The formats that enable moves. A shard's later formats do not.
const (
	formatMoves            = 7
	formatMovesCoordinator = 8
)

// planMoves is planUpgrade with moves. It goes beyond their formats only as far as all shard replicas can. The
// coordinator comes last, so that no move begins before all shards are ready.
func planMoves(replicas []Replica, onlyMoves bool) UpgradeResult {
	replicas = slices.Clone(replicas)
	plan := UpgradeResult{Format: formatMoves, Coordinator: formatMovesCoordinator}
	var supported []uint32
	for i := range replicas {
		r := &replicas[i]
		if r.supportsMoves {
			r.NewestFormat = max(r.NewestFormat, plan.Newest(r.Group))
		}
		if r.Group != coordinatorGroup {
			supported = append(supported, r.NewestFormat)
		}
	}
	if !onlyMoves && len(supported) > 0 {
		plan.Format = max(plan.Format, slices.Min(supported))
	}
	plan.addGroups(replicas, true)
	slices.SortStableFunc(plan.Groups, func(a, b GroupFormat) int { return cmp.Compare(min(b.Group, 1), min(a.Group, 1)) })
	return plan
}

// MovesWarning returns what a move can lose with the durability of the replicas, or "".
func MovesWarning(replicas []Replica) string {
	at := slices.IndexFunc(replicas, func(r Replica) bool { return r.Durability == "memory" })
	if at < 0 {
		return ""
	}
	return groupname.Phrase(replicas[at].Group) + " has durability memory: " +
		"if most replicas of a group crash together after a move, " +
		"viewline force can return to a state before it, and only a restore recovers the moved keys"
}

// checkMoves returns an ErrMovesRefused unless moves may be enabled.
func checkMoves(replicas []Replica) error {
	for i := range replicas {
		r := &replicas[i]
		if r.Durability == "async" {
			return fmt.Errorf("%w: %s has durability async, so a power cut could undo a copy whose source is already deleted", ErrMovesRefused, groupname.Phrase(r.Group))
		}
	}
	return nil
}

// planUpgrade determines the format of each group, and the replicas that block the upgrade.
func planUpgrade(replicas []Replica) UpgradeResult {
	plan := UpgradeResult{Format: 1}
	for i := range replicas {
		newest := &plan.Format
		if replicas[i].Group == coordinatorGroup {
			newest = &plan.Coordinator
		}
		*newest = max(*newest, replicas[i].NewestFormat)
	}
	plan.addGroups(replicas, false)
	return plan
}

// addGroups sets Groups and Blockers for the formats that u has.
func (u *UpgradeResult) addGroups(replicas []Replica, moves bool) {
	u.Groups, u.Blockers = []GroupFormat{}, []Blocker{}
	pending := map[uint32]bool{}
	for _, group := range Assess(replicas).Groups {
		g := GroupFormat{Group: group.Group, Before: group.Format, Format: group.Format}
		g.EnablesMoves = moves && g.Group != coordinatorGroup &&
			!slices.ContainsFunc(replicas, func(r Replica) bool { return r.Group == g.Group && r.movesEnabled })
		u.Groups, pending[g.Group] = append(u.Groups, g), len(u.Steps(g)) > 0
	}
	for i := range replicas {
		r := &replicas[i]
		if reason := r.upgradeBlocker(u.Newest(r.Group)); pending[r.Group] && reason != "" {
			u.Blockers = append(u.Blockers, Blocker{Group: r.Group, Replica: r.Replica, Address: r.Address, Why: reason})
		}
	}
}

// upgradeBlocker returns why the replica blocks an upgrade to a format, or "".
func (r *Replica) upgradeBlocker(format uint32) string {
	switch {
	case r.Error != "":
		return "is unreachable"
	case r.NewestFormat < format:
		return "runs an older program"
	case r.Failure != "":
		return "has stopped: " + r.Failure
	default:
		return ""
	}
}

// namedMax is how many replicas an error names.
const namedMax = 10

func describeBlockers(by []Blocker) string {
	var parts []string
	for _, h := range by[:min(len(by), namedMax)] {
		parts = append(parts, fmt.Sprintf("replica %d of %s at %s %s", h.Replica, groupname.Phrase(h.Group), h.Address, h.Why))
	}
	if more := len(by) - namedMax; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}

// raiseFormat retries the upgrade of a group, following changes of its primary.
func raiseFormat(ctx context.Context, group Group, was GroupFormat, format uint32, options *UpgradeOptions) error {
	if options.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, options.Timeout)
		defer cancel()
		ctx = limited
	}
	var last error
	return Poll(ctx, func() error {
		if options.Progress != nil {
			options.Progress(was, last)
		}
		last = requestFormat(ctx, group, format, options.Dial)
		return last
	})
}

func requestFormat(ctx context.Context, group Group, format uint32, dial []grpc.DialOption) error {
	primary, err := AwaitPrimary(ctx, group, dial...)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(group.Members, func(m Member) bool { return m.Replica == primary })
	response, err := callAdmin(group.Members[at].Address, dial, func(client pb.AdminServiceClient) (*pb.RaiseFormatResponse, error) {
		return client.RaiseFormat(ctx, &pb.RaiseFormatRequest{Group: group.ID, Format: format})
	})
	if errors.Is(err, ErrDenied) {
		return Final{err}
	}
	if err != nil {
		return err
	}
	switch rejection := response.GetError(); rejection.GetCode() {
	case pb.Code_CODE_UNSPECIFIED:
		return nil
	case pb.Code_CODE_INVALID_ARGUMENT, pb.Code_CODE_UNKNOWN_GROUP:
		return Final{errors.New(rejection.GetMessage())}
	default: // all other errors are retryable
		return errors.New(rejection.GetMessage())
	}
}

// UpgradeNote reports that an upgrade is available, or returns "". It requires that all nodes support the new format and that
// all groups are healthy: Upgrade fails while a replica is missing, and a new shard has no format until it is serving.
func UpgradeNote(groups []GroupHealth) string {
	if slices.ContainsFunc(groups, func(g GroupHealth) bool { return g.Health != Healthy }) {
		return ""
	}
	shards := slices.DeleteFunc(slices.Clone(groups), func(g GroupHealth) bool { return g.Group == coordinatorGroup })
	coordinator := slices.DeleteFunc(slices.Clone(groups), func(g GroupHealth) bool { return g.Group != coordinatorGroup })
	for _, alike := range [][]GroupHealth{shards, coordinator} {
		if len(alike) == 0 {
			continue
		}
		newest := slices.MinFunc(alike, func(a, b GroupHealth) int { return cmp.Compare(a.NewestFormat, b.NewestFormat) }).NewestFormat
		alike = slices.DeleteFunc(alike, func(g GroupHealth) bool { return g.Format == 0 || g.Format >= newest })
		if len(alike) == 0 {
			continue
		}
		name := groupname.Phrase(alike[0].Group)
		have := strings.ToUpper(name[:1]) + name[1:] + " has"
		if len(alike) > 1 {
			have = fmt.Sprintf("%d shards have", len(alike))
		}
		return fmt.Sprintf("%s format %d, and all nodes support format %d, which older releases cannot read. To use it: viewline upgrade.",
			have, alike[0].Format, newest)
	}
	return ""
}

// confirmTimeout limits how long a member may take to write its directory's format.
const confirmTimeout = 5 * time.Second

// ConfirmFormat makes the node at an address raise the format of a replica's data directory. It returns nil only once that is
// durable. Only the group's primary may call it.
func ConfirmFormat(ctx context.Context, address string, request *pb.ConfirmFormatRequest, dial ...grpc.DialOption) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if address == "" {
		return errors.New("operator: its address is unknown")
	}
	response, err := callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.ConfirmFormatResponse, error) {
		return client.ConfirmFormat(ctx, request)
	})
	switch {
	case err != nil:
		return err
	case response.GetError() != nil:
		return fmt.Errorf("operator: %s", response.GetError().GetMessage())
	}
	return nil
}
