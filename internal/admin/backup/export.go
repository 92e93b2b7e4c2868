package backup

import (
	"cmp"
	"context"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Export calls emit once for each key of a range as of one timestamp, which it returns. That state includes every write
// that was acknowledged before the call. The objects have no Version.
//
// Export first copies the range to scratch as Run does, so neither the size of the range nor the speed of emit is
// limited by the shards' history. Keys are in ascending order, except for those that had to be read again. The caller
// removes the files in scratch.
func Export(ctx context.Context, c *clerk.Clerk, within clerk.Range, scratch *Directory, options Options, emit func(clerk.Object) error) (txn.Timestamp, error) {
	now, err := timestamp(ctx, c)
	if err != nil {
		return 0, err
	}
	start := anchor{at: now}
	// An anchor needs all shards, and an export must not wait for one that has none of its keys.
	if m := route.Of(c).Map(); len(m.Holding(within.From, within.To)) == len(m.Serving()) {
		if start, err = firstAnchor(ctx, c, now); err != nil {
			return 0, err
		}
	} else {
		awaitResolved(ctx, c, within, now)
	}
	r := newCopier(c, within, order.New(now), start, newWriter(scratch, now), options)
	at, err := r.run(ctx)
	if err != nil {
		return 0, err
	}
	convert := converting(ctx, emit)
	if r.snapshots == 1 { // no record is superseded, so no index is needed
		return at, eachObject(ctx, scratch, r.out.files, convert)
	}
	return at, eachLatestObject(ctx, scratch, r.out.files, convert)
}

// eachObject calls do for every object in the files.
func eachObject(ctx context.Context, store Store, files []File, do func(*pb.BackupObject) error) error {
	for _, file := range files {
		err := each(ctx, store, file, func(p *pb.BackupPart) error {
			for _, object := range p.GetObjects() {
				if err := do(object); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachLatestObject calls do for the last record of every key that exists.
func eachLatestObject(ctx context.Context, store *Directory, files []File, do func(*pb.BackupObject) error) error {
	noProgress := func(int) {}
	x := newIndex(store.path, indexBytesMax)
	defer x.close()
	if err := x.build(ctx, store, files, noProgress); err != nil {
		return err
	}
	return x.values(ctx, store, files, noProgress, do)
}

// ExportSnapshot is Export for a given snapshot, and emits the keys in ascending order. It returns
// clerk.ErrSnapshotTooOld, and emits nothing, if the shards drop the snapshot before it is copied to scratch.
func ExportSnapshot(
	ctx context.Context, s *clerk.Snapshot, within clerk.Range, scratch *Directory, options SnapshotOptions,
	emit func(clerk.Object) error,
) error {
	files, err := copySnapshot(ctx, s, within, scratch, options)
	if err != nil {
		return err
	}
	return eachObject(ctx, scratch, files, converting(ctx, emit))
}

// SnapshotOptions configure ExportSnapshot.
type SnapshotOptions struct {
	// Timeout limits each wait for the cluster. The default is five minutes.
	Timeout time.Duration
	// Progress, if set, is called after each record. It must not block.
	Progress func(Progress)
}

func copySnapshot(
	ctx context.Context, s *clerk.Snapshot, within clerk.Range, scratch Store, options SnapshotOptions,
) ([]File, error) {
	scanning, stall := WithStallTimer(ctx, cmp.Or(options.Timeout, stallTimeout))
	defer stall.Close()
	out := newWriter(scratch, s.Timestamp())
	p := &part{BackupPart: &pb.BackupPart{}}
	for object, err := range s.Scan(callopt.IncludeRecords(scanning), within, clerk.ScanOptions{}) {
		if err != nil {
			return nil, stall.Explain(err)
		}
		p.add(object.OID, pb.BackupState_BACKUP_STATE_PRESENT, object.Value, object.Expires)
		if !p.full() {
			continue
		}
		stall.Pause()
		if err := out.write(ctx, p); err != nil {
			return nil, err
		}
		if options.Progress != nil {
			options.Progress(Progress{Objects: out.objects, Bytes: out.written(), Name: object.OID})
		}
		p = &part{BackupPart: &pb.BackupPart{}}
		stall.Restart()
	}
	if err := out.write(ctx, p); err != nil {
		return nil, err
	}
	err := out.flush(ctx)
	return out.files, err
}

// converting adapts emit to the objects of a file.
func converting(ctx context.Context, emit func(clerk.Object) error) func(*pb.BackupObject) error {
	return func(object *pb.BackupObject) error {
		return cmp.Or(ctxerr.Cause(ctx), emit(clerk.Object{
			OID: string(object.GetOid()), Value: object.GetValue(), Expires: txn.Timestamp(object.GetExpires()),
		}))
	}
}
