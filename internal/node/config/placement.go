package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// The methods that assign keys to shards.
const (
	PlacementHash    = "hash"
	PlacementRange   = "range"
	PlacementHashTag = "hashtag"
)

// Pin assigns one key to a shard, overriding the placement method.
type Pin struct {
	OID   string `toml:"oid" json:"oid"`
	Shard uint32 `toml:"shard" json:"shard"`
}

func validatePlacement(method string) error {
	if method != PlacementHash && method != PlacementRange && method != PlacementHashTag {
		return fmt.Errorf("%w: placement is %q, need %q, %q or %q", ErrConfig, method, PlacementHash, PlacementHashTag, PlacementRange)
	}
	return nil
}

// buildPlan returns the shard of each slot, and the plan that maps keys to slots. The order of splits and pins is irrelevant.
// Every error is an ErrConfig.
func buildPlan(method string, splits []string, pins []Pin, shards []ShardLayout) (slots [placement.SlotCount]uint32, plan placement.Plan, err error) {
	if err := validatePlacement(method); err != nil {
		return slots, plan, err
	}
	if err := validateSplits(method, splits, len(shards)); err != nil {
		return slots, plan, err
	}
	ids := make([]uint32, len(shards))
	for i, shard := range shards {
		ids[i] = shard.ID
	}
	slots, plan.Tags = placement.Even(ids), method == PlacementHashTag
	if len(splits) > 0 {
		plan.Splits = slices.Sorted(slices.Values(splits))
		for slot := range slots { // range i has slot i; the last shard also gets the slots without a range
			slots[slot] = ids[min(slot, len(ids)-1)]
		}
	}
	for _, pin := range sortedPins(pins) {
		slot := slices.Index(slots[:], pin.Shard)
		if err := validatePin(pin, plan.Pins, slot >= 0); err != nil {
			return slots, plan, err
		}
		plan.Pins = append(plan.Pins, placement.Pin{OID: pin.OID, Slot: uint16(slot)})
	}
	if err := plan.Validate(); err != nil {
		return slots, plan, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return slots, plan, nil
}

func validateSplits(method string, splits []string, shards int) error {
	if method != PlacementRange {
		if len(splits) > 0 {
			return fmt.Errorf("%w: splits require placement = %q, not %q", ErrConfig, PlacementRange, method)
		}
		return nil
	}
	seen := map[string]bool{}
	for _, split := range splits {
		switch err := txn.CheckOID(split); {
		case split == "":
			return fmt.Errorf("%w: a split is empty; no key sorts below it", ErrConfig)
		case err != nil:
			return fmt.Errorf("%w: the split that begins with %q: %v", ErrConfig, split[:min(len(split), 20)], err) //nolint:errorlint // the file is wrong
		case seen[split]:
			return fmt.Errorf("%w: split %q is given twice", ErrConfig, split)
		}
		seen[split] = true
	}
	if len(splits) != shards-1 && shards > 1 { // a single shard may have ranges for shards that are added later
		return fmt.Errorf("%w: %d shards need %d splits, found %d", ErrConfig, shards, shards-1, len(splits))
	}
	return nil
}

// validatePin checks a pin, given the pins that sort before it and whether its shard exists.
func validatePin(pin Pin, others []placement.Pin, known bool) error {
	switch err := txn.CheckOID(pin.OID); {
	case err != nil:
		return fmt.Errorf("%w: a pin to shard %d: %v", ErrConfig, pin.Shard, err) //nolint:errorlint // the file is wrong
	case !known:
		return fmt.Errorf("%w: %q is pinned to shard %d, which does not exist", ErrConfig, pin.OID, pin.Shard)
	case len(others) > 0 && others[len(others)-1].OID == pin.OID:
		return fmt.Errorf("%w: %q is pinned twice", ErrConfig, pin.OID)
	default:
		return nil
	}
}

func sortedPins(pins []Pin) []Pin {
	return slices.SortedStableFunc(slices.Values(pins), func(a, b Pin) int {
		return cmp.Or(strings.Compare(a.OID, b.OID), cmp.Compare(a.Shard, b.Shard))
	})
}

// InitialShardMap returns the shard map of a new cluster, for a replica of the coordinator. It returns nil for a joining
// replica, which receives the map from its group.
func InitialShardMap(c *NodeConfig) (*pb.ShardMap, error) {
	if c.Joining {
		return nil, nil //nolint:nilnil // there is none
	}
	slots, plan, err := buildPlan(c.Placement, c.Splits, c.Pins, c.Shards)
	if err != nil {
		return nil, err
	}
	result := &pb.ShardMap{
		Version: 1, Technique: wire.Technique(&plan), Coordinator: &pb.Group{Id: CoordinatorGroup, Members: pbMembers(c.Coordinators)},
		Slots: slots[:], Placement: wire.Placement(&plan),
	}
	for _, shard := range c.Shards {
		result.Shards = append(result.Shards, &pb.Group{Id: shard.ID, Members: pbMembers(shard.Replicas)})
	}
	return result, nil
}

func pbMembers(members []Member) []*pb.Member {
	result := make([]*pb.Member, len(members))
	for i, member := range members {
		result[i] = &pb.Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness}
	}
	return result
}
