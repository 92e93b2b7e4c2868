package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/staged"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// An import waits for all its transactions at these intervals. That bounds its memory with any number of shards, and
// establishes a line before which everything has committed.
const (
	importFlushInterval = time.Second
	importFlushBytes    = 32 << 20
)

// importOptions are the flags of an import.
type importOptions struct {
	dump.Options
	dryRun, raw bool
}

const importHelp = `Write the keys in a JSON Lines or CSV file; the format is detected. Existing keys are overwritten,
and the last record of a key wins, with a warning. A record that has already expired deletes its key.

  {"key": "alice", "value": "100"}
  {"key": "logo", "value": {"base64": "iVBORw=="}, "expires": "2031-12-31T23:59:00Z"}

The objects may also be indented, or in an array. CSV needs a header with the columns key, value and,
optionally, expires. Commas, semicolons or tabs separate the cells. The file may be compressed with
gzip. A warning names any text that was skipped. An ambiguous record is an error, which names the
flag that decides it.

The import is not atomic: it commits in batches, and --timeout limits each one. It is safe to run
again after an interruption. At an invalid record it stops with exit code 1, and has then imported
exactly the plain keys before it. --dry-run checks a file without a cluster.

The keys of tables and trees are written last, and only if each table and tree is then consistent.
Otherwise the exit code is 3. --raw skips that check, for rows whose indexes you will build again.

With -o json, the result has the fields records, replaced, expired, bytes, seconds and dry_run.`

func (a *app) importCommand() *cobra.Command {
	var options importOptions
	command := &cobra.Command{
		Use: "import FILE|-", Short: "Write the keys in a JSON Lines or CSV file", Long: importHelp,
		Example: `  viewline import users.csv --dry-run
  viewline import users.csv
  zstd -dc all.jsonl.zst | viewline import -`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			name, input := arguments[0], a.In
			if name == "-" {
				name = "standard input"
				a.PromptStdin("the records")
			} else {
				file, err := os.Open(name)
				if err != nil {
					return cli.Usage(err)
				}
				defer func() { _ = file.Close() }() // it is only read
				input = file
			}
			return a.runImport(cmd.Context(), name, input, options)
		},
	}
	flags := command.Flags()
	flags.BoolVar(&options.dryRun, "dry-run", false, "check the file, and write nothing")
	flags.BoolVar(&options.raw, "raw", false, "write the keys of tables and trees like any others, without a check")
	flags.Var(&options.Cells, "cells", "how to read CSV cells: auto, export or literal")
	flags.Var(&options.Quotes, "quotes", "whether quotes around a cell are syntax or data: auto, csv or literal")
	flags.Var(&options.Rows, "doubtful-rows", "for a CSV row that may be a header, a note or cut: refuse, skip or import")
	flags.StringSliceVar(&options.IgnoredColumns, "ignore-columns", nil, "CSV columns, such as ttl, that are no expiry")
	for _, name := range []string{"raw", "cells", "quotes", "doubtful-rows", "ignore-columns"} {
		cli.CommandLineOnly(flags, name)
	}
	return command
}

// importReport is the JSON output of an import.
type importReport struct {
	Records  int64   `json:"records"`
	Replaced int64   `json:"replaced"` // by a later record of the same key
	Expired  int64   `json:"expired"`  // by the local clock
	Bytes    int64   `json:"bytes"`    // of keys and values
	Seconds  float64 `json:"seconds"`
	DryRun   bool    `json:"dry_run"`
}

// importJob is an import in progress.
type importJob struct {
	importReport
	writer   *bulk.Writer // nil in a dry run
	progress cli.Progress
	held     *staged.Set // the records of tables and trees; empty with --raw
	raw      bool
	repeats  *repeatFinder
	// committed is the number of records that have certainly committed, and committedLine the line of the last.
	committed     int64
	committedLine int
}

func (a *app) runImport(ctx context.Context, name string, input io.Reader, options importOptions) error {
	if options.dryRun {
		return a.importRecords(ctx, nil, name, input, options)
	}
	c, err := a.Dial(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, "nothing was imported")
	}
	err = a.importRecords(ctx, c, name, input, options)
	return errors.Join(err, c.Close())
}

// importRecords imports a file and prints the result. Without a clerk, it is a dry run.
func (a *app) importRecords(
	ctx context.Context, c *clerk.Clerk, name string, input io.Reader, options importOptions,
) error {
	job := &importJob{
		importReport: importReport{DryRun: c == nil}, progress: a.Progress(), held: staged.New(), raw: options.raw,
		repeats: newRepeatFinder(repeatsMemoryMax),
	}
	defer job.held.Close()
	defer job.repeats.keys.Close()
	if c != nil {
		job.writer = bulk.NewWriter(ctx, c, a.Timeout)
	}
	began := time.Now()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	reader := dump.NewReader(name, cancelableReader(reading, input))
	reader.Options, reader.Canceled = options.Options, func() error { return ctxerr.Cause(reading) }
	err := job.copy(reader, began)
	if job.writer != nil {
		if failed := job.writer.Close(); failed != nil {
			err = fmt.Errorf("%s: %w", name, failed)
		}
	}
	isRead := err == nil
	if isRead && job.held.Len() > 0 {
		err = a.importHeld(ctx, c, job)
	}
	job.progress.Clear()
	for _, warning := range reader.Warnings() {
		fmt.Fprintln(a.Err, "warning:", warning)
	}
	if err != nil {
		return job.explain(ctx, err, isRead)
	}
	var repeats string
	job.Replaced, repeats = job.repeats.count()
	if repeats != "" {
		fmt.Fprintf(a.Err, "warning: %s: %s\n", name, repeats)
	}
	job.Seconds = time.Since(began).Seconds()
	return a.writeImported(job.importReport)
}

// importHeld writes the records of tables and trees. A dry run cannot tell whether the store has what they lack.
func (a *app) importHeld(ctx context.Context, c *clerk.Clerk, job *importJob) error {
	if c != nil {
		job.progress.Show("checking and writing %d records of tables and trees", job.held.Len())
		return job.held.Import(ctx, c, a.Timeout)
	}
	err := job.held.CheckAlone(ctx)
	if errors.Is(err, staged.ErrInconsistent) {
		job.progress.Clear()
		fmt.Fprintf(a.Err, "warning: an empty store would refuse this file: %v\n", err)
		return nil
	}
	return err
}

// add queues the write of a record, or holds it if it belongs to a table or tree.
func (j *importJob) add(record dump.Record) error {
	if of, isLinked := linked.Of(record.Key); isLinked && !j.raw {
		return j.held.Add(of, clerk.Object{OID: record.Key, Value: record.Value, Expires: record.Expires})
	}
	if j.writer == nil {
		return nil
	}
	return j.writer.Put(record.Key, record.Value, record.Expires)
}

// copy reads all records and queues their writes.
func (j *importJob) copy(reader *dump.Reader, began time.Time) error {
	flushedAt, flushedBytes := began, int64(0)
	for {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = j.add(record)
		}
		if err != nil {
			return err
		}
		j.repeats.add(record.Key, reader.Line())
		j.Records, j.Bytes = j.Records+1, j.Bytes+int64(len(record.Key)+len(record.Value))
		if record.Expires != 0 && int64(record.Expires.Millis()) <= time.Now().UnixMilli() {
			j.Expired++
		}
		if j.Bytes-flushedBytes < importFlushBytes && time.Since(flushedAt) < importFlushInterval {
			continue
		}
		if j.writer != nil {
			if err := j.writer.Flush(); err != nil {
				return err
			}
		}
		j.committed, j.committedLine, flushedAt, flushedBytes = j.Records, reader.Line(), time.Now(), j.Bytes
		j.progress.Show("%d records, %s; at line %d", j.Records, cli.FormatBytes(j.Bytes), j.committedLine)
	}
}

// explain adds to the error of an import what it has written, and what to do next. isRead is set if the error is that
// of the held records.
func (j *importJob) explain(ctx context.Context, err error, isRead bool) error {
	hint := j.outcome(err)
	if isRead && !j.DryRun {
		hint = j.heldOutcome(err)
	}
	explained := cli.WithHint(err, hint)
	if j.held.Wrote() || j.writer != nil && j.writer.Wrote() {
		explained = cli.AfterPartialEffect(err, hint)
	}
	return cli.Interrupted(ctx, explained, hint)
}

func nextImportStep(err error) string {
	switch {
	case errors.Is(err, txn.ErrDiskFull):
		return "delete keys or provide more disk space, and then run the command again"
	case errors.Is(err, staged.ErrInconsistent), errors.Is(err, staged.ErrNotAtomic):
		return "to replace it with a complete export, first remove it with viewline delete --prefix; to load only the " +
			"rows of a table, pass --raw, and then drop its indexes and build them again"
	default:
		return "it is safe to run the command again"
	}
}

// outcome describes an import that has failed before the end of the file.
func (j *importJob) outcome(err error) string {
	plain, except := j.Records-j.held.Len(), ""
	if j.held.Len() > 0 {
		except = ", except those of tables and trees"
	}
	switch invalid := errors.Is(err, dump.ErrInput); {
	case j.DryRun, invalid && plain == 0:
		return "nothing was imported"
	case invalid:
		return fmt.Sprintf("the records before it were imported (%d)%s, and no others; correct the file and run the "+
			"command again", plain, except)
	case j.committed == 0:
		return "some records may have been imported; " + nextImportStep(err)
	default:
		return fmt.Sprintf("the first %d records were imported (the last on line %d)%s, and some later ones may "+
			"have been; %s", j.committed, j.committedLine, except, nextImportStep(err))
	}
}

// heldOutcome describes an import that has failed at its tables and trees.
func (j *importJob) heldOutcome(err error) string {
	written := "no key of a table or tree was written"
	if j.held.Wrote() {
		written = "some keys of tables and trees may have been written"
	}
	if plain := j.Records - j.held.Len(); plain > 0 {
		written += fmt.Sprintf(", and the other records were imported (%d)", plain)
	}
	return written + "; " + nextImportStep(err)
}

func (a *app) writeImported(report importReport) error {
	if a.Output == "json" {
		return a.WriteJSON(report)
	}
	verb, expired := "imported", ""
	if report.DryRun {
		verb = "checked"
	}
	if report.Expired > 0 {
		expired = fmt.Sprintf("; %d had already expired", report.Expired)
	}
	_, err := fmt.Fprintf(a.Out, "%s %d records, %s, in %.1f s%s\n", verb, report.Records, cli.FormatBytes(report.Bytes), report.Seconds, expired)
	return err
}

// cancelableReader returns a reader whose Read returns when ctx ends, even if input blocks. See awaitInput.
func cancelableReader(ctx context.Context, input io.Reader) io.Reader {
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(ctxerr.Cause(ctx)) })
	go func() {
		_, err := io.Copy(writer, input)
		writer.CloseWithError(err)
	}()
	return reader
}
