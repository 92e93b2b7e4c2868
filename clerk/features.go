package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// checkFeatures returns ErrUpgrade unless the shards support the transaction's atomic operations, conditions and
// expiry, which an older server would silently ignore. A server that supports scans supports those too. Each shard is
// probed once, with a scan of one of the transaction's own keys, since the user may not read others. A server that
// denies access supports them as well, and the commit then gets the proper error.
func (c *Clerk) checkFeatures(ctx context.Context, all workset.Content) error {
	if err := c.checkFormatLimits(ctx, all); err != nil {
		return err
	}
	var oids []string
	probe := func(oid string) {
		if _, known := c.upgraded.Load(c.ShardOf(oid)); !known {
			oids = append(oids, oid)
		}
	}
	if c.options.ConsistentReads && (all.HasWrites() || len(all.Conditions) > 0) {
		for i := range all.Reads { // a value from a snapshot can be validated only by its fingerprint
			probe(all.Reads[i].OID)
		}
	}
	for i := range all.Conditions {
		probe(all.Conditions[i].OID)
	}
	for i := range all.Writes {
		if write := &all.Writes[i]; write.Kind > txn.Delete || write.Lasts > 0 || write.Until > 0 {
			probe(write.OID)
		}
	}
	err := c.link.ReadAll(ctx, oids, featureProbe, func(p *link.Part) error {
		c.upgraded.Store(uint32(p.Shard), true)
		return nil
	})
	if errors.Is(err, route.ErrVersion) || errors.Is(err, route.ErrInvalidArgument) {
		return fmt.Errorf("%w: %w", ErrUpgrade, err)
	}
	if errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

// featureProbe returns a scan of the first key, whose response shows what a shard supports. Any shard serves it.
func featureProbe(part *link.Part) *pb.Request {
	own := Key(part.OIDs[0])
	scan := &pb.ScanRequest{From: []byte(own.From), To: []byte(own.To), NamesOnly: true, Limit: 1}
	return &pb.Request{Body: &pb.Request_Scan{Scan: scan}}
}

// checkFormatLimits returns an error if a commit is too large for the log format of one of its shards. The clerk has to
// ask, because an older node reports a long scan as stale, which Update would retry forever.
func (c *Clerk) checkFormatLimits(ctx context.Context, all workset.Content) error {
	exceeded := all.CheckOldLimits()
	if exceeded == nil {
		return nil
	}
	for pause := c.options.BackoffMin; ; pause = min(2*pause, c.options.BackoffMax) {
		old, err := c.findOldShard(ctx, all)
		switch {
		case old != 0:
			return fmt.Errorf("%w; %w: shard %d has higher limits after `viewline upgrade`", exceeded, ErrUpgrade, old)
		case err == nil:
			return nil
		case !link.Retryable(err):
			return link.ClientError(err)
		}
		if c.link.Backoff(ctx, pause) != nil {
			return c.link.Unavailable(ctx, err)
		}
	}
}

// findOldShard returns a shard of the commit that lacks wire.FormatLargeTxns, or 0.
func (c *Clerk) findOldShard(ctx context.Context, all workset.Content) (txn.ShardID, error) {
	current := c.router.Map()
	isUnknown := func(shard txn.ShardID) bool {
		_, known := c.largeTxns.Load(shard)
		return !known
	}
	if !slices.ContainsFunc(current.Shards(), isUnknown) {
		return 0, nil
	}
	round := &link.Round{}
	for _, part := range all.Split(current) {
		if isUnknown(part.Shard) {
			round.Parts = append(round.Parts, link.Part{Shard: part.Shard, OIDs: []string{all.ProbeKey()}})
		}
	}
	c.link.SendAll(ctx, round, featureProbe)
	for i := range round.Parts {
		switch p := &round.Parts[i]; {
		case p.Response.GetScan().GetFormat() >= wire.FormatLargeTxns:
			c.largeTxns.Store(p.Shard, true)
		case p.Err == nil, errors.Is(p.Err, route.ErrVersion), errors.Is(p.Err, route.ErrInvalidArgument):
			return p.Shard, nil
		case errors.Is(link.ClientError(p.Err), ErrDenied): // the user may only write; the shard checks its own part
		default:
			return 0, p.Err
		}
	}
	return 0, nil
}
