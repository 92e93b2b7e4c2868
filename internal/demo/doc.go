// Package demo demonstrates a cluster on one machine. It starts nine processes, stores a directory tree, moves
// directories and money with several clerks while it kills primaries, and finally checks all data.
//
// The command line imports it. It reports its progress through Options.Say and returns its measurements.
package demo
