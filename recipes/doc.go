// Package recipes contains common coordination patterns, built on the transactions of package clerk: counters
// (counter), locks (lease), leader election (election) and work queues (queue).
package recipes
