package cli

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestRawKeyIsBareUnlessItNeedsEscapesOrMeansSomethingInAScript(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 3000 {
		key := testutil.DrawText(random)
		want := strconv.Quote(key)
		if want == `"`+key+`"` && !strings.ContainsAny(key, " #`") && !strings.HasPrefix(key, "(") {
			want = key
		}
		require.Equal(t, want, RawKeys.Word(key))
	}
}
