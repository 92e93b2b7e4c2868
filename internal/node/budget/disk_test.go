package budget

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/rows"
)

const gib = 1 << 30

func volume(free, total uint64) func() (uint64, uint64, bool) {
	return func() (uint64, uint64, bool) { return free, total, true }
}

func TestShardsShareTheRoomOfTheirDisk(t *testing.T) {
	var disk Disk
	claim := rows.Claim{Bytes: 6 * gib}
	first := disk.Open(1, volume(10*gib, 100*gib))
	elsewhere := disk.Open(2, volume(10*gib, 50*gib))
	neighbor := disk.Open(3, volume(10*gib, 100*gib))
	require.Equal(t, rows.DiskAvailable, first.Claim(claim).Own)
	require.Equal(t, rows.DiskAvailable, elsewhere.Claim(claim).Own)
	require.GreaterOrEqual(t, neighbor.Claim(claim).Own, rows.DiskFull)
	require.Zero(t, disk.Unclaimed(10*gib, 100*gib))

	first.Close()
	room := neighbor.Claim(claim)
	require.Equal(t, rows.DiskAvailable, room.Own)
	require.EqualValues(t, room.SpareBytes, disk.Unclaimed(10*gib, 100*gib))
}

func TestALateCloseKeepsTheNextAccountOfItsGroup(t *testing.T) {
	var disk Disk
	earlier := disk.Open(1, volume(10*gib, 100*gib))
	disk.Open(1, volume(10*gib, 100*gib)).Claim(rows.Claim{Bytes: 7})
	earlier.Close()
	state, size := disk.StateOf(1)
	require.Equal(t, rows.DiskAvailable, state)
	require.EqualValues(t, 7, size)
}

func TestAQuorumConsistsOfTheMembersWithTheMostRoom(t *testing.T) {
	large := MemberDisk{rows.DiskAvailable, 9}
	small := MemberDisk{rows.DiskAvailable, 5}
	full := MemberDisk{rows.DiskFull, 7}
	for needed, want := range []MemberDisk{{rows.NoDisk, math.MaxInt64}, large, small, full, full} {
		require.Equal(t, want, DiskOfQuorum([]MemberDisk{full, small, large}, needed))
	}
}
