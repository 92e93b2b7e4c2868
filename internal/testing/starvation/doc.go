// Package starvation searches for calls that never end, or that wait or fail for no reason of their own. It has only
// tests. Each seed draws a program and a scene, and runs them in virtual time.
//
//	make search ONLY=starvation FOR=5m
//
// A program has the function of one call of Update, its link, a cluster, the other callers of its keys, and at most one
// fault. A judge compares its record with the promise of progress in docs/guide/TRANSACTIONS.md. Bystanders call on
// unrelated keys meanwhile, and must keep their latency. Some functions start goroutines, and some append stamped
// entries to a log that others follow. program_test.go draws the programs, and judge_test.go has the exact conditions.
//
// A scene has a few callers that repeat small transactions, through Update, Begin or View. Some share them among
// goroutines, write stamped keys, or give their reads other contexts, and some have readers or writers on their keys.
// Meanwhile primaries hand over, keys move, or a group hangs while up to 5,000 callers wait. Every operation is judged:
// why it has failed, what it may have waited for, and whether it has ended with its contexts. scene_test.go draws the
// scenes, and promises_test.go has the exact conditions.
//
// A siege has a tree's session, a lease or a queue's claim, whose holder renews it while a crowd takes turns at its key.
// The holder must keep it; see siege_test.go.
//
// With -v, the search ends with the number of seeds for each outcome, and for each broken promise. A failing seed
// prints what it has drawn, and what has happened. A seed does not fix the order of goroutines, so a failure may need
// several attempts to recur.
package starvation
