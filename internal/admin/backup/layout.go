package backup

import (
	"slices"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
)

// LayoutOf returns the last layout that a chain of backups records, or nil.
func LayoutOf(chain []Backup) *storelayout.Layout {
	for _, b := range slices.Backward(chain) {
		if b.Layout != nil {
			return b.Layout
		}
	}
	return nil
}

// layoutToRecord returns the Layout of a backup that extends a chain, which may be empty. It omits an unchanged one,
// because the splits in every increment could outgrow the manifest.
func layoutToRecord(current *storelayout.Layout, chain []Backup) *storelayout.Layout {
	if current == nil || current.Equal(LayoutOf(chain)) {
		return nil
	}
	return current
}
