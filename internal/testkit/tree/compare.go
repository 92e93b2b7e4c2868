package tree

import (
	"bytes"
	"context"
	"fmt"
	"path"

	"github.com/viewline/viewline/clerk"
)

// batchMax is the number of keys in one read of a comparison.
const batchMax = 500

// comparison compares some directories with a snapshot.
type comparison struct {
	tree     *Tree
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
		_, e, ok := lookup(pages, want.name)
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
