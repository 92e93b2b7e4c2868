package staged

import (
	"bytes"
	"iter"
	"strconv"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/sorter"
)

// The first byte of a claim about a tree. Its subject is a node's location, which has a slash, or a node's ID.
const (
	claimEntry  = 'e' // about a location; the node's ID follows
	claimRecord = 'v' // likewise
	claimExists = 'x' // about an ID; the node's name follows, unless it is in the trash
	claimParent = 'p' // about an ID; the child's name follows
)

// treeFormat checks that each node has its entry and its record, one place, and a parent. See
// docs/internals/FORMATS.md#tree-keys.
type treeFormat struct{ claims *sorter.Sorter }

func (treeFormat) isIndependent() bool { return false }
func (treeFormat) finish() error       { return nil }

func (t treeFormat) claim(subject string, kind byte, detail string) error {
	return t.claims.Add(subject, append([]byte{kind}, detail...))
}

func (t treeFormat) add(key state) error {
	kind, rest, _ := strings.Cut(key.name, "/")
	switch {
	case key.written && key.after.Present && key.expires != isEphemeral(kind, key.after.Bytes):
		return inconsistent("the key %.200q must expire if, and only if, it belongs to a session", key.name)
	case kind == "s":
		return checkSequence(key)
	case !key.after.Present:
		return nil
	case kind == "t":
		return t.claim(rest, claimExists, "")
	case kind == "e":
		return t.addEntry(rest, string(key.after.Bytes))
	case kind == "v":
		header, _, isComplete := bytes.Cut(key.after.Bytes, []byte("\n"))
		revision, entry, _ := strings.Cut(string(header), " ")
		if _, err := strconv.ParseUint(revision, 10, 64); err != nil || !isComplete {
			return inconsistent("the key %.200q has no record of a node", key.name)
		}
		return t.claim(rest, claimRecord, idOf(entry))
	default:
		return nil
	}
}

// isEphemeral reports whether a key belongs to a session. The entry of such a node has more fields than its ID.
func isEphemeral(kind string, value []byte) bool {
	header, _, _ := bytes.Cut(value, []byte("\n"))
	fields := len(bytes.Fields(header))
	return kind == "o" || (kind == "e" && fields > 1) || (kind == "v" && fields > 2)
}

func idOf(entry string) string {
	id, _, _ := strings.Cut(entry, " ")
	return id
}

func (t treeFormat) addEntry(location, entry string) error {
	parent, name, _ := strings.Cut(location, "/")
	id := idOf(entry)
	if len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "" {
		return inconsistent("the entry of the node %.200q has no ID", name)
	}
	if err := t.claim(location, claimEntry, id); err != nil {
		return err
	}
	if err := t.claim(id, claimExists, name); err != nil || parent == "root" {
		return err
	}
	return t.claim(parent, claimParent, name)
}

// checkSequence fails if a parent would give out a number again.
func checkSequence(key state) error {
	before, _ := strconv.ParseUint(string(key.before.Bytes), 10, 64) // 0 if it is absent
	after, err := strconv.ParseUint(string(key.after.Bytes), 10, 64)
	if key.after.Present && err != nil || after < before {
		return inconsistent("the sequence number %q goes from %d to %.50q", key.name, before, key.after.Bytes)
	}
	return nil
}

func (treeFormat) judge(subject string, claims iter.Seq[[]byte]) error {
	details := map[byte]string{}
	for claim := range claims {
		if other, isRepeated := details[claim[0]]; isRepeated && claim[0] == claimExists {
			return inconsistent("the node %s is in two places, as %.200q and %.200q", subject, other, claim[1:])
		}
		details[claim[0]] = string(claim[1:])
	}
	if details[claimEntry] != details[claimRecord] {
		_, name, _ := strings.Cut(subject, "/")
		return inconsistent("the node %.200q lacks one of its two keys", name)
	}
	child, isParent := details[claimParent]
	if _, exists := details[claimExists]; isParent && !exists {
		return inconsistent("the node %.200q is unreachable, because its parent is replaced or missing", child)
	}
	return nil
}
