package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/txn"
)

// exportProgressKeys is the number of written keys between two updates of the progress line.
const exportProgressKeys = 50_000

func (a *app) exportCommand() *cobra.Command {
	var prefix, format string
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "export FILE|-", Short: "Write keys to a JSON Lines or CSV file",
		Long: `Write all keys, or those with a prefix, with their values and expiry, in a format that viewline
import reads. The export is one snapshot that includes every previously acknowledged write, however
long it takes. It needs temporary space for a copy of the data, next to FILE or, for -, in $TMPDIR.

With --at or --age, it exports an earlier snapshot instead. That fails if the shards drop the
snapshot before it is copied; see history in docs/reference/CONFIGURATION.md.

FILE is created or replaced only when the export is complete. Once it has started, the export waits
up to five minutes for a shard that does not respond. An explicit --timeout limits the whole export.

In CSV, an apostrophe precedes text that a spreadsheet would take for a formula. Import removes it;
if another program has saved the file again, import needs --cells export for that.

With -o json, the result has the fields keys, bytes and timestamp. With -, only the data is printed.`,
		Example: `  viewline export all.jsonl
  viewline export users.csv --prefix user/
  viewline export old.jsonl --prefix user/ --at 2027-01-31T12:00:00Z
  viewline export - | gzip >all.jsonl.gz`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) (err error) {
			if err := from.validate(); err != nil {
				return err
			}
			job := &exportJob{app: a, from: from, progress: a.Progress()}
			if job.newWriter, err = exportFormat(format, arguments[0]); err != nil {
				return err
			}
			if prefix != "" {
				if job.within, err = a.KeyFormat.ParsePrefix(prefix); err != nil {
					return err
				}
			}
			defer a.CancelOnClosedOutput(cmd)()
			ctx := cmd.Context()
			if cmd.Flags().Changed("timeout") {
				limited, cancel := a.WithTimeout(ctx)
				defer cancel()
				ctx = limited
			}
			if err = job.run(ctx, arguments[0]); err == nil && job.report.Keys == 0 {
				a.HintIfEscaped(prefix)
			}
			return cli.Interrupted(cmd.Context(), err, "the export is incomplete; run the command again")
		},
	}
	command.Flags().StringVar(&prefix, "prefix", "", "export only the keys with this prefix")
	cli.AllowEmpty(command.Flags(), "prefix", "all keys")
	command.Flags().StringVar(&format, "format", "", "jsonl or csv (default: the extension of FILE, or jsonl if it has none)")
	from = a.addSnapshotFlags(command)
	cli.CommandLineOnly(command.Flags(), "prefix", "format")
	return command
}

// exportFormat returns the constructor of the format that --format or the file's extension names.
func exportFormat(format, path string) (func(io.Writer) dump.Writer, error) {
	switch format = cmp.Or(format, strings.TrimPrefix(filepath.Ext(path), "."), "jsonl"); strings.ToLower(format) {
	case "jsonl", "ndjson", "json":
		return dump.NewJSONWriter, nil
	case "csv":
		return dump.NewCSVWriter, nil
	default:
		return nil, cli.Usagef("unknown format %q: pass --format jsonl or --format csv", format)
	}
}

// exportReport is the JSON output of an export.
type exportReport struct {
	Keys      int64         `json:"keys"`
	Bytes     int64         `json:"bytes"` // of keys and values
	Timestamp txn.Timestamp `json:"timestamp,string"`
}

// exportJob is an export in progress.
type exportJob struct {
	*app
	report    exportReport
	within    clerk.Range
	from      *snapshotFlags
	newWriter func(io.Writer) dump.Writer
	progress  cli.Progress
}

func (j *exportJob) run(ctx context.Context, path string) error {
	if path == "-" {
		if cli.IsTerminal(j.Out) {
			j.progress = cli.Progress{} // it would overwrite the data
		}
		return j.toStream(ctx, j.Out)
	}
	if err := j.RefuseOverwrite("the export", path, j.IdentityFiles()...); err != nil {
		return err
	}
	if isStream(path) {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return cli.Usage(err)
		}
		return errors.Join(j.toStream(ctx, file), file.Close())
	}
	if err := j.toFile(ctx, path); err != nil {
		return err
	}
	if j.Output == "json" {
		return j.WriteJSON(j.report)
	}
	_, err := fmt.Fprintf(j.Out, "exported %d keys, %s, as of timestamp %d\n", j.report.Keys, cli.FormatBytes(j.report.Bytes), j.report.Timestamp)
	return err
}

// isStream reports whether a path must be appended to instead of replaced: a pipe, a device, or an open file descriptor, which
// may have been redirected to a file with other content.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && (!info.Mode().IsRegular() || path == "/dev/stdout" || path == "/dev/stderr" || filepath.Base(filepath.Dir(path)) == "fd" &&
		(strings.HasPrefix(path, "/dev/") || strings.HasPrefix(path, "/proc/")))
}

// toStream exports to an output that cannot be replaced atomically. After an error it appends an invalid line, so that
// an import of the output fails too.
func (j *exportJob) toStream(ctx context.Context, output io.Writer) error {
	scratch, err := os.MkdirTemp("", "viewline-export-")
	if err == nil {
		err = errors.Join(j.write(ctx, scratch, output), os.RemoveAll(scratch))
	}
	if err != nil && !cli.IsTerminal(output) {
		_, _ = io.WriteString(output, dump.Incomplete) // the output may be what failed
	}
	return err
}

// toFile exports to a temporary file, and renames it when it is complete.
func (j *exportJob) toFile(ctx context.Context, path string) (err error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	pin, err := dirpin.Open(filepath.Dir(path))
	if err != nil {
		return cli.Usagef("cannot create %s: %w", path, err)
	}
	defer pin.Close()
	defer pin.ExplainResult(&err)
	scratch, err := os.MkdirTemp(pin.Path(), ".viewline-export-")
	if err != nil {
		return cli.Usagef("cannot create %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	file, err := os.CreateTemp(scratch, "incomplete-")
	if err != nil {
		return err
	}
	if previous, absent := os.Stat(path); absent == nil {
		_ = file.Chmod(previous.Mode().Perm()) // some file systems have no modes; the file then stays private
	}
	if err = j.write(ctx, scratch, file); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return fsutil.Rename(file.Name(), filepath.Join(pin.Path(), filepath.Base(path)))
}

func (j *exportJob) write(ctx context.Context, scratch string, output io.Writer) (err error) {
	c, err := j.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := j.CheckShardsServe(ctx, c, j.within); err != nil {
		return err
	}
	defer j.progress.Clear()
	writer := j.newWriter(output)
	files := backup.NewDirectory(scratch)
	defer files.Close()
	err = j.read(ctx, c, files, func(object clerk.Object) error {
		j.report.Keys++
		j.report.Bytes += int64(len(object.OID) + len(object.Value))
		if j.report.Keys%exportProgressKeys == 0 {
			j.progress.Show("wrote %d keys, %s", j.report.Keys, cli.FormatBytes(j.report.Bytes))
		}
		return writer.Write(dump.Record{Key: object.OID, Value: object.Value, Expires: object.Expires})
	})
	return cmp.Or(err, writer.Flush()) // also after an error, so that a stream ends with a whole record
}

// read emits the keys of the selected snapshot, and records its timestamp.
func (j *exportJob) read(
	ctx context.Context, c *clerk.Clerk, scratch *backup.Directory, emit func(clerk.Object) error,
) (err error) {
	show := func(p backup.Progress) { j.progress.Show("read %d keys, %s", p.Objects, cli.FormatBytes(p.Bytes)) }
	if !j.from.changed("at") && !j.from.changed("age") {
		j.report.Timestamp, err = backup.Export(ctx, c, j.within, scratch, backup.Options{Progress: show}, emit)
		return err
	}
	limited, cancel := j.WithTimeout(ctx) // only for the timestamp
	defer cancel()
	return j.from.view(limited, c, func(s *clerk.Snapshot) error {
		j.report.Timestamp = s.Timestamp()
		return backup.ExportSnapshot(ctx, s, j.within, scratch, backup.SnapshotOptions{Progress: show}, emit)
	})
}
