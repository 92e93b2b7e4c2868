package dump

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestAPlainCellNeedsNoEscape(t *testing.T) {
	texts := []string{"a;=1", "a; =1", "a\t+1", `{"base64":"AA=="}`}
	for c := range 256 {
		text := string([]byte{byte(c)})
		texts = append(texts, text, text+"=1", "a"+text+"=1")
	}
	random := rand.New(rand.NewPCG(1, 0))
	for range 3000 {
		texts = append(texts, testutil.DrawText(random))
	}
	for _, text := range texts {
		require.Equal(t, escapeCell(text), encodeCell(text))
	}
}
