package tree

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// originOID returns the oid of the tree's origin. It cannot be that of an entry, whose ids are hexadecimal.
func (t *Tree) originOID() string { return "tree/" + t.name + "/origin" }

// Origin returns where the stored tree was loaded from, according to LoadOptions.Origin, or "" if that is unknown.
func (t *Tree) Origin(ctx context.Context) (string, error) {
	values, err := t.clerk.GetMulti(ctx, t.originOID())
	if err != nil || !values[0].Present {
		return "", err
	}
	quoted, ok := strings.CutPrefix(strings.TrimSuffix(string(values[0].Bytes), "\n"), "origin ")
	origin, err := strconv.Unquote(quoted)
	if !ok || err != nil {
		return "", fmt.Errorf("%w: %.40q is not an origin", ErrFormat, values[0].Bytes)
	}
	return origin, nil
}

// setOrigin writes the origin only if it differs, so that loading an unchanged tree writes nothing.
func (t *Tree) setOrigin(ctx context.Context, origin string, count *Report) error {
	if origin == "" {
		return nil
	}
	if stored, err := t.Origin(ctx); err != nil || stored == origin {
		return err
	}
	count.Transactions++
	return t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		return tx.Put(t.originOID(), fmt.Appendf(nil, "origin %s\n", strconv.Quote(origin)))
	})
}
