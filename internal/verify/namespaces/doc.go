// Package namespaces creates a private network on one Linux machine: a switch and hosts, each in its own network
// namespace, with packet filter rules between them. Processes started in a host reach the others by their
// addresses, unless a rule drops the packets. A host's connections to another host can also be redirected to a
// local port, where a proxy listens, without the client noticing.
//
// The network is invisible from outside and leaves nothing behind. The namespaces have no names, so the kernel
// removes them with their links, addresses and rules when all processes that use them have ended, for whatever
// reason. The package requires root privileges. Methods are safe for concurrent use.
package namespaces

import "errors"

// ErrUnavailable means that this system has no network namespaces or packet filter, or that the user may not use
// them.
var ErrUnavailable = errors.New("namespaces: not available here")

// HostsMax is the largest number of hosts in a Network at a time.
const HostsMax = 250
