// Package storage stores one replica's log, hard state and checkpoints: on disk (Open), in memory (Memory), and with
// injected faults for tests (Failing). All of them implement vr.Storage.
//
// On disk a replica consists of one bbolt file, replica.db, and one file for its newest checkpoint; docs/FORMATS.md
// describes every byte. Damaged data is never dropped silently: whatever fails verification is reported as a
// *DamageError that names the file and the op-number. Damaged log entries and a damaged checkpoint are listed in
// Loaded.Damage, for the group to repair, and stay on disk until a Batch with Replace is durable. With any other
// damage the replica cannot start. An empty directory never counts as an empty log: Create makes the log, once, and
// Open refuses a directory without one. It also refuses an older replica.db that was copied into the directory,
// and then removes nothing. It cannot detect an old copy of a whole directory; only the group can.
//
// CreateLog with LogWAL makes a directory whose log is in separate files, called segments; the kind cannot be changed
// later. A batch of entries costs one fsync there, and two in replica.db. There is one exception to the rule about
// damage: for a moment, replica.db does not yet know of the last batches. If all of these are damaged, that looks
// like a batch torn by a crash, and they are dropped.
//
// Options.Durability says what a crash may destroy:
//
//	           Write with Sync          Write without           view-number, last-normal view   a crash leaves
//	sync       durable on return        durable on return (*)   durable on return               everything
//	async      durable on return        100 ms or 4 MiB later   durable on return               an earlier state
//	memory     kept in memory           kept in memory          durable on return               the last clean end
//
// (*) Except hints: a new commit-number or the removal of old entries is written with the next batch.
//
// Call MarkClean before Close. With all three durabilities it makes everything durable and records that, so that the
// next Load has Loaded.Clean set. A log that a crash may have shortened is never Clean, and Open refuses it with a
// *DurabilityError when DurabilitySync is asked for.
//
// A full disk only fails the checkpoint that is being written, with a vr.ErrNoSpace. Every other failed write is
// final: its effect is not known, so nothing is written after it. A new Load then finds exactly what was durable
// before.
//
// Load, Write and MarkClean must be called from one goroutine; the checkpoint methods may be called concurrently with
// them and with each other. The driver (replication/vr) uses a storage through vr.Storage; only code that constructs
// one imports this package.
package storage
