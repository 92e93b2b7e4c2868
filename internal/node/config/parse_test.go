package config

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// The result does not depend on the encoding, the line endings or the case of keywords.
func TestEncodingAndCaseAreNormalized(t *testing.T) {
	const text = "# für München\nbackend = \"raft\"\n" + goodLayout
	want, err := ReadLayout(writeLayout(t, text))
	require.NoError(t, err)
	wide := func(order binary.AppendByteOrder) string {
		var data []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
			data = order.AppendUint16(data, unit)
		}
		return string(data)
	}
	want.Timeouts = Timeouts{Heartbeat: 70 * time.Millisecond, ViewChange: 2 * time.Second}
	for _, timeouts := range []string{
		`timeouts = {heartbeat="70ms",view_change="2s"}`, `timeouts = { heartbeat = " 70ms", view_change = "2s " }`,
		"timeouts = {\n  heartbeat = ' 70ms ',\r\n  view_change = \" 2s\",\n}", "timeouts.heartbeat = ' 70ms'\ntimeouts.view_change = '2s '",
		"timeouts = { heartbeat = \"\"\"\n70ms\n\"\"\", view_change = '''2s\n''' }",
	} {
		layout, err := ReadLayout(writeLayout(t, timeouts+"\n"+text))
		require.NoError(t, err, timeouts)
		layout.Directory = want.Directory
		require.Equal(t, want, layout, timeouts)
	}
	want.Timeouts = Timeouts{}
	for name, saved := range map[string]string{
		"a byte-order mark": "\ufeff" + text, "Windows": strings.ReplaceAll(text, "\n", "\r\n"), "an old Mac": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16": wide(binary.LittleEndian), "UTF-16, the other way": wide(binary.BigEndian),
		"capital letters":   strings.ReplaceAll(strings.ReplaceAll(text, `"raft"`, `"RAFT"`), "\nid =", "\nID ="),
		"capital tables":    strings.ReplaceAll(strings.ReplaceAll(text, "[[shard]]", "[[Shard]]"), "[[shard.replica]]", "  [[SHARD.Replica]] # one"),
		"blanks in a value": strings.ReplaceAll(strings.ReplaceAll(text, `"raft"`, `" raft "`), `:7101"`, `:7101 "`),
		"words in capitals": "placement = \"HASH\"\ndurability = \"Sync\"\nlog = \"\"\n" + text,
	} {
		layout, err := ReadLayout(writeLayout(t, saved))
		require.NoError(t, err, name)
		layout.Directory = want.Directory
		require.Equal(t, want, layout, name)
	}
}

// TestDirectoryAsFile: the error names the file that was meant.
func TestDirectoryAsFile(t *testing.T) {
	directory := t.TempDir()
	_, err := ReadNodeConfig(directory)
	require.ErrorIs(t, err, ErrConfig)
	require.ErrorContains(t, err, "it is a directory, not a file")
	inside := filepath.Join(directory, NodeFile)
	require.NoError(t, os.WriteFile(inside, nil, 0o600))
	_, err = ReadNodeConfig(directory)
	require.ErrorContains(t, err, "it is a directory: give the file "+inside)
}

// TestUnsupportedEncodingIsRejected: text in an uncertain encoding is refused, with the line and with advice on how to save
// the file.
func TestUnsupportedEncodingIsRejected(t *testing.T) {
	for text, line := range map[string]string{
		goodLayout + "# f\xfcr M\xfcnchen\n": "line 14 ", "#\x00 \x00\n" + goodLayout: "line 1 ",
	} {
		_, err := ReadLayout(writeLayout(t, text))
		require.ErrorIs(t, err, ErrConfig)
		require.ErrorContains(t, err, line)
		require.ErrorContains(t, err, "save it as UTF-8")
	}
}

// TestDuplicateKeyIsRejected: if a key has two values, the file is refused, however the key is written, because settings
// such as the backend cannot be changed later.
func TestDuplicateKeyIsRejected(t *testing.T) {
	for text, message := range map[string]string{
		"backend = \"vr\"\nBackend = \"raft\"\n" + goodLayout:     "backend is given twice, on lines 1 and 2",
		"backend = \"vr\"\n\nbackend = \"raft\"\n" + goodLayout:   "backend is given twice, on lines 1 and 3",
		goodLayout + "Address = \"127.0.0.1:7109\"\n":             "address is given twice, on lines 13 and 14",
		"\"Backend\" = \"raft\"\nbackend = \"vr\"\n" + goodLayout: "unknown key Backend: write backend",
		"a = '''\n'''\nBackend = \"raft\"\n" + goodLayout:         "unknown key",
	} {
		for range 5 {
			_, err := ReadLayout(writeLayout(t, text))
			require.ErrorIs(t, err, ErrConfig)
			require.ErrorContains(t, err, message)
		}
	}
}

// A top-level key appended to the file belongs to the last table, and the error says so.
func TestMisplacedKeyGetsHint(t *testing.T) {
	for text, message := range map[string]string{
		"placement = \"range\"\n":        "unknown key shard.replica.placement: move placement above the first [table] header",
		"[[pin]]\nkey = \"a\"\n":         "unknown key pin.key",
		"[timeouts]\nhistory = \"2h\"\n": "unknown key timeouts.history: move history above",
	} {
		_, err := ReadLayout(writeLayout(t, goodLayout+text))
		require.ErrorIs(t, err, ErrConfig)
		require.True(t, strings.HasSuffix(err.Error(), message) || strings.Contains(err.Error(), message+" "), "%v", err)
	}
}

func TestEmptyConfigurationFile(t *testing.T) {
	for _, text := range []string{"", "\r\n", "\ufeff", "\xff\xfe"} {
		path := writeLayout(t, text)
		_, err := ReadLayout(path)
		require.ErrorContains(t, err, "the file is empty")
		_, err = ReadNodeConfig(path)
		require.ErrorContains(t, err, "the file is empty")
	}
}

func TestSizesInFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sizes.toml")
	read := func(text string) (Size, error) {
		require.NoError(t, os.WriteFile(path, []byte("memory = "+text), 0o600))
		var file struct {
			Memory Size `toml:"memory"`
		}
		err := decodeFile(path, &file)
		return file.Memory, err
	}
	for text, want := range map[string]Size{
		`0`: 0, `""`: 0, `"0"`: 0, `"2GiB"`: 2 << 30, `" 1.5 gib "`: 3 << 29, `"2GB"`: 2e9, `"512MiB"`: 512 << 20, `"70000000B"`: 7e7, `"0.5TiB"`: 1 << 39,
		`"Auto"`: MemoryAuto,
	} {
		got, err := read(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
		again, err := read(`"` + got.String() + `"`)
		require.NoError(t, err, got)
		require.Equal(t, got, again)
	}
	for _, text := range []string{`2`, `"2"`, `"GiB"`, `"-1GiB"`, `"2 GiB more"`, `"nanGiB"`, `"infGiB"`, `"1e30GiB"`, `true`, `[1]`} {
		_, err := read(text)
		require.ErrorIs(t, err, ErrConfig, text)
		require.ErrorContains(t, err, `such as "2GiB"`, text)
	}
	require.ErrorContains(t, validateMemory(1<<20), "memory is 1MiB, need 32MiB or more")
	require.ErrorIs(t, validateMemory(-2), ErrConfig)
}
