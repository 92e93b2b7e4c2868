package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

// The ports are below the ephemeral range, so that no outgoing connection takes one while its node restarts.
const firstPort, lastPort = 10_000, 20_000

var errPorts = errors.New("too few free ports")

// printPorts prints distinct ports that are free now. They are not reserved.
func printPorts(count string) error {
	left, err := strconv.Atoi(count)
	if err != nil || left < 1 {
		return errUsage
	}
	for _, offset := range rand.Perm(lastPort - firstPort) {
		listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", firstPort+offset))
		if err != nil {
			continue
		}
		if err := listener.Close(); err != nil {
			return err
		}
		fmt.Println(firstPort + offset)
		left--
		if left == 0 {
			return nil
		}
	}
	return errPorts
}
