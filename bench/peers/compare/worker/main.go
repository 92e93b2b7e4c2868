// Command worker runs one side of a pair for command compare, which builds and starts it.
package main

import (
	"fmt"
	"os"

	"github.com/viewline/viewline/bench/peers/internal/worker"
)

func main() {
	if err := worker.Serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "worker:", err)
		os.Exit(1)
	}
}
