//go:build !linux

package namespaces

import (
	"context"
	"net"
)

// Network is a switch with hosts; it is not available on this system.
type Network struct{}

// Host is one host of a Network.
type Host struct{}

// Open returns ErrUnavailable.
func Open() (*Network, error) { return nil, ErrUnavailable }

// Add is never called.
func (*Network) Add() (*Host, error) { return nil, ErrUnavailable }

// Remove is never called.
func (*Network) Remove(*Host) error { return ErrUnavailable }

// Do is never called.
func (*Network) Do(func() error) error { return ErrUnavailable }

// Drop is never called.
func (*Network) Drop(_, _ *Host) error { return ErrUnavailable }

// Dropped is never called.
func (*Network) Dropped() (uint64, error) { return 0, ErrUnavailable }

// Heal is never called.
func (*Network) Heal() (uint64, error) { return 0, ErrUnavailable }

// Close is never called.
func (*Network) Close() error { return nil }

// Address is never called.
func (*Host) Address() string { return "" }

// Do is never called.
func (*Host) Do(func() error) error { return ErrUnavailable }

// Redirect is never called.
func (*Network) Redirect(_, _ *Host, _ uint16) error { return ErrUnavailable }

// Dial is never called.
func (*Host) Dial(context.Context, string) (net.Conn, error) { return nil, ErrUnavailable }
