// Package programs searches for client programs that turns and admission serve badly. It has only tests.
//
// A seed draws a program: its functions, keys, clients, distance, deadline and offered load. The search measures the
// program's goodput above and below its capacity in virtual time, and compares it with the result in testdata.
// docs/internals/OVERLOAD.md has the targets and the commands. Scripted loads also compare the concurrency modes with
// each other.
//
// A program's capacity is its best rate in a closed loop without deadlines. The stored results keep it, so that every
// build gets the same loads; to measure it again, delete the program's line. To compare two builds on new programs, run
// both with the same -seed and -baseline DIRECTORY, and the first with -update.
//
// A missed target is listed, but does not fail the search. A program may miss one if:
//
//   - it has hot keys behind a saturated link;
//   - its slow writers leave the queues first, because they keep more time for their work;
//   - too few calls of each clerk are served within a timeout;
//   - its calls get a hot key on one shard, and are refused at another.
package programs
