package order

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/omit"
)

// Each schedule continues a backup that has scanned the keys below "m" at timestamp 10.
func TestEachRuleIsNeeded(t *testing.T) {
	// Unless the backup is known to have all changes, the end of the scan must not complete it.
	continuesAt20 := func(c *Copy) bool {
		c.Begin(20)
		c.Scanned("")
		return c.Complete() == 0
	}
	changeBehindTheScan := func(c *Copy) bool {
		c.Take("a", 15, 20)
		return continuesAt20(c)
	}
	for rule, isSafe := range map[omit.Rule]func(*Copy) bool{
		"order.RuleAscend":     func(c *Copy) bool { return !c.Begin(9) },
		"order.RuleAllSeen":    continuesAt20,
		"order.RuleFollow":     continuesAt20,
		"order.RuleReadAgain":  changeBehindTheScan,
		"order.RuleNothingDue": changeBehindTheScan,
		"order.RuleKeepLater": func(c *Copy) bool {
			c.Take("a", 12, 0)
			c.Take("a", 18, 20)
			c.Begin(15)
			c.Reread(c.Due())
			return continuesAt20(c)
		},
		"order.RuleAheadOfScan": func(c *Copy) bool {
			c.Take("p", 15, 20)
			c.Scanned("q")
			return continuesAt20(c)
		},
		"order.RuleSinceSeen": func(c *Copy) bool {
			c.Take("a", 15, 20)
			c.Begin(20)
			c.Lost(30)
			return c.Next().Since == 14
		},
	} {
		run := func(omitted omit.Set) bool {
			c := New(10)
			omitted.Apply(c)
			c.Begin(10)
			c.Scanned("m")
			return isSafe(c)
		}
		assert.True(t, run(""), "with rule %s", rule)
		if omit.Enabled {
			assert.False(t, run(omit.Of(rule)), "without rule %s", rule)
		}
	}
}
