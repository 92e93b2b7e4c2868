//go:build e2e

package main

func Example() {
	main()
	// Output:
	// sold seat 2 for 25
	// sold seat 4 for 40
	// sold seat 3 for 60
	// alice already has a ticket
}
