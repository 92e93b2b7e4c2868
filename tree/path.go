package tree

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// The limits. Sizes are in bytes.
const (
	NameBytesMax = 255
	// DepthMax is the number of names in a path. A watch needs one of its 64 ranges for each.
	DepthMax = 60
	// ValueBytesMax leaves room for the node's metadata in the value of a key.
	ValueBytesMax = txn.ValueBytesMax - 256
	// SessionNodesMax and EphemeralBytesMax, the size of an ephemeral node's value, let one transaction renew a session.
	SessionNodesMax   = 1000
	EphemeralBytesMax = 8 << 10
)

// names is a parsed path. It is empty for the root.
type names []string

func (n names) String() string { return "/" + strings.Join(n, "/") }

// reject returns the error of an operation on this path.
func (n names) reject(err error) error { return &PathError{Path: n.String(), Err: err} }

func malformed(path string, reason error) error {
	return &PathError{Path: path, Err: fmt.Errorf("%w: %w", ErrMalformed, reason)}
}

func parse(path string) (names, error) {
	switch {
	case !strings.HasPrefix(path, "/"):
		return nil, malformed(path, errors.New("it must start with a slash"))
	case path != "/" && strings.HasSuffix(path, "/"):
		return nil, malformed(path, errors.New("it must not end with a slash"))
	}
	parsed := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if err := wire.CheckLimit("depth of a path", len(parsed), DepthMax); err != nil {
		return nil, malformed(path, err)
	}
	for _, name := range parsed {
		if err := checkName(name); err != nil {
			return nil, malformed(path, err)
		}
	}
	return parsed, nil
}

// parseMutable is parse for the operations that do not apply to the root.
func parseMutable(path string) (names, error) {
	if path == "/" {
		return nil, malformed(path, errors.New("the root cannot be changed"))
	}
	return parse(path)
}

func checkName(name string) error {
	switch {
	case name == "." || name == "..":
		return fmt.Errorf("%q is not a name", name)
	case !utf8.ValidString(name):
		return errors.New("a name must be UTF-8")
	case strings.ContainsFunc(name, unicode.IsControl):
		return errors.New("a name must not contain control characters")
	default:
		return wire.CheckLimit("name in bytes", len(name), NameBytesMax)
	}
}

func join(parent, name string) string { return strings.TrimSuffix(parent, "/") + "/" + name }
