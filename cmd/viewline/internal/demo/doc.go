// Package demo demonstrates a cluster on one machine. It starts nine processes, stores a directory tree, runs the tree
// and bank workloads while it kills primaries, and then verifies all data.
//
// It reports progress through Options.Say and returns its measurements. With Options.Interact, the user injects the
// faults instead, through the console.
package demo
