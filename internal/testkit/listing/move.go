package listing

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// Errors of Move.
var (
	// ErrNoEntry: the path does not exist.
	ErrNoEntry = errors.New("tree: no such entry")
	// ErrExists: an entry with the new name exists.
	ErrExists = errors.New("tree: entry exists")
	// ErrIntoItself: a directory cannot be moved into itself.
	ErrIntoItself = errors.New("tree: cannot move a directory into itself")
)

// Move changes an entry's parent, its name, or both, in one transaction that changes only the two parents. Paths
// are relative to the root, with slashes.
func (t *Tree) Move(ctx context.Context, from, to string) error {
	if to == from || strings.HasPrefix(to, from+"/") {
		return fmt.Errorf("%w: %s to %s", ErrIntoItself, from, to)
	}
	return t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		source, err := t.walk(ctx, tx, parent(from))
		if err != nil {
			return err
		}
		target, err := t.walk(ctx, tx, parent(to))
		if err != nil {
			return err
		}
		number, moved, ok := lookup(source.pages, path.Base(from))
		if !ok {
			return fmt.Errorf("%w: %s", ErrNoEntry, from)
		}
		if source.id == target.id {
			target = source
		}
		if _, _, taken := lookup(target.pages, path.Base(to)); taken {
			return fmt.Errorf("%w: %s", ErrExists, to)
		}
		source.pages[number].remove(moved.name)
		if err := t.put(tx, source, number); err != nil {
			return err
		}
		moved.name = path.Base(to)
		target.pages, number = t.insert(target.pages, moved)
		return errors.Join(t.put(tx, target, 0), t.put(tx, target, number))
	})
}

// storedDirectory is a directory as read in a transaction.
type storedDirectory struct {
	id    string
	pages []*page
}

func (t *Tree) put(tx *clerk.Txn, d *storedDirectory, number int) error {
	return tx.Put(t.pageOID(d.id, number), d.pages[number].encode())
}

// walk follows a path from the root to a directory.
func (t *Tree) walk(ctx context.Context, r reader, at string) (*storedDirectory, error) {
	id, err := t.root(ctx, r)
	if err != nil {
		return nil, err
	}
	pages, err := t.pages(ctx, r, id)
	if err != nil {
		return nil, err
	}
	if at == "" {
		return &storedDirectory{id, pages}, nil
	}
	for _, name := range strings.Split(at, "/") {
		_, e, ok := lookup(pages, name)
		if !ok || e.kind != Directory {
			return nil, fmt.Errorf("%w: %s is not a directory in %s", ErrNoEntry, name, at)
		}
		id = e.id
		if pages, err = t.pages(ctx, r, id); err != nil {
			return nil, err
		}
		if len(pages) == 0 {
			return nil, fmt.Errorf("%w: directory %s is not stored", ErrFormat, at)
		}
	}
	return &storedDirectory{id, pages}, nil
}

// PlanMoves chooses up to count random moves of directories to other parents, as WithMoves requires: each directory
// moves at most once, and none into another one that moves. The same seed gives the same moves of the same tree.
func (s *Source) PlanMoves(count int, seed uint64) ([]Moved, error) {
	directories, err := s.directories("")
	if err != nil {
		return nil, err
	}
	random := rand.New(rand.NewPCG(seed, 0))
	random.Shuffle(len(directories), func(i, j int) { directories[i], directories[j] = directories[j], directories[i] })
	// At most a quarter may move, so that enough others remain as targets.
	var moving []string
	for _, candidate := range directories[:len(directories)/4] {
		nested := slices.ContainsFunc(moving, func(other string) bool { return within(candidate, other) || within(other, candidate) })
		if !nested && len(moving) < count {
			moving = append(moving, candidate)
		}
	}
	targets := slices.DeleteFunc(slices.Clone(directories), func(at string) bool {
		return slices.ContainsFunc(moving, func(other string) bool { return within(at, other) })
	})
	var moves []Moved
	for i, from := range moving {
		for range targets {
			target := targets[random.IntN(len(targets))]
			if target != parent(from) {
				moves = append(moves, Moved{From: from, To: fmt.Sprintf("%s/moved-%d-%s", target, i, path.Base(from))})
				break
			}
		}
	}
	return moves, nil
}

// within reports whether a path is equal to another one or below it.
func within(at, other string) bool { return at == other || strings.HasPrefix(at, other+"/") }

// directories lists all directories below the given one.
func (s *Source) directories(at string) ([]string, error) {
	names, err := s.children(at)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, name := range names {
		below, err := s.directories(path.Join(at, name))
		if err != nil {
			return nil, err
		}
		all = append(append(all, path.Join(at, name)), below...)
	}
	return all, nil
}
