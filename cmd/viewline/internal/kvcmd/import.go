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
	"github.com/viewline/viewline/internal/backup/bulk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// An import waits for all its transactions at these intervals. That bounds its memory with any number of shards, and
// establishes a line before which everything has committed.
const (
	importFlushInterval = time.Second
	importFlushBytes    = 32 << 20
)

func (a *app) importCommand() *cobra.Command {
	var dryRun bool
	var cells dump.Cells
	command := &cobra.Command{
		Use: "import FILE|-", Short: "Write the keys in a JSON Lines or CSV file",
		Long: `Write the keys in a JSON Lines or CSV file; the format is detected. Existing keys are overwritten,
and the last record of a key wins. A record that has already expired deletes its key.

  {"key": "alice", "value": "100"}
  {"key": "logo", "value": {"base64": "iVBORw=="}, "expires": "2031-12-31T23:59:00Z"}

The objects may also be indented, or in an array. CSV needs a header with the columns key, value and,
optionally, expires. Commas, semicolons or tabs separate the cells. The file may be compressed with
gzip. A warning names any text that was skipped, any cell that is ambiguous, and keys that belong
to a table, whose indexes an import does not update.

Export puts an apostrophe before text that a spreadsheet would take for a formula. Import removes it
only if the file begins exactly as an export does. Pass --cells export for an export that another
program has saved again, or --cells literal to undo no escapes.

The import is not atomic: it commits in batches, and --timeout limits each one. It is safe to run
again after an interruption. At an invalid record it stops with exit code 1, and has then imported
exactly the records before it. --dry-run checks a file without a cluster.

With -o json, the result has the fields records, expired, bytes, seconds and dry_run.`,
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
			return a.runImport(cmd.Context(), name, input, cells, dryRun)
		},
	}
	command.Flags().BoolVar(&dryRun, "dry-run", false, "check the file, and write nothing")
	command.Flags().Var(&cells, "cells", "how to read CSV cells: auto, export or literal")
	cli.CommandLineOnly(command.Flags(), "cells")
	return command
}

// importReport is the JSON output of an import.
type importReport struct {
	Records int64   `json:"records"`
	Expired int64   `json:"expired"` // by the local clock
	Bytes   int64   `json:"bytes"`   // of keys and values
	Seconds float64 `json:"seconds"`
	DryRun  bool    `json:"dry_run"`
}

// importJob is an import in progress.
type importJob struct {
	importReport
	writer   *bulk.Writer // nil in a dry run
	progress cli.Progress
	// committed is the number of records that have certainly committed, and committedLine the line of the last.
	committed     int64
	committedLine int
}

func (a *app) runImport(ctx context.Context, name string, input io.Reader, cells dump.Cells, dryRun bool) error {
	if dryRun {
		return a.importRecords(ctx, nil, name, input, cells)
	}
	c, err := a.Dial(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, "nothing was imported")
	}
	err = a.importRecords(ctx, c, name, input, cells)
	return errors.Join(err, c.Close())
}

// importRecords imports a file and prints the result. Without a clerk, it is a dry run.
func (a *app) importRecords(ctx context.Context, c *clerk.Clerk, name string, input io.Reader, cells dump.Cells) error {
	job := &importJob{importReport: importReport{DryRun: c == nil}, progress: a.Progress()}
	if c != nil {
		job.writer = bulk.NewWriter(ctx, c, a.Timeout)
	}
	began := time.Now()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	reader := dump.NewReader(name, cancelableReader(reading, input))
	reader.Cells, reader.Canceled = cells, func() error { return ctxerr.Cause(reading) }
	err := job.copy(reader, began)
	if job.writer != nil {
		if failed := job.writer.Close(); failed != nil {
			err = fmt.Errorf("%s: %w", name, failed)
		}
	}
	job.progress.Clear()
	for _, warning := range reader.Warnings() {
		fmt.Fprintln(a.Err, "warning:", warning)
	}
	if err != nil {
		hint := job.outcome(err)
		return cli.Interrupted(ctx, cli.WithHint(err, hint), hint)
	}
	job.Seconds = time.Since(began).Seconds()
	return a.writeImported(job.importReport)
}

// copy reads all records and queues their writes.
func (j *importJob) copy(reader *dump.Reader, began time.Time) error {
	flushedAt, flushedBytes := began, int64(0)
	for {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && j.writer != nil {
			err = j.writer.Put(record.Key, record.Value, record.Expires)
		}
		if err != nil {
			return err
		}
		if structure, _ := linked.Of(record.Key); structure.Kind == linked.Table {
			reader.Warn(tableWarning)
		}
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

const tableWarning = "the key belongs to a table, and import does not update indexes; drop them and build them " +
	"again, unless you import a whole table that did not exist"

// outcome says what a failed import has written, and what to do next.
func (j *importJob) outcome(err error) string {
	next := "it is safe to run the command again"
	if errors.Is(err, txn.ErrDiskFull) {
		next = "delete keys or provide more disk space, and then run the command again"
	}
	switch invalid := errors.Is(err, dump.ErrInput); {
	case j.DryRun, invalid && j.Records == 0:
		return "nothing was imported"
	case invalid:
		return fmt.Sprintf("the records before it were imported (%d), and no others; correct the file and run the command again", j.Records)
	case j.committed == 0:
		return "some records may have been imported; " + next
	default:
		return fmt.Sprintf("the first %d records were imported (the last on line %d), and some later ones may "+
			"have been; %s", j.committed, j.committedLine, next)
	}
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
