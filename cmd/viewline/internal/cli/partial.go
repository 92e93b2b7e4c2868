package cli

// AfterPartialEffect marks the error of a command that has already committed some of its transactions. The command
// then exits with ExitServer in place of the codes that promise that nothing was changed. hint says how to continue.
func AfterPartialEffect(err error, hint string) error {
	if err == nil {
		return nil
	}
	return partialError{WithHint(err, hint)}
}

type partialError struct{ error }

// Unwrap returns the error of the last transaction.
func (e partialError) Unwrap() error { return e.error }
