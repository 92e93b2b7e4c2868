package benchmode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

func TestEveryRowIsComplete(t *testing.T) {
	for _, m := range All() {
		t.Run(m.Name, func(t *testing.T) {
			assert.Regexp(t, `^[a-z][a-z0-9-]*$`, m.Name, "a sweep splits its values at commas and plus signs")
			assert.True(t, m.Hint != "" || m.Clerk.UsesLocks(), "an optimistic mode needs a Hint")
			assert.NotEmpty(t, m.Label)
			assert.Regexp(t, `^[A-Z].*\.$`, m.Note, "a report joins the notes into a paragraph")
			assert.Regexp(t, `^#[0-9a-f]{6}$`, m.Color)
			assert.True(t, m.Published || !m.Baseline, "a Baseline must be Published")
		})
	}
}

// A row that omits Clerk fails here, because the zero value is that of the default mode.
func TestRowsAreDistinct(t *testing.T) {
	for i, m := range All() {
		for _, earlier := range All()[:i] {
			pair := earlier.Name + " and " + m.Name
			assert.NotEqual(t, earlier.Name, m.Name, pair)
			assert.NotEqual(t, earlier.Clerk, m.Clerk, "Clerk of %s", pair)
			assert.NotEqual(t, earlier.Label, m.Label, "Label of %s", pair)
			assert.NotEqual(t, earlier.Color, m.Color, "Color of %s", pair)
		}
	}
}

func TestDefaultIsTheModeOfApplications(t *testing.T) {
	m, found := Find(Default)
	require.True(t, found)
	require.Zero(t, m.Clerk)
	require.True(t, m.Published)
	require.False(t, m.Baseline, "the default mode is measured without tuning")
}

func TestConfigure(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name                     string
		backoff, limit, min, max time.Duration
	}{
		{"occ", 0, 0, 2 * ms, 7 * ms},
		{"occ", 3 * ms, 0, 3 * ms, 300 * ms},
		{"occ", 0, 9 * ms, 2 * ms, 9 * ms},
		{"no-wait", 0, 0, 300 * time.Microsecond, 30 * ms},
		{"no-wait", 3 * ms, 9 * ms, 3 * ms, 9 * ms},
	} {
		m, _ := Find(test.name)
		options := clerk.Options{BackoffMin: 2 * ms, BackoffMax: 7 * ms}
		m.Configure(&options, test.backoff, test.limit)
		want := clerk.Options{Concurrency: clerk.Concurrency(m.Clerk), BackoffMin: test.min, BackoffMax: test.max}
		assert.Equal(t, want, options, test)
	}
}

func TestAlternatives(t *testing.T) {
	for want, words := range map[string][]string{"a": {"a"}, "a or b": {"a", "b"}, "a, b or c": {"a", "b", "c"}} {
		require.Equal(t, want, alternatives(words))
	}
}
