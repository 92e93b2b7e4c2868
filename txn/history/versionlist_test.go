package history

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestACopyOfAVersionListDoesNotChange(t *testing.T) {
	for name, modify := range map[string]func(*versionList){
		"push":             func(l *versionList) { l.push(oldVersion{ts: 1000}) },
		"put at the start": func(l *versionList) { l.put(oldVersion{ts: 1}) },
		"put at the end":   func(l *versionList) { l.put(oldVersion{ts: 1000}) },
		"drop":             func(l *versionList) { l.dropOldest(1) },
	} {
		var list versionList
		for i := range 2*blockVersions + 1 {
			list.push(oldVersion{ts: txn.Timestamp(2 + i)})
			copied, modified := list, list
			want := slices.Collect(copied.from(0, 0))
			modify(&modified)
			require.Equal(t, want, slices.Collect(copied.from(0, 0)), "%s with %d versions", name, i+1)
			require.NotEqual(t, want, slices.Collect(modified.from(0, 0)), "%s with %d versions", name, i+1)
		}
	}
}
