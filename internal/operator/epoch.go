package operator

import (
	"context"
	"errors"
	"fmt"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// left is the status of a replica that is no longer a member and no longer needed by the new epoch.
const left = "left"

// awaitEpoch waits until a primary serves in the new epoch and the former members are no longer needed.
func (c *attempt) awaitEpoch(ctx context.Context) error {
	err := Poll(ctx, func() error {
		found, err := findMembers(ctx, c.around(), answerTimeout, c.options.Dial)
		if err != nil {
			return err
		}
		if found.Epoch < c.done.Epoch || found.Primary == 0 {
			return errors.New("the new epoch has no serving primary yet")
		}
		c.done.Primary = found.Primary
		return c.dismiss(ctx)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsettled, err)
	}
	return nil
}

// dismiss asks the former members whether they are still needed. It does not wait for nodes that do not answer,
// because a primary already serves in the new epoch.
func (c *attempt) dismiss(ctx context.Context) error {
	gone := Group{ID: c.done.Group}
	stays := map[string]bool{}
	for _, member := range c.done.Members {
		stays[member.Address] = true
	}
	next := Membership{Members: c.done.Members}
	for _, member := range c.before.Members {
		now, present := next.Member(member.Replica)
		if !stays[member.Address] && !(present && now.Incarnation == member.Incarnation) {
			gone.Members = append(gone.Members, Member{Replica: member.Replica, Address: member.Address})
		}
	}
	c.done.Left, c.done.Silent = nil, nil
	for _, r := range Ask(ctx, []Group{gone}, c.options.Dial...) {
		switch {
		case r.Error != "" || r.Failure != "":
			c.done.Silent = append(c.done.Silent, r.Replica)
		case r.Status != left:
			return fmt.Errorf("replica %d is in state %s and is still needed", r.Replica, r.Status)
		default:
			c.done.Left = append(c.done.Left, r.Replica)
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
