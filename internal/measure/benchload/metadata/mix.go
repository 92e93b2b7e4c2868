package metadata

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// Mix selects the operations. Empty means All.
type Mix string

// The mixes. With List and ListView the tree never changes, so every listing returns ten keys.
const (
	All      Mix = "all"
	List     Mix = "list"      // only listings, in read-write transactions as in All
	ListView Mix = "list-view" // only listings, in read-only transactions
)

// Validate returns an error for an unknown mix.
func (m Mix) Validate() error {
	if m != "" && m != All && m != List && m != ListView {
		return fmt.Errorf("unknown mix %q; the mixes are %s, %s and %s", m, All, List, ListView)
	}
	return nil
}

// Operation is one transaction.
type Operation struct {
	Name string
	// View selects a read-only transaction. Other operations may write nothing too, but do not say so in advance.
	View bool
	// Run returns the writes to commit, and may be called again after a conflict. See IsRefusal for its errors.
	Run func(context.Context, Reader) (Change, error)
}

// scatter is a prime above any number of directories. Multiplying by it spreads the hot ones over the key ranges.
const scatter = 2_654_435_761

// Next draws an operation. rank draws the popularity of a top directory, from 0 to Directories-1.
func (t Tree) Next(mix Mix, random *rand.Rand, rank func() uint64, at time.Time) Operation {
	drawTop := func() int { return int(rank() * scatter % uint64(t.Directories)) }
	top := drawTop()
	directory := t.inodeKey(top, 0)
	share := random.IntN(100)
	if mix == List || mix == ListView || share < 20 {
		return list(directory, mix == ListView)
	}
	now := at.UnixNano()
	id := random.Uint64() ^ uint64(now) // an earlier run on the same tree may have had the same seed
	switch {
	case share < 70:
		return lookup(drawFile(directory, random))
	case share < 79:
		return create("Create", drawFile(directory, random), t.inodeKey(top, id), inode{changed: now})
	case share < 88:
		return remove("Unlink", drawFile(directory, random), now)
	case share < 91:
		return rename(drawFile(directory, random), drawFile(directory, random), now)
	case share < 94:
		return rename(drawFile(directory, random), drawFile(t.inodeKey(drawTop(), 0), random), now)
	case share < 97:
		attributes := inode{isDirectory: true, changed: now}
		return create("Mkdir", drawSubdirectory(directory, random), t.inodeKey(top, id), attributes)
	default:
		return remove("Rmdir", drawSubdirectory(directory, random), now)
	}
}

func drawFile(top string, random *rand.Rand) path {
	number := random.IntN(fileNames + directoryNames)
	if number < fileNames {
		return path{top: top, name: fileName(number)}
	}
	return path{top: top, subdirectory: directoryName(number - fileNames), name: fileName(0)}
}

func drawSubdirectory(top string, random *rand.Rand) path {
	return path{top: top, name: directoryName(random.IntN(directoryNames))}
}
