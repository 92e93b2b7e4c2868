// Package linked recognizes the keys of tables and trees. The keys of one table or tree must agree with each other, so
// a command that writes only some of them can damage it. docs/internals/FORMATS.md describes their forms.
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

const treePrefix = "tree/"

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
	if rest, isTree := strings.CutPrefix(key, treePrefix); isTree {
		return ofTreeKey(rest)
	}
	if !strings.Contains(key, "table") { // much faster than Unpack
		return Structure{}, false
	}
	tuple, err := keys.Unpack(key)
	if err != nil || len(tuple) < 3 || tuple[0] != "table" {
		return Structure{}, false
	}
	name, hasName := tuple[1].(string)
	if !hasName || (tuple[2] != "row" && tuple[2] != "index" && tuple[2] != "schema") {
		return Structure{}, false
	}
	return Structure{Table, strings.Clone(name)}, true
}

// ofTreeKey is Of for the part of a key that follows treePrefix.
func ofTreeKey(rest string) (Structure, bool) {
	parts := strings.Split(rest, "/") // the tree's name, the kind, an ID, and possibly a node's name
	switch {
	case len(parts) == 4 && slices.Contains([]string{"e", "v"}, parts[1]):
	case len(parts) == 3 && slices.Contains([]string{"s", "o", "t"}, parts[1]):
	default:
		return Structure{}, false
	}
	id := parts[2]
	if id != "root" && (len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "") {
		return Structure{}, false
	}
	return Structure{Tree, strings.Clone(parts[0])}, true
}

// Is reports whether a key belongs to a table or a tree.
func Is(key string) bool {
	_, is := Of(key)
	return is
}
