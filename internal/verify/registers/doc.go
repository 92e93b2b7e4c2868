// Package registers is a workload that reads and writes single keys and checks that the history is linearizable: each
// operation appears to take effect at one instant between its call and its return. A history that cannot be checked in
// time fails the check.
package registers
