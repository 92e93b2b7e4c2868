// Package faultproxy is a TCP proxy that injects network faults. A Proxy is one link between its clients and its
// target. It can delay, slow down, hold, discard or alter data, and half-close or reset connections. Its buffers
// are limited: a client that writes faster than the link transmits is blocked, as on a real network.
//
// TCP delivers bytes in order, so a proxy cannot reorder or lose a part of a stream unnoticed. If bytes of a
// connection were discarded or altered, the connection is therefore reset when that condition ends. On a real
// network, it would time out, or TLS would reject the data.
//
// All methods are safe for concurrent use.
package faultproxy
