package backend

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

func TestShareHost(t *testing.T) {
	for shared, addresses := range map[bool][]string{
		true:  {"10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.1:7002"},
		false: {"10.0.0.1:7001", "10.0.0.2:7001", "[::1]:7001", "", ""},
	} {
		var members []replication.Member
		for _, address := range addresses {
			members = append(members, replication.Member{Address: address})
		}
		require.Equal(t, shared, shareHost(members))
	}
}
