// Package linked recognizes the keys of tables and trees. The keys of one table or tree must agree with each other, so
// a command that writes only some of them can damage it. guard.go refuses such writes, and numbers.go keeps
// old values from lowering a version. docs/internals/FORMATS.md describes the forms of the keys.
package linked

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// Kind says whether a structure is a table or a tree.
type Kind string

// The kinds.
const (
	Table Kind = "table"
	Tree  Kind = "tree"
)

const (
	treePrefix  = "tree/"
	tablePrefix = "\x02table\x00" // the packed string

	treeNameBytesMax = 100
)

// Structure is a table or a tree.
type Structure struct {
	Kind Kind
	Name string
}

// String returns a text such as `table "users"`.
func (s Structure) String() string { return fmt.Sprintf("%s %q", s.Kind, s.Name) }

// Range returns the range that has all keys of the structure.
func (s Structure) Range() txn.Range {
	if s.Kind == Tree {
		return txn.Prefix(treePrefix + s.Name + "/")
	}
	within, _ := keys.Prefix("table", s.Name) // the name is from a key, so it can be packed
	return within
}

// Ranges returns the ascending ranges that have the keys of all tables and trees.
func Ranges() []txn.Range {
	tables, _ := keys.Prefix("table") // a short string can always be packed
	return []txn.Range{tables, txn.Prefix(treePrefix)}
}

// Of returns the structure of a key that has a form which package table or tree writes.
func Of(key string) (Structure, bool) {
	of, kind := parse(key)
	return of, kind != ""
}

// parse is Of, but returns the part of the key that follows the structure's name, or "".
func parse(key string) (_ Structure, kind string) {
	if rest, isTree := strings.CutPrefix(key, treePrefix); isTree {
		return parseTreeKey(rest)
	}
	if !strings.HasPrefix(key, tablePrefix) { // much faster than Unpack
		return Structure{}, ""
	}
	tuple, err := keys.Unpack(key)
	if err != nil || len(tuple) < 3 {
		return Structure{}, ""
	}
	name, hasName := tuple[1].(string)
	kind, _ = tuple[2].(string)
	if !hasName || (kind != "row" && kind != "index" && kind != kindSchema) {
		return Structure{}, ""
	}
	return Structure{Table, strings.Clone(name)}, kind
}

// parseTreeKey is parse for the part of a key that follows treePrefix.
func parseTreeKey(rest string) (_ Structure, kind string) {
	parts := strings.Split(rest, "/") // the tree's name, the kind, an ID, and possibly a node's name
	switch {
	case len(parts) == 4 && slices.Contains([]string{"e", kindRecord}, parts[1]):
	case len(parts) == 3 && slices.Contains([]string{kindSequence, "o", "t"}, parts[1]):
	default:
		return Structure{}, ""
	}
	if parts[2] != "root" && !isID(parts[2]) {
		return Structure{}, ""
	}
	return Structure{Tree, strings.Clone(parts[0])}, parts[1]
}

func isID(text string) bool { return len(text) == 32 && strings.Trim(text, "0123456789abcdef") == "" }

// Is reports whether a key belongs to a table or a tree.
func Is(key string) bool {
	_, is := Of(key)
	return is
}
