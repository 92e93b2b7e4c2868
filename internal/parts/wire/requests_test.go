package wire

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestReadRequestHasItsKeysWhateverTheirSize(t *testing.T) {
	half := strings.Repeat("k", 32)
	for _, oids := range [][]string{{"a"}, {"a", "bc", "d"}, {half, half}, {half, half + "x"}} {
		var want [][]byte
		for _, oid := range oids {
			want = append(want, []byte(oid))
		}
		require.Equal(t, want, ReadRequest(pb.ReadMode_READ_MODE_LATEST, oids).GetRead().GetOids())
		require.Equal(t, want, OIDs(oids))
	}
}
