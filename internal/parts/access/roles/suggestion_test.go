package roles_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/access/roles"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestRefusalsSuggestGrantsInTextForm(t *testing.T) {
	const order, grant = "\x02order\x00", " (viewline user grant alice "
	for want, request := range map[string]*pb.Request{
		`read ("order",7)` + grant + `--key-format text 'read:("order")')`:                        read(order + "\x15\x07"),
		`read ("order")` + grant + `--key-format text 'read:("order")')`:                          read(order),
		`read "\xff/1"` + grant + `--key-format text 'read:"\xff/"')`:                             read("\xff/1"),
		`read "(1)"` + grant + `--key-format text 'read:"(1)"')`:                                  read("(1)"),
		`read "$it's"` + grant + `'read:$it'\''s')`:                                               read("$it's"),
		`read all keys that begin with ("order")` + grant + `--key-format text 'read:("order")')`: scan(order+"\x00", order+"\xff"),
		`read all keys that begin with ("order"), byte for byte; a grant for a tuple covers the range of keys.Prefix` +
			grant + `--key-format text 'read:("order")' 'read:"\x02order\x00\xff"')`: scan(order, "\x02order\x01"),
	} {
		require.EqualError(t, roles.Check("alice", grants.NewRights(nil), request), "user alice may not "+want)
	}
}
