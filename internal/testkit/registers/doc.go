// Package registers lets clients read and write single objects, records the operations with their times, and checks
// that the history is linearizable: every operation can have happened at one moment between its call and its
// answer. A history that cannot be checked in time does not count as correct.
package registers
