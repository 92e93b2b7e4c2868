package listing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/viewline/viewline/clerk"
)

// ErrDiffers matches every error of a verification that found differences.
var ErrDiffers = errors.New("tree: stored tree differs")

// Limits of a verification.
const (
	// differencesMax limits the number of differences in the error.
	differencesMax = 10
	// A part ends when it has this many entries, or this many bytes of files.
	partEntriesMax = 500
	partBytesMax   = 64 << 20
	// stalledSnapshotsMax is the number of consecutive snapshots that may expire before a single part has been
	// compared.
	stalledSnapshotsMax = 4
)

// VerifyOptions configure a verification; the zero value is valid.
type VerifyOptions struct {
	// Progress is called with the counts after each part of the tree; may be nil.
	Progress func(Report)
}

// VerifyPaged is Mirror.Verify for the paged listing with a name.
func VerifyPaged(
	ctx context.Context, c *clerk.Clerk, name string, source *Source, options VerifyOptions,
) (Report, error) {
	t := pagedListing(name)
	v := &verification{list: source.list, progress: options.Progress}
	v.root = t.root
	v.compare = func(ctx context.Context, s *clerk.Snapshot, directories []sourceDirectory) (*comparison, error) {
		c := &comparison{tree: t, snapshot: s}
		return c, c.compare(ctx, directories)
	}
	return v.run(ctx, c)
}

func (v *verification) run(ctx context.Context, c *clerk.Clerk) (Report, error) {
	for stalled := 1; ; stalled++ {
		v.report.Snapshots++
		before := v.parts
		err := c.View(ctx, func(s *clerk.Snapshot) error { return v.proceed(ctx, s) })
		if v.parts > before {
			stalled = 0
		}
		switch {
		case errors.Is(err, clerk.ErrSnapshotTooOld) && ctx.Err() == nil && stalled < stalledSnapshotsMax:
			continue
		case err == nil && v.found > 0:
			err = &DifferenceError{Count: v.found, First: v.differences, Snapshots: v.report.Snapshots}
		}
		return v.report, err
	}
}

// verification is the state of a Verify across its snapshots.
type verification struct {
	// root, list and compare depend on the stored format.
	root     func(context.Context, *clerk.Snapshot) (id string, err error)
	list     func(ctx context.Context, at string) (entries []sourceEntry, skipped int, err error)
	compare  func(context.Context, *clerk.Snapshot, []sourceDirectory) (*comparison, error)
	progress func(Report)

	begun       bool
	waiting     []directoryRef    // directories to compare
	part        []sourceDirectory // directories already read from the file system, to be compared next with one snapshot
	parts       int               // number of compared parts
	report      Report
	differences []string
	found       int
}

// sourceDirectory is a directory of the file system, with its entries.
type sourceDirectory struct {
	directoryRef
	entries []sourceEntry
	skipped int
}

// proceed compares one part after another with a snapshot, until the end or an error.
func (v *verification) proceed(ctx context.Context, s *clerk.Snapshot) error {
	if !v.begun {
		root, err := v.root(ctx, s)
		if err != nil {
			return err
		}
		v.begun, v.waiting = true, []directoryRef{{id: root}}
	}
	for len(v.part) > 0 || len(v.waiting) > 0 {
		if err := v.readPart(ctx); err != nil {
			return err
		}
		c, err := v.compare(ctx, s, v.part)
		if err != nil {
			return err
		}
		v.part = nil
		v.parts++
		v.waiting = append(v.waiting, c.below...)
		v.report.add(c.report)
		v.found += c.found
		v.differences = append(v.differences, c.differences[:min(len(c.differences), differencesMax-len(v.differences))]...)
		if v.progress != nil {
			v.progress(v.report)
		}
	}
	return nil
}

// readPart reads the next directories from the file system, which takes long if the files are large. If the
// snapshot becomes too old before they are compared, the data is kept for the next one.
func (v *verification) readPart(ctx context.Context) error {
	if len(v.part) > 0 {
		return nil
	}
	entries, size := 0, int64(0)
	for len(v.waiting) > 0 && entries < partEntriesMax && size < partBytesMax {
		at := v.waiting[0]
		found, skipped, err := v.list(ctx, at.path)
		if err != nil {
			return err
		}
		v.waiting = v.waiting[1:]
		v.part = append(v.part, sourceDirectory{directoryRef: at, entries: found, skipped: skipped})
		entries += 1 + len(found)
		size += countEntries(found).Bytes
	}
	return nil
}

// DifferenceError has the first differences. It matches ErrDiffers.
type DifferenceError struct {
	Count int
	First []string
	// Snapshots is the number of snapshots that were used.
	Snapshots int
}

// Is reports that every DifferenceError is an ErrDiffers.
func (e *DifferenceError) Is(target error) bool { return target == ErrDiffers }

// Error returns each difference on a line.
func (e *DifferenceError) Error() string {
	places := "1 place"
	if e.Count != 1 {
		places = fmt.Sprintf("%d places", e.Count)
	}
	text := fmt.Sprintf("%v in %s:", ErrDiffers, places)
	for _, difference := range e.First {
		text += "\n  " + difference
	}
	if more := e.Count - len(e.First); more > 0 {
		text += fmt.Sprintf("\n  and %d more", more)
	}
	if e.Snapshots > 1 {
		text += fmt.Sprintf("\nthe tree was read from %d successive snapshots; if it changed meanwhile, verify it again", e.Snapshots)
	}
	return text
}

// batchMax is the number of keys in one read of a comparison.
const batchMax = 500

// comparison compares some directories with a snapshot.
type comparison struct {
	tree     pagedListing
	snapshot *clerk.Snapshot

	expected    []expectation  // for files and links
	below       []directoryRef // the subdirectories
	report      Report
	differences []string // the first differencesMax
	found       int
}

// expectation is what must be stored for a file or a link.
type expectation struct {
	at, oid string
	text    []byte
}

func (c *comparison) differ(format string, arguments ...any) {
	c.found++
	if len(c.differences) < differencesMax {
		c.differences = append(c.differences, fmt.Sprintf(format, arguments...))
	}
}

func (c *comparison) compare(ctx context.Context, directories []sourceDirectory) error {
	for _, directory := range directories {
		pages, err := c.tree.pages(ctx, c.snapshot, directory.id)
		if err != nil {
			return err
		}
		if len(pages) == 0 {
			c.differ("directory %q is not stored", directory.path)
			continue
		}
		c.directory(pages, directory)
	}
	for ; len(c.expected) > 0; c.expected = c.expected[min(batchMax, len(c.expected)):] {
		if err := c.compareContents(ctx, c.expected[:min(batchMax, len(c.expected))]); err != nil {
			return err
		}
	}
	return nil
}

// directory compares the entries of one directory, and notes the expected content of its files and links.
func (c *comparison) directory(pages []*page, real sourceDirectory) {
	c.report.Directories++
	c.report.Skipped += real.skipped
	wanted := make(map[string]bool, len(real.entries))
	for _, want := range real.entries {
		wanted[want.name] = true
		e, ok := lookup(pages, want.name)
		full := path.Join(real.path, want.name)
		switch {
		case !ok:
			c.differ("%q is not stored", full)
		case e.kind != want.kind:
			c.differ("%q is stored as %v but is %v", full, e.kind, want.kind)
		case e.kind == Directory:
			c.below = append(c.below, directoryRef{path: full, id: e.id})
		default:
			c.expected = append(c.expected, expectation{at: full, oid: c.tree.oid(e.id), text: want.text})
			c.report.add(countEntries([]sourceEntry{want}))
		}
	}
	for _, p := range pages {
		for _, e := range p.entries {
			if !wanted[e.name] {
				c.differ("%q is stored but does not exist", path.Join(real.path, e.name))
			}
		}
	}
}

// compareContents compares the stored content of files and links.
func (c *comparison) compareContents(ctx context.Context, batch []expectation) error {
	oids := make([]string, len(batch))
	for i, want := range batch {
		oids[i] = want.oid
	}
	values, err := c.snapshot.GetMulti(ctx, oids...)
	if err != nil {
		return err
	}
	for i, want := range batch {
		switch {
		case !values[i].Present:
			c.differ("%q has a directory entry but no stored content", want.at)
		case !bytes.Equal(values[i].Bytes, want.text):
			c.differ("%q is stored as %.120q but is %.120q", want.at, shown(values[i].Bytes), shown(want.text))
		}
	}
	return nil
}

// shown returns a stored value without its newline.
func shown(text []byte) []byte { return bytes.TrimSuffix(text, []byte("\n")) }
