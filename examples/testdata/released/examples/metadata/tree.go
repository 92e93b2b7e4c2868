package metadata

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/replication"
)

// KeyBytesMax is the length of the longest key, in bytes.
const KeyBytesMax = 512

// The errors of a request that changed nothing.
var (
	ErrAlreadyPresent error = requestError("metadata: key already exists")
	ErrNotPresent     error = requestError("metadata: key does not exist")
	ErrNoParent       error = requestError("metadata: key has no parent")
	ErrHasChildren    error = requestError("metadata: key has children")
	ErrMalformed      error = requestError("metadata: key is not a path of at most 512 bytes")
	// ErrRequest means that the request is invalid.
	ErrRequest error = requestError("metadata: malformed request")
)

// requestError is the reason why the tree rejects a request.
type requestError string

// Error implements error.
func (e requestError) Error() string { return string(e) }

// errorCodes maps the error code in a result to its error.
func errorCodes() []error {
	return []error{nil, ErrAlreadyPresent, ErrNotPresent, ErrNoParent, ErrHasChildren, ErrMalformed, ErrRequest}
}

// request is one operation, as JSON.
type request struct {
	Kind  string `json:"kind"` // create, set, get, list or remove
	Key   string `json:"key"`
	Value string `json:"value,omitempty"`
}

// result is the result of a request. Refused is an index into errorCodes.
type result struct {
	Refused  int      `json:"refused,omitempty"`
	Value    string   `json:"value,omitempty"`
	Children []string `json:"children,omitempty"`
}

// Tree is the state machine. Only its replica uses it.
type Tree struct{ values map[string]string }

// NewTree returns a tree that has only the root.
func NewTree() *Tree { return &Tree{values: map[string]string{"/": ""}} }

// Apply executes requests. An invalid one changes nothing, and its result says so.
func (t *Tree) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	results := make([][]byte, len(operations))
	for i, operation := range operations {
		res, err := result{}, ErrRequest
		var req request
		if json.Unmarshal(operation, &req) == nil {
			res, err = t.execute(req)
		}
		res.Refused = slices.Index(errorCodes(), err)
		results[i], _ = json.Marshal(res) // strings and numbers: this cannot fail
	}
	return results
}

func (t *Tree) execute(req request) (result, error) {
	parent, ok := parentOf(req.Key)
	if !ok {
		return result{}, ErrMalformed
	}
	value, present := t.values[req.Key]
	_, parentPresent := t.values[parent]
	switch {
	case req.Kind == "create" && present:
		return result{}, ErrAlreadyPresent
	case req.Kind == "create" && !parentPresent:
		return result{}, ErrNoParent
	case req.Kind != "create" && !present:
		return result{}, ErrNotPresent
	}
	switch req.Kind {
	case "create", "set":
		t.values[req.Key] = req.Value
	case "get":
		return result{Value: value}, nil
	case "list":
		return result{Children: t.children(req.Key)}, nil
	case "remove":
		if req.Key == "/" || len(t.children(req.Key)) > 0 {
			return result{}, ErrHasChildren
		}
		delete(t.values, req.Key)
	default:
		return result{}, ErrRequest
	}
	return result{}, nil
}

// children returns the names one level below a key, in order.
func (t *Tree) children(key string) []string {
	prefix := strings.TrimSuffix(key, "/") + "/"
	var names []string
	for path := range t.values {
		if name, below := strings.CutPrefix(path, prefix); below && name != "" && !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// parentOf returns a key's parent; the root is its own parent. ok is false if the key is malformed.
func parentOf(key string) (parent string, ok bool) {
	if key == "/" {
		return "/", true
	}
	if len(key) > KeyBytesMax || !strings.HasPrefix(key, "/") || strings.ContainsRune(key, 0) {
		return "", false
	}
	for _, name := range strings.Split(key[1:], "/") {
		if name == "" || name == "." || name == ".." {
			return "", false
		}
	}
	return key[:max(1, strings.LastIndexByte(key, '/'))], true
}

// Snapshot copies the map; the strings are shared.
func (t *Tree) Snapshot() (replication.Snapshot, error) { return snapshot(maps.Clone(t.values)), nil }

// Restore replaces the tree by the output of WriteTo.
func (t *Tree) Restore(r io.Reader) error {
	t.values = nil
	if err := json.NewDecoder(r).Decode(&t.values); err != nil {
		return fmt.Errorf("metadata: checkpoint: %w", err)
	}
	_, err := io.Copy(io.Discard, r) // the trailing newline
	return err
}

// snapshot is the snapshot: a JSON object, whose keys are in order.
type snapshot map[string]string

func (s snapshot) WriteTo(w io.Writer) (int64, error) {
	text, err := json.Marshal(map[string]string(s))
	if err != nil {
		return 0, fmt.Errorf("metadata: checkpoint: %w", err)
	}
	n, err := w.Write(text)
	return int64(n), err
}

func (snapshot) Release() {}
