package strictjson

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBytesRoundTripWithinTheirEncodedSize(t *testing.T) {
	for _, text := range []string{"", "é", "\x00\x01", `<"\>&`, "\xff\xfe", "\ufffd"} {
		encoded, err := json.Marshal(Bytes(text))
		require.NoError(t, err)
		require.LessOrEqual(t, len(encoded), Bytes(text).EncodedSize(), "%q", text)
		var decoded Bytes
		require.NoError(t, Decode(string(encoded), &decoded))
		require.Equal(t, text, string(decoded))
	}
}
