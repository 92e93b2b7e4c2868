// Package sentinel creates the error values that this module declares at package level. They have a type of their own
// so that package ctxerr can tell them from a program's errors.
package sentinel

import (
	"errors"
	"fmt"
)

// New is errors.New for a package-level variable.
func New(text string) error { return &value{text: text} }

// Errorf is fmt.Errorf for a package-level variable. The format has at most one %w.
func Errorf(format string, arguments ...any) error {
	err := fmt.Errorf(format, arguments...)
	return &value{text: err.Error(), wrapped: errors.Unwrap(err)}
}

type value struct {
	text    string
	wrapped error
}

// Error implements error.
func (v *value) Error() string { return v.text }

// Unwrap returns the more general error that v also matches, or nil.
func (v *value) Unwrap() error { return v.wrapped }
