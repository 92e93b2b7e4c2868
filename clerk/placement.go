package clerk

import (
	"context"
	"fmt"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Place describes where a key is stored and which replicas serve it.
type Place struct {
	// Slot is one of the 1,024 partitions of the key space, numbered from 0. It depends on the key's hash or range, as
	// chosen when the cluster was created. Splitting or merging a range renumbers the later ones.
	Slot uint16
	// Shard serves the slot, according to this version of the cluster's map.
	Shard      uint32
	MapVersion uint64
	// Pinned is set if the cluster's configuration assigns the key to its slot explicitly.
	Pinned bool
	// Tag is the part of the key that was hashed, if the cluster uses hash tags and the key has one and is not Pinned.
	Tag string
	// From (inclusive) and To (exclusive) bound the key's range. The first range has no From and the last no To. Both
	// are empty with hash placement and for a Pinned key.
	From, To string
	// Primary is the shard's primary as known to the coordinator. It may be zero briefly after a start or a failure.
	Primary Member
	// Members are all replicas of the shard, ascending.
	Members []Member
}

// Member is a replica of a shard and the address of its node. A witness stores no data and is never primary.
type Member struct {
	Replica uint32
	Address string
	Witness bool
}

// WhoServes asks the coordinator where a key is stored. The key need not exist. ShardOf returns the shard without a
// request.
//
// It returns a *txn.LimitError for an invalid key, and ErrUnavailable if no coordinator responds before ctx ends.
func (c *Clerk) WhoServes(ctx context.Context, oid string) (Place, error) {
	if err := txn.CheckOID(oid); err != nil {
		return Place{}, err
	}
	request := &pb.Request{Body: &pb.Request_WhoServes{WhoServes: &pb.WhoServesRequest{Oids: [][]byte{[]byte(oid)}}}}
	response, err := c.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: request, Resend: true})
	switch {
	case err != nil && link.Retryable(err):
		return Place{}, c.link.Unavailable(ctx, err)
	case err != nil:
		return Place{}, link.ClientError(err)
	}
	answer := response.GetWhoServes()
	if len(answer.GetShards()) != 1 || len(answer.GetGroups()) != 1 {
		return Place{}, fmt.Errorf("%w: %d shards for one key", ErrRefused, len(answer.GetShards()))
	}
	plan := c.router.Map().Plan()
	place := Place{Slot: plan.Slot(oid), Shard: answer.GetShards()[0], MapVersion: answer.GetMapVersion(), Pinned: plan.Pinned(oid)}
	if !place.Pinned {
		place.Tag = plan.Tag(oid)
		place.From, place.To = plan.Range(oid)
	}
	for _, member := range answer.GetGroups()[0].GetMembers() {
		place.Members = append(place.Members, Member{Replica: member.GetReplica(), Address: member.GetAddress(), Witness: member.GetWitness()})
	}
	for _, primary := range answer.GetPrimaries() {
		place.Primary = Member{Replica: primary.GetReplica(), Address: primary.GetAddress()}
	}
	return place, nil
}
