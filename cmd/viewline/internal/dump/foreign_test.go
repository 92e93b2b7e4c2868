package dump

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func compress(text string) string {
	var file bytes.Buffer
	w, _ := gzip.NewWriterLevel(&file, gzip.BestSpeed)
	io.WriteString(w, text)
	w.Close()
	return file.String()
}

// summarize returns the records of a file as "key=value" with "@" for an expiry at newYear, and its warnings.
func summarize(t *testing.T, file string, options Options) (records, warnings string) {
	reader := NewReader("f", iotest.OneByteReader(strings.NewReader(file)))
	reader.Options = options
	var all []string
	for {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return strings.Join(all, "|"), strings.Join(reader.Warnings(), "\n")
		}
		require.NoError(t, err)
		text := record.Key + "=" + string(record.Value)
		if record.Expires != 0 {
			text += strings.Replace("@"+FormatExpiry(record.Expires), FormatExpiry(newYear()), "", 1)
		}
		all = append(all, text)
	}
}

func TestFilesOfOtherPrograms(t *testing.T) {
	const header, export, object = "key,value\n", "\ufeffkey,value,expires\n", `{"key":"a","value":"1"}`
	for _, c := range []struct{ name, file, records, warning string }{
		{"export", export + "'-1,'-30,\nb,-30,\nc,''@,\n", "-1=-30|b=-30|c='@", "--cells literal"},
		{"compressed export", compress(export + "a,'=1,\n"), "a==1", "removed the apostrophe"},
		{"CRLF in a cell", header + "a,\"1\r\n2\r3\"\n", "a=1\r\n2\r3", ""},
		{"mark in a cell", header + "a,\"1\n\ufeff2\"\n", "a=1\n\ufeff2", ""},
		{"comma in a column's name", "key,value,\"a, b\"\na,1,x\n", "a=1", "ignored the columns"},
		{"padding", "key, value\na, 1\n", "a=1", "removed the spaces"},
		{"JSON in a cell", "key\tvalue\na\t{\"name\":\"Ann\"}\n", `a={"name":"Ann"}`, ""},
		{"no last line break", "key,value,expires\r\na,1,\r\nb,2,", "a=1|b=2", ""},
		{"inches", header + "tv,27\" screen\npc,24\" screen\n", `tv=27" screen|pc=24" screen`, ""},
		{"title", "[Draft] \"Keys,\n# by me\n,\n" + header + "a,1\n", "a=1", "line 1 and 1 more: skipped"},
		{"footer", header + "a,1\n\nExported today\nby me\n", "a=1", "line 4 and 1 more: skipped"},
		{"comments", header + "# first\na,1\n(1 row)\n", "a=1", "line 2 and 1 more: skipped"},
		{"pandas index", ",key,value\n0,a,1\n", "a=1", "without a name"},
		{"R", "\"\",\"key\",\"value\",\"expires\"\n\"1\",\"a\",\"1\",NA\n", "a=1", "without a name"},
		{"jq", "{\n  \"key\": \"a\",\n  \"value\": \"}\\\"\"\n}\n" + object + object, `a=}"|a=1|a=1`, ""},
		{"array", "[\n  " + object + ",\n  " + object + "\n]\n[]", "a=1|a=1", ""},
		{"code fence", "```json\n// keys\n" + object + "\n```\n", "a=1", "line 1 and 2 more: skipped"},
		{"gzip", compress(object+"\n") + compress(object), "a=1|a=1", ""},
		{
			"zones",
			"key,value,expires\na,,2031-01-01 01:00:00+01\nb,,2031-01-01T01:00:00.0+0100\n" +
				"c,,2030-12-31 18:30 -05:30\nd,,2031-01-01 00:00:00 UTC\ne,,infinity\n",
			"a=@|b=@|c=@|d=@|e=", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			records, warnings := summarize(t, c.file, Options{})
			require.Equal(t, c.records, records)
			require.Contains(t, warnings, c.warning)
			require.Equal(t, c.warning == "", warnings == "", warnings)
		})
	}
}

func TestCellsOverridesTheDetection(t *testing.T) {
	const rows = "a,'=1\r\nb,\"{\"\"base64\"\":\"\"YQ==\"\"}\"\r\nc,\"1\r\n2\"\r\n"
	for _, header := range []string{"\ufeffkey,value,expires\n", "key,value\r\n"} {
		for cells, want := range map[Cells]string{
			CellsExport:  "a==1|b=a|c=1\n2",
			CellsLiteral: `a='=1|b={"base64":"YQ=="}|c=1` + "\r\n2",
		} {
			records, warnings := summarize(t, header+rows, Options{Cells: cells})
			require.Equal(t, want, records)
			require.Empty(t, warnings)
		}
	}
}

func TestOtherFilesAreRefused(t *testing.T) {
	const header, object = "key,value,expires\n", `{"key":"a","value":"1"}`
	whole := compress(header + "a,1,\n")
	for _, c := range []struct{ file, want string }{
		{"PK\x03\x04\x14\x00", "extract an archive"},
		{"\x28\xb5\x2f\xfd\x04", "extract an archive"},
		{"PAR1\x15\x04\x00", "extract an archive"},
		{compress(whole), "extract an archive"},
		{compress("a.csv" + strings.Repeat("\x00", 252) + "ustar"), "extract an archive"},
		{whole[:len(whole)-4], "gzip data is truncated or damaged"},
		{header + "a,1,1798323404123456789\n", "Unix time in nanoseconds"},
		{header + "a,1,2031-01-01 00:00:00\n", "has no zone"},
		{header + "a" + strings.Repeat(",", 16384), "more than 16384 cells"},
		{header + "a,1\x00,\n", "zero byte"},
		{header + "a, \"1\",\n", "spaces before a quote"},
		{header + "a,\"1\" 2,\n", "after its closing quote"},
		{header + "a,1\n\nb\nc,2\n", "line 4: .*no value"},
		{Incomplete + header, "incomplete"},
		{"[" + object + ",\n", "array is not closed"},
		{"[" + object + object + "]", `unexpected "{"`},
		{`ey":"a"}` + "\n" + object, "line 1: .*expected"},
		{`{"key":{"0":"a"},"value":{"0":"1"}}`, "each record must be like"},
	} {
		t.Run(c.want, func(t *testing.T) {
			_, err := readAll(strings.NewReader(c.file))
			require.ErrorIs(t, err, ErrInput)
			require.Regexp(t, c.want, err.Error())
		})
	}
}

// endless repeats a text.
type endless struct {
	text string
	read int
}

func (e *endless) Read(into []byte) (int, error) {
	if e.read > 50*len(e.text) {
		return 0, errors.New("the reader does not give up")
	}
	n := copy(into, e.text[e.read%len(e.text):])
	e.read += n
	return n, nil
}

func TestEndlessCompressedInputIsRefused(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, c := range []struct{ start, repeated, want string }{
		{"", "x", "longer than 8 MiB"},
		{"", "title\n", "expected"},
		{"key,value\na,\"", strings.Repeat("x", 999) + "\n", "longer than 8 MiB"},
		{"key,value\n", strings.Repeat(" ", 9999) + "\n", "MiB without a record"},
		{"key,value\n", "\n", "3000000 lines"},
		{"[", " ", "MiB without a record"},
		{`{"key":`, "[", "longer than 8 MiB"},
	} {
		t.Run(c.want, func(t *testing.T) {
			rest := &endless{text: compress(strings.Repeat(c.repeated, 1<<20/len(c.repeated)))}
			_, err := readAll(io.MultiReader(strings.NewReader(compress(c.start)), rest))
			require.ErrorContains(t, err, c.want)
		})
	}
}

func TestArrayOnOneLineHasNoLimit(t *testing.T) {
	element := `{"key":"a","value":"` + strings.Repeat("v", 1<<20) + `"}`
	records, err := readAll(strings.NewReader("[" + strings.Repeat(element+",", 8) + element + "]"))
	require.NoError(t, err)
	require.Len(t, records, 9)
}

// A key stays guarded: it begins a row, which is one cell to a spreadsheet that expects another separator.
func TestNegativeValuesAreExportedAsNumbers(t *testing.T) {
	records := []Record{{"-1", []byte("-30"), 0}, {"b", []byte("-1.5e3"), 0}, {"c", []byte("-1+2"), 0}}
	require.Equal(t, "\ufeffkey,value,expires\n'-1,-30,\nb,-1.5e3,\nc,'-1+2,\n", encode(t, NewCSVWriter, records...))
	requireRoundTrip(t, records...)
}
