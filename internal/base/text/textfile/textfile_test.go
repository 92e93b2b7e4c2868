package textfile_test

import (
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

func TestAllEncodingsAndLineEndings(t *testing.T) {
	const text = "# größer 😀\n\na = 1\n"
	for _, end := range []string{"\n", "\r\n", "\r"} {
		for name, encode := range map[string]func(string) (string, error){
			"UTF-8":          unicode.UTF8.NewEncoder().String,
			"UTF-8 with BOM": unicode.UTF8BOM.NewEncoder().String,
			"UTF-16LE":       unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String,
			"UTF-16BE":       unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String,
		} {
			saved, err := encode(strings.ReplaceAll(text, "\n", end))
			require.NoError(t, err)
			got, err := textfile.Decode([]byte(saved))
			require.NoError(t, err)
			require.Equal(t, text, got, "%s, %q", name, end)

			var lines []string
			for scanner := textfile.NewScanner(iotest.OneByteReader(strings.NewReader(saved))); scanner.Scan(); {
				lines = append(lines, scanner.Text())
			}
			require.Equal(t, []string{"# größer 😀", "", "a = 1"}, lines, "%s, %q", name, end)
		}
	}
}

func TestDecodeRejectsUnsupportedEncodings(t *testing.T) {
	for text, message := range map[string]string{"a\nM\xfcller": "line 2 is not in UTF-8", "a\x00b\x00": "line 1 has zero bytes"} {
		_, err := textfile.Decode([]byte(text))
		require.ErrorIs(t, err, textfile.ErrEncoding)
		require.ErrorContains(t, err, message)
	}
}

func FuzzDecode(f *testing.F) {
	for _, seed := range []string{"", "\r", "\ufeff", "\xff\xfe", "\xff\xfea", "\xfe\xff\xd8\x00", "\xff\xfe" + strings.Repeat("\x20\x4e", 1<<16)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := textfile.Decode(data)
		if err != nil {
			require.ErrorIs(t, err, textfile.ErrEncoding)
			return
		}
		require.True(t, utf8.ValidString(text))
		require.NotContains(t, text, "\r")
	})
}
