//go:build e2e

package backends

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAVoidGroupHidesNoFailure(t *testing.T) {
	outcome := func(i int) error { return []error{nil, ErrVoid, ErrDiffers}[i] }
	require.NoError(t, inParallel(1, outcome))
	require.ErrorIs(t, inParallel(2, outcome), ErrVoid)
	require.Equal(t, ErrDiffers, inParallel(3, outcome))
}
