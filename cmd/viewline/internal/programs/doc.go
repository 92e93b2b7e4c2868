// Package programs searches for client programs that turns and admission serve badly. It has only tests.
//
// A seed draws a program: its functions, keys, clients, distance, deadline and offered load. The search measures the
// program's goodput above and below its capacity in virtual time, and compares it with the result in testdata.
// docs/internals/OVERLOAD.md has the targets, and `make programs` runs the search. Scripted loads also compare the
// concurrency modes with each other.
package programs
