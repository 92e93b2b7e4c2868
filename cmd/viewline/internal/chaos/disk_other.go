//go:build !linux

package chaos

import "errors"

// disk is available only on Linux.
type disk struct{}

func newDisk() (*disk, error) { return nil, errors.ErrUnsupported }
func (*disk) path() string    { return "" }
func (*disk) fill() error     { return errors.ErrUnsupported }
func (*disk) free() error     { return errors.ErrUnsupported }
func (*disk) close() error    { return nil }
func breakWrites(int) error   { return errors.ErrUnsupported }
