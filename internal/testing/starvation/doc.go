// Package starvation searches for calls of Update that never end. It has only tests.
//
// A seed draws a program: the function of one call, its link, a cluster, the other callers of its keys, and at most one
// fault. The program runs in virtual time, and a judge compares its record with the promise of progress in
// docs/guide/TRANSACTIONS.md. Bystanders call on unrelated keys meanwhile, and must keep their latency. Some
// functions start goroutines, and some append stamped entries to a log that others follow.
//
//	make starvation SEED=1 SEEDS=400 BACKEND=vr
//
// The search ends with the number of seeds for each outcome, and for each number of counted runs. A failing seed prints
// its program and its runs. A seed fixes the program but not the order of goroutines, so a failure may need several
// attempts to recur.
//
// program_test.go draws the programs, search_test.go runs them, and judge_test.go has the exact conditions.
package starvation
