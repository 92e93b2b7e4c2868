package trace

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

const sampleLine = `{"kind":"fault","time":5,"group":0,"fault":{"type":"crash","text":"é"}}`

func TestReadRecording(t *testing.T) {
	two := sampleLine + "\n" + sampleLine + "\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(two)
	require.NoError(t, err)
	good := []string{two, "\ufeff" + strings.ReplaceAll(two, "\n", "\r\n\r\n"), utf16, strings.TrimSpace(two)}
	for end := 1; end < len(sampleLine); end++ {
		events, err := ReadRecording(strings.NewReader(two + sampleLine[:end]))
		require.ErrorIs(t, err, ErrTruncated)
		require.ErrorContains(t, err, "on line 3")
		require.Len(t, events, 2)
	}
	for _, text := range good {
		events, err := ReadRecording(strings.NewReader(text))
		require.NoError(t, err, text)
		var written strings.Builder
		require.NoError(t, WriteRecording(&written, events...))
		require.Equal(t, two, written.String())
	}
	for text, want := range map[string]string{
		"":                                 "it has no events",
		sampleLine[:20] + "\n" + two:       "line 1 is incomplete",
		two + "12:00 shard-1/1":            "line 3: it is not a JSON object",
		`{kind}`:                           "invalid JSON at byte 2",
		`{"time":"noon"}`:                  `the field "time" has an invalid value`,
		sampleLine + "}":                   "text follows the event",
		`{"kind":"message"}`:               "the body does not match",
		`{"kind":"other"}`:                 `unknown kind "other"`,
		`{"key":"a"}`:                      `unknown field "key"`,
		utf16[2:]:                          "UTF-16 without a byte-order mark",
		two + strings.Repeat("x", 200_000): "line 3 has more than 128 KiB",
	} {
		_, err := ReadRecording(strings.NewReader(text))
		require.ErrorIs(t, err, ErrDamaged)
		require.ErrorContains(t, err, want)
	}
	_, err = readRecording(strings.NewReader(two), 1000, 1)
	require.ErrorIs(t, err, ErrTooLarge)
	_, err = readRecording(strings.NewReader(two), int64(len(two))-1, 10)
	require.ErrorIs(t, err, ErrTooLarge)
}

func FuzzReadRecording(f *testing.F) {
	f.Add([]byte(sampleLine + "\n" + sampleLine[:9]))
	f.Add([]byte(`{"kind":"request","request":{"type":"a\nb","attempt":{"timestamp":"1"},"reads":["x"],"read_count":-1,"verdict":{}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		events, err := ReadRecording(bytes.NewReader(data))
		require.Equal(t, err == nil || errors.Is(err, ErrTruncated), len(events) > 0)
		for i := range events {
			require.NoError(t, events[i].Validate())
			require.NotContains(t, events[i].String(), "\n")
		}
	})
}
