package strictjson

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestAppendBytesEqualsPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var texts []string
	for c := range 256 {
		texts = append(texts, string([]byte{byte(c)}))
	}
	for range 3000 {
		texts = append(texts, testutil.DrawText(random))
	}
	for _, text := range texts {
		var value any = text
		if !utf8.ValidString(text) {
			value = base64Object{new([]byte(text))}
		}
		for _, escapes := range []Escapes{MinimalEscapes, HTMLEscapes} {
			var want strings.Builder
			want.WriteString("before")
			encoder := json.NewEncoder(&want)
			encoder.SetEscapeHTML(escapes == HTMLEscapes)
			require.NoError(t, encoder.Encode(value))
			require.Equal(t, want.String(), string(AppendBytes([]byte("before"), text, escapes))+"\n")
			require.Equal(t, want.String(), string(AppendBytes([]byte("before"), Bytes(text), escapes))+"\n")
		}
	}
}
