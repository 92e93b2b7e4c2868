// Package storage stores one replica's log, hard state and checkpoints. It has three implementations of vr.Storage: on
// disk (Open) and in memory (Memory). The driver, replication/vr, uses only
// that interface.
//
// A replica's directory contains a bbolt file, replica.db, and a file for the newest checkpoint. With LogWAL, the log
// entries are in separate segment files, and a batch costs one fsync instead of two. CreateLog chooses the kind of log,
// which cannot be changed later. All storages implement vr.FileStorage: the checkpoint file then holds a manifest, and
// the head and the immutable files lie next to it. docs/internals/FORMATS.md specifies all files.
//
// # Durability
//
// A write contains two kinds of metadata. Promises are the view-number, the last-normal view and the membership, on
// which other replicas rely. Hints are the commit-number and the truncation of old entries, whose loss only causes extra
// work. Options.Durability determines when a write is durable:
//
//	        Write with Sync    Write without Sync     promises           state after a crash
//	sync    durable on return  durable on return (*)  durable on return  complete
//	async   durable on return  100 ms or 4 MiB later  durable on return  an earlier state
//	memory  kept in memory     kept in memory         durable on return  the log of the last clean shutdown
//
// (*) A batch that has only hints is written with the next batch.
//
// Call MarkClean before Close. In every mode it makes all data durable and writes a shutdown marker, so that the next
// Load sets Loaded.Clean. A log that may have lost entries in a crash is never Clean, and opening it with DurabilitySync
// fails with a *DurabilityError.
//
// A full disk during a checkpoint fails only that checkpoint, with a vr.ErrNoSpace. Any other write error is permanent:
// the effect of the write is unknown, so all later writes fail. After the storage is reopened, Load returns exactly what
// was durable.
//
// With Options.Journal, the logs of a process share their fsyncs; see Journal.
//
// # Damage
//
// Damaged data is never dropped silently. Data that fails verification is reported as a *DamageError, which names the
// file and the op-number. Damaged log entries and a damaged checkpoint are listed in Loaded.Damage for the group to
// repair, and stay on disk until a Batch with Replace is durable. Any other damage prevents the replica from starting.
//
// LogWAL has one exception. The end of the log is recorded in replica.db within a second of a write. If all batches
// beyond the recorded end are damaged, they are indistinguishable from a torn write, and are dropped.
//
// An empty directory is not an empty log: Create initializes the log once, and Open rejects a directory without one. Open
// also rejects an older replica.db that was copied into the directory, and then removes nothing. Only the group can
// detect an old copy of a whole directory.
//
// # Concurrency
//
// Load, Write and MarkClean must be called from one goroutine. The checkpoint methods may be called concurrently with
// them and with each other.
//
// # Where to start reading
//
// disk.go, load.go and write.go implement Disk on top of an entryLog (log.go), which is either bolt_log.go or
// segment_log.go, an adapter for replication/internal/wal. async.go and volatile.go wrap a Disk for the two
// weaker durability modes. checkpoint_files.go, disk_files.go and memory_files.go add checkpoints of files.
package storage
