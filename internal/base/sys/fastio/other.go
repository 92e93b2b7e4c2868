//go:build !linux

package fastio

import (
	"net"
	"os"
	"time"
)

// Wrap returns the connection unchanged.
func Wrap(conn net.Conn, _ time.Duration) net.Conn { return conn }

func syncData(file *os.File) error { return file.Sync() }

type ringPool struct{}

func (*ringPool) writeAndSync(*os.File, []byte, int64) error { return errNotSynced }
