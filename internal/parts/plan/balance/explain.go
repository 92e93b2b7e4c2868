package balance

import (
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/base/text/keytext"
)

// explain says why the heaviest shard can give nothing more to the lightest.
func (s *solver) explain() string {
	bins := s.ascending(s.By)
	source, target := bins[len(bins)-1], bins[0]
	if len(s.offer(source, target, math.Inf(1))) > 0 {
		return fmt.Sprintf("moving more load off shard %d would give another shard over %v times the mean bytes; "+
			"add a shard", source.ID, fillMax)
	}
	pinned := slices.DeleteFunc(slices.Clone(source.pieces), func(p *piece) bool { return !p.pinned })
	if len(source.pieces) == 0 || weightOf(pinned)[s.By] > source.weight[s.By]/2 {
		return fmt.Sprintf("most of shard %d is in slots with pinned keys, which stay", source.ID)
	}
	largest, total := slices.MaxFunc(source.pieces, compareWeights(s.By)), 0.0
	for _, shard := range s.Shards {
		total += shard.Total[s.By]
	}
	measure := [...]string{Bytes: "data", Load: "requests"}[s.By]
	share := fmt.Sprintf("%.0f %% of the %s", 100*largest.amount[s.By]/max(total, 1), measure)
	name, found := s.majority(largest.keys)
	switch {
	case found:
	case s.hasRanges() && s.By == Load:
		return share + " go to the newest keys of a sequence, which no split divides; " +
			"begin those keys with a hash, or use hash placement"
	default:
		name = fmt.Sprintf("slot %d", largest.slot)
	}
	return fmt.Sprintf("%s has %s, and cannot be divided", name, share)
}

// majority names the tag or the key of over half of the keys.
func (s *solver) majority(keys []string) (name string, found bool) {
	counts := map[string]int{}
	for _, key := range keys {
		name = fmt.Sprintf("key %.200s", keytext.Format(key))
		if tag := s.Plan.Tag(key); tag != "" {
			name = fmt.Sprintf("tag %.200s", keytext.Format(tag))
		}
		counts[name]++
		if 2*counts[name] > len(keys) {
			return name, true
		}
	}
	return "", false
}
