package kvcmd

import (
	"context"
	"encoding/base64"
	"iter"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

// selection is what a scan lists.
type selection struct {
	folder  clerk.Folder // zero without a delimiter
	within  clerk.Range
	options clerk.ScanOptions
}

func (s selection) objects(ctx context.Context, from clerk.Reader) iter.Seq2[clerk.Object, error] {
	return s.folder.Scan(ctx, from, s.within, s.options)
}

// narrow removes the keys outside a range, which may leave none.
func (s *selection) narrow(to clerk.Range) {
	s.within.From = max(s.within.From, to.From)
	if s.within.To == "" || (to.To != "" && to.To < s.within.To) {
		s.within.To = to.To
	}
	if s.within.To != "" {
		s.within.To = max(s.within.From, s.within.To)
	}
}

// pageAfter returns the value of --page that continues a scan after a key. Unlike the key, any shell can pass it.
func pageAfter(oid string) string { return base64.URLEncoding.EncodeToString([]byte(oid)) }

// selectionFlags select a part of a prefix.
type selectionFlags struct {
	start, end, page, delimiter string
	options                     clerk.ScanOptions
}

func addSelectionFlags(command *cobra.Command) *selectionFlags {
	f := &selectionFlags{}
	flags := command.Flags()
	flags.StringVar(&f.start, "start", "", "list only this key and higher ones")
	flags.StringVar(&f.end, "end", "", "list only the keys below this one")
	flags.StringVar(&f.page, "page", "", "continue a scan that has reached its --limit")
	flags.StringVar(&f.delimiter, "delimiter", "", "list subfolders, such as those that end in /, without their keys")
	flags.IntVar(&f.options.Limit, "limit", 0, "maximum number of keys to list (0: no limit)")
	flags.BoolVar(&f.options.Reverse, "reverse", false, "list in descending key order")
	flags.BoolVar(&f.options.KeysOnly, "keys-only", false, "list keys without their values")
	cli.AllowEmpty(flags, "page", "the first page")
	cli.CommandLineOnly(flags, "start", "end", "page", "delimiter", "limit", "reverse", "keys-only")
	return f
}

func (f *selectionFlags) parse(format cli.KeyFormat, prefix string) (s selection, err error) {
	s.options = f.options
	if s.within, err = format.ParsePrefix(prefix); err != nil {
		return s, err
	}
	keys := []string{f.start, f.end, f.delimiter}
	for i, text := range keys {
		if text == "" { // the flag is not set
			continue
		}
		parsed, err := format.ParseKeys(text)
		if err != nil {
			return s, err
		}
		keys[i] = parsed[0]
	}
	bounds, delimiter := clerk.Range{From: keys[0], To: keys[1]}, keys[2]
	if bounds.To != "" && bounds.From > bounds.To {
		return s, cli.Usagef("--start must be below --end, also with --reverse")
	}
	if delimiter != "" {
		s.folder = clerk.Folder{Prefix: s.within.From, Delimiter: delimiter}
	}
	s.narrow(bounds)
	switch last, err := base64.URLEncoding.DecodeString(f.page); {
	case f.page == "":
	case err != nil || !s.within.Contains(string(last)):
		return s, cli.Usagef("--page %.40q is not from a scan with the same prefix and range", f.page)
	case s.options.Reverse:
		s.narrow(clerk.Range{To: string(last)})
	default:
		s.narrow(clerk.Range{From: txn.Successor(string(last))})
	}
	return s, nil
}
