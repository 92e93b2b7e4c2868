// Package backup backs up a running cluster into files, and restores them into a new cluster.
//
// Run reads through an ordinary clerk, so no server keeps state for a backup, however long it takes. Package order
// decides what it reads. Restore writes a backup into a cluster that serves no other client yet, and verifies the
// result. Verify and Prune need only the files, which a Store holds: a Directory, or a bucket of package bucket.
package backup
