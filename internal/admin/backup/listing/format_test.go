package listing

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func id(n byte) string {
	return strings.Repeat("0", 30) + string("0123456789abcdef"[n/16]) + string("0123456789abcdef"[n%16])
}

func TestDecodePage(t *testing.T) {
	decoded, err := decodePage([]byte("directory 3\nd " + id(2) + ` "a\n\"é"` + "\nf " + id(1) + " \"b c\"\n"))
	require.NoError(t, err)
	require.Equal(t, &page{3, []entry{{"a\n\"é", Directory, id(2)}, {"b c", File, id(1)}}}, decoded)
}

func TestDecodePageRefuses(t *testing.T) {
	for name, text := range map[string]string{
		"empty":            "",
		"a file":           "file 1 0644 00\n",
		"no newline":       "directory 1",
		"cut short":        "directory 1\nf " + id(1) + ` "a"`,
		"a bad count":      "directory x\n",
		"a negative count": "directory -1\n",
		"an unknown kind":  "directory 1\nq " + id(1) + " \"a\"\n",
		"a bad id":         "directory 1\nf 12 \"a\"\n",
		"a bad name":       "directory 1\nf " + id(1) + " a\n",
		"an empty name":    "directory 1\nf " + id(1) + " \"\"\n",
		"twice a name":     "directory 1\nf " + id(1) + " \"a\"\nf " + id(2) + " \"a\"\n",
		"descending names": "directory 1\nf " + id(1) + " \"b\"\nf " + id(2) + " \"a\"\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := decodePage([]byte(text))
			require.ErrorIs(t, err, ErrFormat)
		})
	}
}

func TestDecodeRoot(t *testing.T) {
	got, err := decodeRoot([]byte("root " + id(7) + "\n"))
	require.NoError(t, err)
	require.Equal(t, id(7), got)
	for _, text := range []string{"", "root", "root 12\n", "directory 1\n"} {
		_, err := decodeRoot([]byte(text))
		require.ErrorIs(t, err, ErrFormat)
	}
}

// FuzzDecodePage: each entry of a valid page can be found.
func FuzzDecodePage(f *testing.F) {
	f.Add([]byte("directory 2\nd " + id(1) + " \"a\"\nf " + id(2) + " \"b\"\nl " + id(3) + " \"c\"\n"))
	f.Add([]byte("directory 0\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := decodePage(text)
		if err != nil {
			require.ErrorIs(t, err, ErrFormat)
			return
		}
		for _, e := range p.entries {
			found, _ := lookup([]*page{p}, e.name)
			require.Equal(t, e, found)
		}
	})
}
