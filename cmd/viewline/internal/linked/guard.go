package linked

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// ErrPlainWrite matches every *WriteError.
var ErrPlainWrite = errors.New("a plain write could damage it")

// WriteError means that a write was refused, because its key belongs to an existing table or tree.
type WriteError struct {
	Key string
	Of  Structure
}

// Error names the key and its structure.
func (e *WriteError) Error() string {
	return fmt.Sprintf("the key %.200s belongs to %v, and %v", keytext.Format(e.Key), e.Of, ErrPlainWrite)
}

// Unwrap returns ErrPlainWrite.
func (*WriteError) Unwrap() error { return ErrPlainWrite }

// CheckWrites returns a *WriteError if one of some keys belongs to an existing table or tree, or if the deletion of one
// of some ranges would leave a part of one. It makes no request unless a key or a bound has the form of such a key.
//
// It reads its own snapshot, so it adds nothing to the caller's transaction. A user who may not read what shows that a
// structure exists is not refused.
func CheckWrites(ctx context.Context, c *clerk.Clerk, written []string, deleted ...txn.Range) error {
	var suspects []WriteError
	seen := map[Structure]bool{}
	for _, key := range written {
		if of, is := Of(key); is && !seen[of] { // rule: NoPlainWrite
			seen[of] = true
			suspects = append(suspects, WriteError{key, of})
		}
	}
	cuts := cutsOf(deleted)
	if len(suspects)+len(cuts) == 0 {
		return nil
	}
	return c.View(ctx, func(s *clerk.Snapshot) error {
		for _, suspect := range suspects {
			if err := refuseIfExists(ctx, s, suspect); err != nil {
				return err
			}
		}
		for _, cut := range cuts {
			if err := cut.check(ctx, s); err != nil {
				return err
			}
		}
		return nil
	})
}

func refuseIfExists(ctx context.Context, s *clerk.Snapshot, refusal WriteError) error {
	exists, err := refusal.Of.exists(ctx, s)
	if exists {
		return &refusal
	}
	return ignoreDenial(err)
}

func ignoreDenial(err error) error {
	if errors.Is(err, clerk.ErrDenied) && !errors.Is(err, clerk.ErrUnauthenticated) {
		return nil
	}
	return err
}

// cut is a range that has a bound inside the range of a structure.
type cut struct {
	of      Structure
	deleted txn.Range
}

func cutsOf(deleted []txn.Range) (cuts []cut) {
	for _, r := range deleted {
		for _, bound := range []string{r.From, r.To} {
			of, isInside := around(bound)
			if isInside && (len(cuts) == 0 || cuts[len(cuts)-1] != cut{of, r}) { // rule: NoPartialDeletion
				cuts = append(cuts, cut{of, r})
			}
		}
	}
	return cuts
}

// around returns the structure whose range has a bound, other than as its start. The bound need not be a whole key.
func around(bound string) (of Structure, isInside bool) {
	if rest, isTree := strings.CutPrefix(bound, treePrefix); isTree {
		name, rest, _ := strings.Cut(rest, "/")
		return Structure{Tree, name}, rest != ""
	}
	if !strings.HasPrefix(bound, tablePrefix) {
		return Structure{}, false
	}
	for end := len(tablePrefix) + 1; end < len(bound); end++ {
		if bound[end-1] != 0 || bound[end] == 0xff { // a packed string ends with a zero that is not escaped
			continue
		}
		tuple, err := keys.Unpack(bound[len(tablePrefix):end])
		if err != nil || len(tuple) != 1 {
			break
		}
		name, isName := tuple[0].(string)
		return Structure{Table, name}, isName
	}
	return Structure{}, false
}

// check refuses the deletion if the structure has keys both inside and outside the range.
func (c cut) check(ctx context.Context, s *clerk.Snapshot) error {
	all := c.of.Range()
	inside := txn.Range{From: max(all.From, c.deleted.From), To: min(all.To, cmp.Or(c.deleted.To, all.To))}
	key, err := firstKey(ctx, s, inside)
	if key == "" {
		return ignoreDenial(err)
	}
	for _, outside := range []txn.Range{{From: all.From, To: inside.From}, {From: inside.To, To: all.To}} {
		left, err := firstKey(ctx, s, outside)
		if left != "" || errors.Is(err, clerk.ErrDenied) {
			return refuseIfExists(ctx, s, WriteError{key, c.of})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstKey returns the first key in a range that has the form of a structure's, or "".
func firstKey(ctx context.Context, s *clerk.Snapshot, within txn.Range) (string, error) {
	if within.From >= within.To {
		return "", nil
	}
	for object, err := range s.Scan(ctx, within, clerk.ScanOptions{KeysOnly: true}) {
		if err != nil || Is(object.OID) {
			return object.OID, err
		}
	}
	return "", nil
}

// treeSampleKeys is the number of keys of each kind that may show that a tree exists.
const treeSampleKeys = 16

// exists reports whether the structure has a value that its package has written: the schema of a table, or a top node,
// a sequence number, a session or a removed node of a tree.
func (s Structure) exists(ctx context.Context, from *clerk.Snapshot) (bool, error) {
	prefix := s.Range().From
	if s.Kind == Table {
		key, _ := keys.Pack("table", s.Name, kindSchema, 0) // if the name is too long, no table has it
		if key == "" {
			return false, nil
		}
		values, err := from.GetMulti(ctx, key)
		if err != nil {
			return false, err
		}
		_, isDefinition := parseDefinition(values[0].Bytes)
		return isDefinition, nil
	}
	if len(s.Name) > treeNameBytesMax {
		return false, nil
	}
	for _, part := range []string{"e/root/", "s/", "o/", "t/"} {
		for object, err := range from.Scan(ctx, txn.Prefix(prefix+part), clerk.ScanOptions{Limit: treeSampleKeys}) {
			if err != nil || Is(object.OID) && isTreeValue(part[0], string(object.Value)) {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// isTreeValue reports whether a value begins as package tree writes it in a kind of key.
func isTreeValue(kind byte, value string) bool {
	first, _, hasMore := strings.Cut(value, " ")
	_, notNumber := strconv.ParseUint(first, 10, 64)
	switch kind {
	case 'e':
		return isID(first)
	case 's':
		return notNumber == nil && !hasMore
	case 'o':
		return notNumber == nil && hasMore
	default:
		return value == ""
	}
}
