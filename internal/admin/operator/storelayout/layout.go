// Package storelayout describes how a running store is laid out, in terms of the flags that create one.
package storelayout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/keytext"
)

// Layout is the layout of a store. Its JSON form is part of a backup's manifest.
type Layout struct {
	// Backend is that of the shard with the first slot. With manual placement, other groups may differ.
	Backend   string `json:"backend"`
	Shards    int    `json:"shards"`
	Placement string `json:"placement"`
	// Splits are the result of FormatSplits.
	Splits []string `json:"splits,omitempty"`
	// Pins is the number of pinned keys.
	Pins int `json:"pins,omitempty"`
	// Durability and Log are not recorded. Log is empty if the store has none on disk.
	Durability string `json:"-"`
	Log        string `json:"-"`
}

// FormatSplits sorts keys, and converts them to the notation of --key-format text, which is valid UTF-8.
func FormatSplits(keys []string) (splits []string) {
	for _, key := range slices.Sorted(slices.Values(keys)) {
		splits = append(splits, keytext.Format(key))
	}
	return splits
}

// Equal compares the recorded fields. other may be nil.
func (l *Layout) Equal(other *Layout) bool {
	return other != nil && l.Backend == other.Backend && l.Shards == other.Shards && l.Placement == other.Placement &&
		slices.Equal(l.Splits, other.Splits) && l.Pins == other.Pins
}

// String describes the recorded fields, without the keys.
func (l *Layout) String() string {
	text := fmt.Sprintf("backend %s, %s and %s placement", l.Backend, count(l.Shards, "shard"), l.Placement)
	if len(l.Splits) > 0 {
		text += " in " + count(len(l.Splits)+1, "range")
	}
	if l.Pins > 0 {
		text += ", with " + count(l.Pins, "pinned key")
	}
	return text
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// InitialShards returns the shards of a new store with these ranges: one for each, or else one for all.
func (l *Layout) InitialShards() int {
	if len(l.Splits) > 0 && l.Shards != len(l.Splits)+1 {
		return 1
	}
	return l.Shards
}

// Flags returns the flags of start and restore that reproduce the layout, apart from Remainder, quoted for a shell.
func (l *Layout) Flags() string {
	flags := []string{fmt.Sprintf("--backend %s --shards %d --placement %s",
		keytext.ShellQuote(l.Backend), l.InitialShards(), keytext.ShellQuote(l.Placement))}
	if len(l.Splits) > 0 {
		flags = append(flags, "--key-format text")
	}
	for _, split := range l.Splits {
		flags = append(flags, "--split "+keytext.ShellQuote(split))
	}
	return strings.Join(flags, " ")
}

// Remainder returns advice for each part of the layout that no flag reproduces.
func (l *Layout) Remainder() (advice []string) {
	if missing := l.Shards - l.InitialShards(); missing > 0 {
		advice = append(advice, "afterwards, add "+count(missing, "shard")+" and move ranges with viewline shard")
	}
	if l.Pins > 0 {
		advice = append(advice, "pinned keys need a target from viewline init --for-restore")
	}
	return advice
}
