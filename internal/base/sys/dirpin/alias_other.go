//go:build !linux && !darwin

package dirpin

import (
	"errors"
	"os"
)

const (
	openFlags   = os.O_RDONLY
	aliasPrefix = ""
	aliasParts  = 0
)

func aliasOf(*os.File) string { return "" }

func locate(path string) string { return path }

func redirect(_, _ *os.File) error { return errors.ErrUnsupported }
