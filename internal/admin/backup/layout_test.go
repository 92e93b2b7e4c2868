package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
)

// Earlier releases compute the checksum from the fields that they know.
func TestChecksumOmitsTheLayout(t *testing.T) {
	m := &Manifest{Format: FormatNewest, Backups: []Backup{{Timestamp: 1}}}
	without, err := m.sum()
	require.NoError(t, err)
	layout := &storelayout.Layout{Backend: "raft", Shards: 2, Placement: "hashtag"}
	m.Backups[0].Layout = layout
	data, err := m.encode()
	require.NoError(t, err)
	decoded, err := decodeManifest(data, nil)
	require.NoError(t, err)
	require.Equal(t, without, decoded.Sum)
	require.Equal(t, layout, LayoutOf(decoded.Backups))
}
