package demo

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/verify/workload"
)

// mover is a workload that renames directories of a Mirror back and forth. Each client has its own share of the moves.
type mover struct {
	tree    *listing.Mirror
	source  *listing.Source
	moves   []listing.Moved
	applied []bool // by move: the directory is at its destination
	count   atomic.Int64
	report  listing.Report
}

// newMover returns a workload for a tree that was loaded from source. The moves come from Source.PlanMoves.
func newMover(tree *listing.Mirror, source *listing.Source, moves []listing.Moved) *mover {
	return &mover{tree: tree, source: source, moves: moves, applied: make([]bool, len(moves))}
}

// Setup verifies that the stored tree equals the source.
func (m *mover) Setup(ctx context.Context, c *clerk.Clerk) error {
	_, err := m.tree.With(c).Verify(ctx, m.source, listing.VerifyOptions{})
	return err
}

// Step applies or reverts the client's next move.
func (m *mover) Step(ctx context.Context, client *workload.Client) error {
	share := (len(m.moves) - client.ID + client.Clients - 1) / client.Clients
	if share == 0 {
		return workload.ErrDone
	}
	i := client.ID + client.Steps%share*client.Clients
	return m.set(ctx, client.Clerk, i, !m.applied[i])
}

// set moves a directory to its destination or its origin, unless it is there.
func (m *mover) set(ctx context.Context, c *clerk.Clerk, i int, applied bool) error {
	if m.applied[i] == applied {
		return nil
	}
	from, to := m.moves[i].From, m.moves[i].To
	if !applied {
		from, to = to, from
	}
	if err := m.tree.With(c).Move(ctx, from, to); err != nil {
		return err
	}
	m.applied[i] = applied
	m.count.Add(1)
	return nil
}

// Check verifies the stored tree twice: with all moves applied, and with all moves reverted.
func (m *mover) Check(ctx context.Context, c *clerk.Clerk) (err error) {
	if m.report, err = m.verify(ctx, c, m.source.WithMoves(m.moves), true); err != nil {
		return fmt.Errorf("with all moves applied: %w", err)
	}
	if _, err := m.verify(ctx, c, m.source, false); err != nil {
		return fmt.Errorf("with all moves reverted: %w", err)
	}
	return nil
}

func (m *mover) verify(
	ctx context.Context, c *clerk.Clerk, want *listing.Source, applied bool,
) (listing.Report, error) {
	for i := range m.moves {
		if err := m.set(ctx, c, i, applied); err != nil {
			return listing.Report{}, err
		}
	}
	return m.tree.With(c).Verify(ctx, want, listing.VerifyOptions{})
}

// Moves returns the number of moves that have committed.
func (m *mover) Moves() int { return int(m.count.Load()) }

// Report returns the entries that Check verified with all moves applied.
func (m *mover) Report() listing.Report { return m.report }
