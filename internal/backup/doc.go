// Package backup copies a running cluster into files, and the files into a new cluster.
//
// Run makes a backup through an ordinary clerk, so no server keeps state for it, however long it takes. Package order decides what it
// reads. Restore writes a backup into a cluster that serves no other client yet, and compares the two. Verify and Prune need only the
// files. A Store holds them: a Directory, or a bucket of package bucket.
package backup
