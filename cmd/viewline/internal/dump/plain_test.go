package dump

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlainRecordsDecodeLikeOthers(t *testing.T) {
	for _, valid := range []string{
		`{"key":"k","value":""}`,
		`{"key":{"base64":"/w=="},"value":{"base64":""},"expires":"1"}`,
	} {
		_, ok := decodePlain(valid)
		require.True(t, ok, valid)
		for i := range len(valid) {
			for _, edit := range append(strings.Split("\"\\{},:=é \t\nA", ""), "", `\n`, `,"key":"b"`) {
				for _, object := range []string{valid[:i] + edit + valid[i:], valid[:i] + edit + valid[i+1:]} {
					if got, ok := decodePlain(object); ok {
						want, err := decodeFields(object)
						require.NoError(t, err, object)
						require.Equal(t, want, got, object)
					}
				}
			}
		}
	}
}
