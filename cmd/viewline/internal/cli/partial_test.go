package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
)

func TestPartialEffectIsNotReportedAsNone(t *testing.T) {
	for err, want := range map[error]int{
		clerk.ErrUnavailable:  ExitServer,
		&clerk.AbortedError{}: ExitServer,
		&clerk.UnknownError{}: ExitUnknown,
		clerk.ErrRefused:      ExitRefused,
	} {
		code, hint := Classify(AfterPartialEffect(err, "run it again"), "viewline import")
		assert.Equal(t, want, code, err)
		assert.Equal(t, "run it again", hint, err)
	}
	assert.NoError(t, AfterPartialEffect(nil, "run it again"))
}
