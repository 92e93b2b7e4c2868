package coordinator

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// The format versions of operations and checkpoints. namesVersion adds maps with a placement plan, usersVersion adds
// users, settingsVersion adds settings, and rosterVersion adds nodes.
const (
	formatVersion   = 1
	namesVersion    = 2
	usersVersion    = state.FormatUsers
	settingsVersion = state.FormatSettings
	rosterVersion   = state.FormatRoster
)

// versionFor returns the version for an operation or a checkpoint with this map.
func versionFor(m *state.Map) uint32 {
	if m != nil && m.Technique != state.Hash {
		return namesVersion
	}
	return formatVersion
}

// checkpointBytesMax is larger than any checkpoint: the largest map has 1,024 shards with 63 members and 16 KiB of
// settings each.
const checkpointBytesMax = 64 << 20

// Decoding errors. Invalid data never changes the replicated state.
var (
	// errOperation means that the data is not an operation of the coordinator.
	errOperation = errors.New("coordinator: malformed operation")
	// errCheckpoint means that the data is not a checkpoint of the coordinator.
	errCheckpoint = errors.New("coordinator: malformed checkpoint")
)

func encodeOperation(operation state.Operation) ([]byte, error) {
	message := &pb.CoordinatorOperation{Version: formatVersion}
	if encodeMoves(operation, message) {
		message.Version = state.FormatMoves
	}
	switch o := operation.(type) {
	case state.Bootstrap:
		message.Version, message.Body = max(versionFor(o.Map), o.Format), &pb.CoordinatorOperation_Bootstrap{Bootstrap: mapMessage(o.Map)}
	case state.RaiseMark:
		message.Body = &pb.CoordinatorOperation_RaiseMark{RaiseMark: &pb.RaiseMark{Mark: uint64(o.Mark)}}
	case markWithLag:
		raise := &pb.RaiseMark{Mark: uint64(o.Mark), Lag: o.lag.message()}
		message.Body = &pb.CoordinatorOperation_RaiseMark{RaiseMark: raise}
	case state.ChangeGroup:
		message.Body = &pb.CoordinatorOperation_ChangeGroup{ChangeGroup: groupMessage(&o.Group)}
	case state.RaiseFormat:
		message.Version, message.Body = max(o.Format, usersVersion), &pb.CoordinatorOperation_RaiseFormat{RaiseFormat: &pb.RaiseLogFormat{}}
	case state.ChangeUser:
		message.Version, message.Body = usersVersion, &pb.CoordinatorOperation_ChangeUser{ChangeUser: wire.ChangeUser(&o.Change)}
	case state.ChangeRoster:
		message.Version, message.Body = rosterVersion, &pb.CoordinatorOperation_ChangeRoster{ChangeRoster: wire.RosterChange(o.Change)}
	case state.RecordSettings:
		message.Version, message.Body = settingsVersion, &pb.CoordinatorOperation_RecordSettings{RecordSettings: settingsMessage(o.GroupSettings)}
	}
	return proto.Marshal(message)
}

// decodeOperation accepts any input; every error is an errOperation.
func decodeOperation(bytes []byte) (state.Operation, error) {
	var message pb.CoordinatorOperation
	if err := proto.Unmarshal(bytes, &message); err != nil {
		return nil, fmt.Errorf("%w: %w", errOperation, err)
	}
	operation, version, err := parseOperation(&message)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errOperation, err)
	}
	if message.GetVersion() != version {
		return nil, fmt.Errorf("%w: version %d", errOperation, message.GetVersion())
	}
	return operation, nil
}

// parseOperation also returns the version that such an operation must have.
func parseOperation(message *pb.CoordinatorOperation) (state.Operation, uint32, error) {
	if operation, err := parseMovesOperation(message); operation != nil {
		return operation, state.FormatMoves, err
	}
	switch body := message.GetBody().(type) {
	case *pb.CoordinatorOperation_Bootstrap:
		layout, err := parseMap(body.Bootstrap)
		if version := message.GetVersion(); version >= usersVersion && version <= state.FormatNewest {
			return state.Bootstrap{Map: layout, Format: version}, version, err
		}
		return state.Bootstrap{Map: layout}, versionFor(layout), err
	case *pb.CoordinatorOperation_RaiseMark:
		raise := state.RaiseMark{Mark: txn.Timestamp(body.RaiseMark.GetMark())}
		if lag := body.RaiseMark.GetLag(); lag != nil {
			return markWithLag{RaiseMark: raise, lag: parseMarkLag(lag)}, formatVersion, nil
		}
		return raise, formatVersion, nil
	case *pb.CoordinatorOperation_ChangeGroup:
		group := parseGroup(body.ChangeGroup)
		return state.ChangeGroup{Group: group}, formatVersion, group.Validate()
	case *pb.CoordinatorOperation_RaiseFormat:
		if version := message.GetVersion(); version >= settingsVersion && version <= state.FormatNewest {
			return state.RaiseFormat{Format: version}, version, nil
		}
		return state.RaiseFormat{}, usersVersion, nil
	case *pb.CoordinatorOperation_ChangeRoster:
		return state.ChangeRoster{Change: wire.ParseRosterChange(body.ChangeRoster)}, rosterVersion, nil
	case *pb.CoordinatorOperation_RecordSettings:
		settings := parseSettings(body.RecordSettings)
		return state.RecordSettings{GroupSettings: settings}, settingsVersion, settings.Validate()
	case *pb.CoordinatorOperation_ChangeUser:
		change, err := wire.ParseChangeUser(body.ChangeUser)
		return state.ChangeUser{Change: change}, usersVersion, err
	default:
		return nil, 0, fmt.Errorf("version %d has an unknown body", message.GetVersion())
	}
}

func encodeCheckpoint(of *state.State, applied replication.OpNumber) ([]byte, error) {
	message := &pb.CoordinatorCheckpoint{Version: versionFor(of.Map()), Mark: uint64(of.Mark()), Applied: uint64(applied)}
	if of.Map() != nil {
		message.Map = mapMessage(of.Map())
	}
	if of.Format() >= usersVersion {
		message.Version, message.Users = of.Format(), wire.Users(of.Users())
	}
	if of.Roster().Version > 0 {
		message.Roster = wire.Roster(of.Roster())
	}
	for _, group := range of.Settings() {
		message.Settings = append(message.Settings, settingsMessage(group))
	}
	if of.Moves().Version > 0 {
		message.Moves = movesMessage(of.Moves())
	}
	return proto.Marshal(message)
}

// decodeCheckpoint accepts any input; every error is an errCheckpoint.
func decodeCheckpoint(bytes []byte) (*state.State, replication.OpNumber, error) {
	var message pb.CoordinatorCheckpoint
	if err := proto.Unmarshal(bytes, &message); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", errCheckpoint, err)
	}
	var current *state.Map
	if message.GetMap() != nil {
		var err error
		if current, err = parseMap(message.GetMap()); err != nil {
			return nil, 0, fmt.Errorf("%w: %w", errCheckpoint, err)
		}
	}
	restored, err := restore(&message, current)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", errCheckpoint, err)
	}
	return restored, replication.OpNumber(message.GetApplied()), nil
}

func restore(message *pb.CoordinatorCheckpoint, current *state.Map) (*state.State, error) {
	mark := txn.Timestamp(message.GetMark())
	if version := message.GetVersion(); version >= usersVersion && version <= state.FormatNewest {
		users, err := wire.ParseUsers(message.GetUsers())
		if err != nil {
			return nil, err
		}
		restored, err := state.RestoreUsers(mark, current, users)
		if err != nil {
			return nil, err
		}
		err = restored.Apply(state.RaiseFormat{Format: version})
		for _, group := range message.GetSettings() {
			err = cmp.Or(err, restored.Apply(state.RecordSettings{GroupSettings: parseSettings(group)}))
		}
		if message.GetRoster() != nil {
			err = cmp.Or(err, restored.RestoreRoster(wire.ParseRoster(message.GetRoster())))
		}
		return restored, cmp.Or(err, restoreMoves(restored, message.GetMoves()))
	}
	if message.GetVersion() != versionFor(current) {
		return nil, fmt.Errorf("version %d", message.GetVersion())
	}
	return state.Restore(mark, current)
}

// parseMap parses and validates a map; every error is a state.ErrLayout.
func parseMap(message *pb.ShardMap) (*state.Map, error) {
	if got := len(message.GetSlots()); got != placement.SlotCount {
		return nil, fmt.Errorf("%w: %d slots instead of %d", state.ErrLayout, got, placement.SlotCount)
	}
	technique := message.GetTechnique()
	if technique < pb.Technique_TECHNIQUE_HASH || technique > pb.Technique_TECHNIQUE_TAGS {
		return nil, fmt.Errorf("%w: unknown placement technique %d", state.ErrLayout, technique)
	}
	plan, err := wire.ParsePlacement(message.GetPlacement())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", state.ErrLayout, err)
	}
	m := &state.Map{
		Version: message.GetVersion(), Technique: state.Technique(technique), Coordinator: parseGroup(message.GetCoordinator()),
		Slots: [placement.SlotCount]uint32(message.GetSlots()), Plan: plan, Removed: message.GetRemoved(),
	}
	for _, group := range message.GetShards() {
		m.Shards = append(m.Shards, parseGroup(group))
	}
	return m, m.Validate()
}

func parseGroup(message *pb.Group) state.Group {
	group := state.Group{ID: message.GetId(), Epoch: message.GetEpoch()}
	for _, member := range message.GetMembers() {
		group.Members = append(group.Members, state.Member{
			Replica: member.GetReplica(), Address: member.GetAddress(), Witness: member.GetWitness(),
		})
	}
	return group
}

func mapMessage(m *state.Map) *pb.ShardMap {
	message := &pb.ShardMap{
		Version: m.Version, Technique: pb.Technique(m.Technique), Coordinator: groupMessage(&m.Coordinator), Slots: m.Slots[:],
		Placement: wire.Placement(&m.Plan), Removed: m.Removed,
	}
	for i := range m.Shards {
		message.Shards = append(message.Shards, groupMessage(&m.Shards[i]))
	}
	return message
}

func groupMessage(group *state.Group) *pb.Group {
	message := &pb.Group{Id: group.ID, Epoch: group.Epoch}
	for _, member := range group.Members {
		message.Members = append(message.Members, &pb.Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
	}
	return message
}

func primaryMessage(p state.Primary) *pb.Primary {
	return &pb.Primary{Group: p.Group, Epoch: p.Epoch, View: p.View, Replica: p.Replica, Address: p.Address}
}

func parsePrimary(message *pb.Primary) state.Primary {
	return state.Primary{
		Group: message.GetGroup(), Epoch: message.GetEpoch(), View: message.GetView(), Replica: message.GetReplica(), Address: message.GetAddress(),
	}
}
