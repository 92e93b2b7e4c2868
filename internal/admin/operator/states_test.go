package operator

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompareStates(t *testing.T) {
	for name, test := range map[string]struct {
		last    Replica
		message string
		isFinal bool
	}{
		"equal":     {last: Replica{Group: 1, Applied: 7, StateHash: "a"}},
		"a witness": {last: Replica{Group: 1, Witness: true}},
		"diverged":  {Replica{Group: 1, Applied: 7, StateHash: "c"}, ErrDiverged.Error(), true},
		"no hash":   {Replica{Group: 1, Applied: 7}, ErrNoStateHash.Error(), true},
		"behind":    {Replica{Group: 1, Applied: 8, StateHash: "c"}, "7 and 8 operations", false},
		"silent":    {Replica{Group: 1, Error: "no response"}, "no response", false},
	} {
		t.Run(name, func(t *testing.T) {
			err := CompareStates([]Replica{
				{Group: 1, Applied: 7, StateHash: "a"}, {Group: 2, Applied: 7, StateHash: "b"}, test.last,
			})
			if test.message == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, test.message)
			require.Equal(t, test.isFinal, errors.As(err, &Final{}))
		})
	}
}
