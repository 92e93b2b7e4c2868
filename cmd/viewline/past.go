package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// snapshotHelp is the part of a command's help about --at and --age.
const snapshotHelp = `--at reads what was there at an earlier timestamp: that of a transaction, which viewline put -o json writes, or of a
program's Txn.Timestamp or Snapshot.Timestamp. A timestamp is a time in milliseconds since 1970, times 262144.
--age reads what was there a while ago. Any replica of a shard answers that, for about that age after a majority is
lost. Old values are kept for about two minutes; see history in docs/CONFIGURATION.md.`

// snapshotFlags says which snapshot a command reads.
type snapshotFlags struct {
	command *cobra.Command
	at      uint64
	age     time.Duration
}

func addSnapshotFlags(command *cobra.Command) *snapshotFlags {
	p := &snapshotFlags{command: command}
	command.Flags().Uint64Var(&p.at, "at", 0, "read what was there at this timestamp")
	command.Flags().DurationVar(&p.age, "age", 0, "read what was there so long ago, from any replica")
	return p
}

func (p *snapshotFlags) changed(flag string) bool { return p.command.Flags().Changed(flag) }

func (p *snapshotFlags) validate() error {
	if p.changed("at") && p.changed("age") {
		return Usagef("--at and --age both say which snapshot to read: choose one of them")
	}
	return nil
}

// view reads from that snapshot, or from one of now if no flag is set.
func (p *snapshotFlags) view(ctx context.Context, c *clerk.Clerk, read func(*clerk.Snapshot) error) error {
	switch {
	case p.changed("at"):
		return c.ViewAt(ctx, txn.Timestamp(p.at), read)
	case p.changed("age"):
		return c.ViewAgo(ctx, p.age, read)
	default:
		return c.View(ctx, read)
	}
}
