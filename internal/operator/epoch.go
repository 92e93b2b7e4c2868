package operator

import (
	"context"
	"errors"
	"fmt"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// statusLeft is the status of a removed replica that the new epoch no longer needs.
const statusLeft = "left"

// awaitEpoch waits until a primary serves in the new epoch and the former members are no longer needed.
func (c *reconfiguration) awaitEpoch(ctx context.Context) error {
	err := Poll(ctx, func() error {
		found, err := findMembers(ctx, c.oldAndNewMembers(), probeTimeout, c.options.Dial)
		if err != nil {
			return err
		}
		if found.Epoch < c.result.Epoch || found.Primary == 0 {
			return errors.New("the new epoch has no serving primary yet")
		}
		c.result.Primary = found.Primary
		return c.checkRemoved(ctx)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsettled, err)
	}
	return nil
}

// checkRemoved returns an error while a removed member is still needed. It does not wait for unreachable nodes, because the new
// epoch already has a serving primary.
func (c *reconfiguration) checkRemoved(ctx context.Context) error {
	gone := Group{ID: c.result.Group}
	stays := map[string]bool{}
	for _, member := range c.result.Members {
		stays[member.Address] = true
	}
	next := Membership{Members: c.result.Members}
	for _, member := range c.before.Members {
		now, present := next.Member(member.Replica)
		if !stays[member.Address] && !(present && now.Incarnation == member.Incarnation) {
			gone.Members = append(gone.Members, Member{Replica: member.Replica, Address: member.Address})
		}
	}
	c.result.Left, c.result.Silent = nil, nil
	for _, r := range Survey(ctx, []Group{gone}, c.options.Dial...) {
		switch {
		case r.Error != "" || r.Failure != "":
			c.result.Silent = append(c.result.Silent, r.Replica)
		case r.Status != statusLeft:
			return fmt.Errorf("replica %d is in state %s and is still needed", r.Replica, r.Status)
		default:
			c.result.Left = append(c.result.Left, r.Replica)
		}
	}
	return nil
}

func readReport(rows []*pb.ReplicaReport) []ReplicaReport {
	report := make([]ReplicaReport, len(rows))
	for i, row := range rows {
		report[i] = ReplicaReport{
			EpochMember: readMember(row.GetMember()), Was: row.GetWas(), Will: row.GetWill(), Heard: row.GetHeard(), Op: row.GetOp(),
			Lag: row.GetLag(), Ready: row.GetReady(),
		}
	}
	return report
}
