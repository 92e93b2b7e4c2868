package balance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
)

// scenario reports whether a world of four shards ends as its rule intends.
type scenario struct {
	rule  omit.Rule
	plan  placement.Plan
	holds func(*world) bool
}

func TestEachRuleIsNeeded(t *testing.T) {
	for _, scenarios := range []map[string]scenario{bytesScenarios(), loadScenarios(), growthScenarios(), autoScenarios()} {
		for name, s := range scenarios {
			t.Run(name, func(t *testing.T) {
				require.True(t, s.holds(newWorld(t, 1, 4, s.plan)))
				if omit.Enabled {
					w := newWorld(t, 1, 4, s.plan)
					w.omitted = omit.Of(s.rule)
					require.False(t, s.holds(w))
				}
			})
		}
	}
}

// quarters gives the keys that begin with a to d to the shards 1 to 4.
func (w *world) quarters() *world {
	w.Plan.Splits = []string{"b", "c", "d"}
	copy(w.Slots[:], []uint32{1, 2, 3, 4})
	return w
}

// fillRest gives each shard of quarters but the first some bytes.
func (w *world) fillRest(bytes float64) *world {
	return w.quarters().add("b%06d", 100, bytes, 0).add("c%06d", 100, bytes, 0).add("d%06d", 100, bytes, 0)
}

func bytesScenarios() map[string]scenario {
	return map[string]scenario{
		"a small difference moves nothing": {"balance.RuleTolerance", ranges(), func(w *world) bool {
			return w.add("a%06d", 500, 1.12*gib, 0).fillRest(gib).rebalance(Bytes).CopyBytes == 0
		}},
		"an empty cluster gives a new shard slots": {"balance.RuleSmallClusterCountsSlots", placement.Plan{}, func(w *world) bool {
			w.shards = 8
			w.rebalance(Bytes)
			return w.add("k%06d", 4000, gib, 0).largest(Bytes) < 1.2
		}},
		"a fifth shard costs a fifth of the data": {"balance.RuleStopAtTheMean", placement.Plan{}, func(w *world) bool {
			w.add("k%06d", 4000, gib, 0).shards = 5
			w.rebalance(Bytes)
			return w.copiedShare() < 0.21
		}},
		"one of two large keys moves": {"balance.RuleLargePieceMoves", ranges(), func(w *world) bool {
			w.add("a%06d", 2, 4*gib, 0).fillRest(gib).rebalance(Bytes)
			return w.largest(Bytes) < 1.2
		}},
		"a large tag leaves no shard empty": {"balance.RuleSmallShardsShare", placement.Plan{Tags: true}, func(w *world) bool {
			w.addTags(1, 70*gib, 0).addTags(1000, 30*gib, 0).shards = 7
			w.rebalance(Bytes)
			return w.totals()[6].Total[Bytes] > 4*gib
		}},
		"a pinned key stays": {"balance.RulePinsStay", placement.Plan{}, func(w *world) bool {
			w.Plan.Pins = []placement.Pin{{OID: "k0", Slot: 0}, {OID: "k1", Slot: 1}}
			return strings.Contains(w.add("k%d", 2, gib, 0).rebalance(Bytes).Reason, "pinned") && w.copied == 0
		}},
		"ascending keys need few ranges": {"balance.RuleRangesAreLarge", ranges(), func(w *world) bool {
			w.shards = 8
			return len(w.automate().appendFor(1).Plan.Splits) < 100
		}},
		"the last ranges are enough": {"balance.RulePartsGrowAtTheLimit", placement.Plan{}, func(w *world) bool {
			for n := range placement.SlotCount - 4 {
				w.Plan.Splits = append(w.Plan.Splits, fmt.Sprintf("z%04d", n))
			}
			return w.add("k%06d", 400, 100*gib, 0).rebalance(Bytes).Reason == ""
		}},
		"four shards need three splits": {"balance.RuleFewSplits", ranges(), func(w *world) bool {
			for range 500 {
				w.add("k%06d", 1, 1e6*w.random.Float64(), 0)
			}
			return len(w.rebalance(Bytes).Plan.Splits) == 1+3
		}},
	}
}

func loadScenarios() map[string]scenario {
	return map[string]scenario{
		"a light load moves nothing": {"balance.RuleQuietLoadIsNoise", ranges(), func(w *world) bool {
			return strings.Contains(w.add("k%06d", 100, gib, 40).rebalance(Load).Reason, "too few") && w.copied == 0
		}},
		"load overfills no shard": {"balance.RuleLoadLeavesRoom", ranges(), func(w *world) bool {
			reason := w.add("a%06d", 500, gib, 5000).fillRest(1.7 * gib).rebalance(Load).Reason
			return w.largest(Bytes) < 1.26 && strings.Contains(reason, "times the mean bytes")
		}},
		"ascending keys are not split": {"balance.RuleLoadMustStay", ranges(), func(w *world) bool {
			for _, it := range w.add("k%06d", 2*SampleKeys, gib, 5000).items[SampleKeys:] {
				w.requests = append(w.requests, it.key)
			}
			return strings.Contains(w.rebalance(Load).Reason, "newest keys") && w.copied == 0
		}},
		"distant hot keys move alone": {"balance.RuleHotKeyMovesAlone", ranges(), func(w *world) bool {
			for range 4 {
				w.add("k%06d", 500, gib, 0).add("k%06d", 1, 10, 1000)
			}
			w.rebalance(Load)
			return w.largest(Load) == 1 && w.copiedShare() < 0.01
		}},
		"hot tags move alone": {"balance.RuleHotSlotsFirst", placement.Plan{Tags: true}, func(w *world) bool {
			w.addTags(2000, gib, 500).addTags(40, 1000, 5000).shards = 8
			w.rebalance(Load)
			return w.largest(Load) < 1.25 && w.copiedShare() < 0.35
		}},
		"the smaller of two busy intervals moves": {"balance.RuleFewBytes", ranges(), func(w *world) bool {
			w.shards = 2
			w.Slots = placement.Even([]uint32{1})
			w.add("k%06d", 200, gib, 1000).add("k%06d", 400, 1e6, 2000).add("k%06d", 200, gib, 1000).rebalance(Load)
			return w.copiedShare() < 0.1
		}},
	}
}

func growthScenarios() map[string]scenario {
	return map[string]scenario{
		"nodes that join in turn cause one step": {"balance.RuleAwaitCalm", placement.Plan{}, func(w *world) bool {
			a := w.add("k%06d", 2000, 8*gib, 0).automate().pass(time.Hour)
			for a.nodes < 20 {
				a.nodes++
				a.pass(time.Minute)
			}
			return a.pass(time.Hour).copiedShare() < 0.83 && a.shards == 20
		}},
		"a small cluster keeps its slots": {"balance.RuleSlotsAloneStartNothing", placement.Plan{Tags: true}, func(w *world) bool {
			w.addTags(1, 4e6, 0).addTags(100, 8e6, 0).rebalance(Bytes)
			before := w.Slots
			return w.automate().pass(time.Hour).Slots == before
		}},
		"replacing a node adds no shard": {"balance.RuleAwaitDrain", placement.Plan{}, func(w *world) bool {
			a := w.automate().pass(time.Hour)
			a.nodes++
			a.pass(9*time.Minute).nodes--
			return a.pass(time.Hour).shards == 4
		}},
		"a new primary uses empty nodes after a minute": {"balance.RuleEmptyNodesDoNotWait", placement.Plan{}, func(w *world) bool {
			a := w.automate()
			a.nodes = 15
			return a.pass(2*time.Minute).shards == 15
		}},
	}
}

func autoScenarios() map[string]scenario {
	return map[string]scenario{
		"a stale size causes no walk": {"balance.RuleWaitAfterMove", ranges(), func(w *world) bool {
			return w.add("k%06d", 500, 4*gib, 0).automate().pass(time.Hour).walks == 4
		}},
		"a large tag is measured once an hour": {"balance.RuleRestAfterNothing", placement.Plan{Tags: true}, func(w *world) bool {
			a := w.add("{t}%d", 1, 4*gib, 0).automate().pass(3 * time.Hour)
			return a.walks == 3 && strings.Contains(a.auto.Next(a.cluster(), a.now).Detail, "tag t has 100 %")
		}},
		"the first import is spread at once": {"balance.RuleNewShardsEndRest", ranges(), func(w *world) bool {
			a := w.automate()
			a.nodes = 6
			a.pass(15*time.Minute).add("k%06d", 500, 4*gib, 0)
			return a.pass(15*time.Minute).largest(Bytes) < 1.1
		}},
		"a cancelled goal does not return at once": {"balance.RuleYieldToOperator", ranges(), func(w *world) bool {
			a := w.add("k%06d", 500, 4*gib, 0).automate()
			a.auto.Pause(a.now)
			return a.pass(time.Hour).copied == 0 && a.pass(time.Hour).copied > 0
		}},
		"full nodes get no new shard": {"balance.RuleEmptyNodesFirst", placement.Plan{}, func(w *world) bool {
			a := w.add("k%06d", 500, 4*gib, 0).automate().pass(time.Hour)
			c := a.cluster()
			c.Nodes, c.ShortOfDisk = 18, true
			return fmt.Sprint(a.auto.Next(c, a.now).Adding) == "[5 6]"
		}},
		"small ranges make room for new ones": {"balance.RuleJoinSmallRanges", placement.Plan{}, func(w *world) bool {
			for n := range placement.SlotCount - 1 {
				w.Plan.Splits, w.Slots[n] = append(w.Plan.Splits, fmt.Sprintf("k%06d", n+1)), uint32(1+n%4)
			}
			w.Plan.Pins = []placement.Pin{{OID: "pin", Slot: 1}}
			w.add("k%06d", 1023, gib, 0).add("k%06d", 500, 4*gib, 0).automate().pass(time.Hour)
			return w.largest(Bytes) < 1.1 && w.owner("pin") == 2
		}},
		"even, full nodes get no new shard": {"balance.RuleEvenNodesKeepTheirShards", placement.Plan{}, func(w *world) bool {
			a := w.automate().pass(time.Hour)
			c := a.cluster()
			c.Nodes, c.ShortOfDisk = 6, true
			return !a.auto.Next(c, a.now).Pending
		}},
		"ranges are reused": {"balance.RuleMergeRanges", placement.Plan{}, func(w *world) bool {
			for n := range placement.SlotCount - 1 {
				w.Plan.Splits = append(w.Plan.Splits, fmt.Sprintf("z%04d", n))
			}
			return w.add("k%06d", 500, 4*gib, 0).automate().pass(time.Hour).largest(Bytes) < 1.1
		}},
	}
}
