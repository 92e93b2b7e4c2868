package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/plan/balance"
)

// topCount is the length of the lists of a Profile.
const topCount = 10

// Profile says what makes a shard large or busy. Keys and tags are in the notation of `--key-format text`.
type Profile struct {
	Shard uint32 `json:"shard"`
	Bytes uint64 `json:"bytes"`
	// Load is in requests per second.
	Load uint64 `json:"load"`
	// MedianKey has about half of the bytes before it. It is empty if there are no keys.
	MedianKey string `json:"median_key"`
	// Largest and Busiest have up to ten entries each, in descending order.
	Largest []KeyGroup `json:"largest"`
	Busiest []KeyGroup `json:"busiest"`
}

// KeyGroup has the keys of a hash tag, or else of a slot. Its load, and the bytes of a tag, are estimated from about a
// thousand keys of the shard.
type KeyGroup struct {
	Slot int    `json:"slot"`
	Tag  string `json:"tag,omitempty"`
	// From is the first key of the slot's range, if there is one.
	From  string `json:"from,omitempty"`
	Bytes uint64 `json:"bytes"`
	Load  uint64 `json:"load"`
}

// Top records the requests of a shard for a few seconds, and has it examine all its keys. progress may be nil.
func (c *Client) Top(ctx context.Context, shard uint32, progress func(stage string)) (*Profile, error) {
	d, err := c.fetchDraft(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(d.shards, shard) {
		return nil, fmt.Errorf("%w: there is no shard %d", ErrRefused, shard)
	}
	layout, meter, measured := d.keyLayout(), c.meter(progress), &balance.Shard{ID: shard, Walk: &balance.Walk{}}
	if slices.Contains(d.slots, shard) {
		if err = meter.Totals(ctx, &layout, balance.Load, measured); err == nil {
			err = meter.Walk(ctx, &layout, measured)
		}
	}
	if err != nil {
		return nil, convertMeasureError(err)
	}
	groups := groupKeys(&layout, measured)
	profile := &Profile{
		Shard: shard, Bytes: measured.Walk.Bytes, Load: rounded(measured.Total[balance.Load]),
		Largest: top(groups, func(g KeyGroup) uint64 { return g.Bytes }),
		Busiest: top(groups, func(g KeyGroup) uint64 { return g.Load }),
	}
	if median := measured.Walk.Median(); median != "" {
		profile.MedianKey = keytext.Format(median)
	}
	return profile, nil
}

func groupKeys(layout *balance.Layout, shard *balance.Shard) (groups []KeyGroup) {
	plan, amounts := &layout.Plan, map[KeyGroup]balance.Amount{}
	add := func(key string, by balance.Measure, amount float64) {
		group := KeyGroup{Slot: int(plan.Slot(key)), Tag: plan.Tag(key)}
		if sum := amounts[group]; layout.Slots[group.Slot] == shard.ID { // a scan may begin at another shard's key
			sum[by] += amount
			amounts[group] = sum
		}
	}
	if plan.Tags {
		for _, run := range shard.Walk.Runs {
			add(run.Key, balance.Bytes, float64(run.Bytes))
		}
	} else {
		for slot, bytes := range shard.Walk.SlotBytes {
			amounts[KeyGroup{Slot: slot}] = balance.Amount{balance.Bytes: float64(bytes)}
		}
	}
	for _, key := range shard.Requests {
		add(key, balance.Load, shard.Total[balance.Load]/float64(len(shard.Requests)))
	}
	for group, amount := range amounts {
		group.Bytes, group.Load = rounded(amount[balance.Bytes]), rounded(amount[balance.Load])
		if group.Tag != "" {
			group.Tag = keytext.Format(group.Tag)
		}
		if group.Slot > 0 && group.Slot <= len(plan.Splits) {
			group.From = keytext.Format(plan.Splits[group.Slot-1])
		}
		groups = append(groups, group)
	}
	return groups
}

func top(groups []KeyGroup, amount func(KeyGroup) uint64) []KeyGroup {
	groups = slices.DeleteFunc(append([]KeyGroup{}, groups...), func(g KeyGroup) bool { return amount(g) == 0 })
	slices.SortFunc(groups, func(a, b KeyGroup) int {
		return cmp.Or(cmp.Compare(amount(b), amount(a)), cmp.Compare(a.Slot, b.Slot), strings.Compare(a.Tag, b.Tag))
	})
	return groups[:min(len(groups), topCount)]
}
