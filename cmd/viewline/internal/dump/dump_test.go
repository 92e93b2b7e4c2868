package dump

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/txn"
)

func readAll(input io.Reader) (records []Record, err error) {
	for reader := NewReader("f", input); ; {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if err != nil {
			return records, err
		}
		records = append(records, record)
	}
}

func encode(t require.TestingT, newWriter func(io.Writer) Writer, records ...Record) string {
	var file strings.Builder
	writer := newWriter(&file)
	for _, record := range records {
		require.NoError(t, writer.Write(record))
	}
	require.NoError(t, writer.Flush())
	return file.String()
}

func requireRoundTrip(t require.TestingT, records ...Record) {
	for _, newWriter := range []func(io.Writer) Writer{NewJSONWriter, NewCSVWriter} {
		got, err := readAll(strings.NewReader(encode(t, newWriter, records...)))
		require.NoError(t, err)
		require.Len(t, got, len(records))
		for i, want := range records {
			require.Equal(t, want.Key, got[i].Key)
			require.Equal(t, string(want.Value), string(got[i].Value))
			require.Equal(t, want.Expires.Millis(), got[i].Expires.Millis())
		}
	}
}

func newYear() txn.Timestamp {
	return txn.TimestampAt(uint64(time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()))
}

func TestFormats(t *testing.T) {
	records := []Record{{"a<b", []byte("=1+1"), newYear() + 7}, {"\xff", nil, 0}}
	require.Equal(t, `{"key":"a<b","value":"=1+1","expires":"504625102848000000"}`+"\n"+`{"key":{"base64":"/w=="},"value":""}`+"\n", encode(t, NewJSONWriter, records...))
	require.Equal(t, "\ufeffkey,value,expires\na<b,'=1+1,2031-01-01T00:00:00.000Z\n"+`"{""base64"":""/w==""}",,`+"\n", encode(t, NewCSVWriter, records...))
}

func TestLargestRecordRoundTrips(t *testing.T) {
	requireRoundTrip(t, Record{Key: strings.Repeat("\x01", txn.OIDBytesMax), Value: bytes.Repeat([]byte{1}, txn.ValueBytesMax)})
}

// No cell is a formula, even for a spreadsheet that expects another separator.
func TestAnyTextRoundTripsAndIsNoFormula(t *testing.T) {
	pieces := rapid.SampledFrom([]string{
		"=", "+", "-", "@", "＝", "'", `"`, " ", "\t", "\r", "\n", ",", ";", "a", "\x00", "\xff", "\ufeff", "\ufffd", "\u00a0", `\`, `\ud800`, `{"base64":"YQ=="}`,
	})
	text := rapid.Map(rapid.SliceOfN(pieces, 1, 5), func(parts []string) string { return strings.Join(parts, "") })
	rapid.Check(t, func(t *rapid.T) {
		records := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Record {
			return Record{Key: text.Draw(t, "key"), Value: []byte(text.Draw(t, "value"))}
		}), 5, 10).Draw(t, "records")
		requireRoundTrip(t, records...)
		for _, separator := range separators {
			rows := csv.NewReader(strings.NewReader(encode(t, NewCSVWriter, records...)))
			rows.Comma, rows.LazyQuotes, rows.FieldsPerRecord = separator, true, -1
			all, err := rows.ReadAll()
			require.NoError(t, err)
			for _, row := range all {
				for _, cell := range row {
					require.NotEqual(t, 0, strings.IndexAny(strings.TrimSpace(cell), formulaSigns), "%q", cell)
				}
			}
		}
	})
}

func TestReadsFilesAsTheyAreSaved(t *testing.T) {
	want := []Record{{"é", []byte("1,5;\n'tis"), 0}, {"b", []byte("-2"), newYear()}}
	tabs := "key\tvalue\texpires\r\né\t\"1,5;\n'tis\"\t\r\nb\t-2\t2031-01-01T00:00:00Z\r\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(tabs)
	require.NoError(t, err)
	for name, file := range map[string]string{
		"tabs":                       tabs,
		"UTF-16":                     utf16,
		"semicolons and empty rows":  "\ufeffsep=;\r\n;;\r\nKey;Value ;Expires;\r\n\r\né;\"1,5;\n'tis\";;\r\n;;;\r\n  \r\nb;-2;2031-01-01 01:00:00+01:00;",
		"other order, padding, CR":   ", expires, \"value\", key\r, , \"1,5;\n'tis\", é\r, 504625102848000000, -2, b\r",
		"no trailing cell for empty": "key,value,expires\né,\"1,5;\n'tis\"\nb,-2,2031-01-01T00:00:00Z\n",
		"JSON Lines": "\ufeff\r\n" + ` {"value": "1,5;\n'tis", "key": "\u00e9", "expires": null}` + "\r\n \r\n" +
			`{"key": {"base64": "Yg=="}, "value": "-2", "expires": "2031-01-01T00:00:00Z"}`,
	} {
		got, err := readAll(strings.NewReader(file))
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
}

func TestErrorsNameTheLineAndTheCause(t *testing.T) {
	const jsonl, table = `{"key":"a","value":"1"}` + "\n\n", "key,value,expires\na,\"1\n\",\n\n"
	for _, c := range []struct{ file, want string }{
		{jsonl + `{"key":"b","value":"1"`, "line 3: .*unexpected EOF"},
		{jsonl + `{"key":"b","value":"1"},`, `line 3: .*unexpected "," after`},
		{jsonl + `{"key":"b","value":"1","key":"c"}`, "line 3: .*a field is repeated"},
		{jsonl + `{"key":"b","value":"1",}`, `line 3: .*invalid JSON at ",}"`},
		{jsonl + `{"key":"b"}`, "line 3: .*value is missing"},
		{jsonl + `{"key":"b","value":[1]}`, "line 3: .*must be a string"},
		{jsonl + `{"key":"b","value":1,"value":2}`, "line 3: .*a field is repeated"},
		{`[{"key":"b","flags":0,"value":"MQ=="}]`, "line 1: .*Consul exports values in base64"},
		{`{"header":{"revision":2},"kvs":[{"key":"Yg==","value":"MQ=="}]}`, "line 1: .*etcd exports keys and values in base64"},
		{jsonl + `{"key":"b","value":{"a":1}}`, "line 3: .*put it in a string"},
		{jsonl + `{"key":"b","value":{"base64":"?"}}`, "line 3: .*valid base64"},
		{jsonl + `{"key":"b","value":"\ud800"}`, "line 3: .*unpaired surrogate"},
		{jsonl + `{"key":"b","value":"","ttl":"1"}`, `line 3: .*unknown field "ttl"`},
		{jsonl + `{"key":"b","value":"","expires":504625102848000000}`, "line 3: .*expires must be a string"},
		{jsonl + `{"key":"b","value":` + strings.Repeat("[", 20_000), "line 3: .*exceeded max depth"},
		{jsonl + Incomplete, "line 4: "},
		{table + Incomplete, "line 6: .*quote"},
		{table + "b,\"1\nc,2\n", "line 5: .*quote"},
		{table + "b,1,,5\n", "line 5: .*cell 4 has no column"},
		{table + "b;1\n", "line 5: .*no value"},
		{table + ",1,\n", "line 5: .*key has 0 bytes"},
		{table + strings.Repeat("k", 4097) + ",1,\n", "line 5: .*key has 4097 bytes; it must have 1 to 4096"},
		{table + "b," + strings.Repeat("v", 1<<20+1) + ",\n", "line 5: .*the limit is 1048576"},
		{table + "b,\"" + strings.Repeat(strings.Repeat("v", 1<<10)+"\n", 8<<10), "line 5: .*quote is not closed"},
		{table + strings.Repeat("v", recordBytesMax), "line 5: .*longer than 8 MiB"},
		{table + "b,1,1924992000000\n", "line 5: .*expires is"},
		{table + "b,1,01/02/2031\n", "line 5: .*expires is"},
		{table + "b,1,9999-12-31T00:00:00Z\n", "line 5: .*expires is"},
		{table + "caf\xe9,1\n", "line 5: .*save it as UTF-8"},
		{"\na,1\n", "line 2: .*header with the columns key and value"},
		{"key,value,key\n", `line 1: .*"key" is repeated`},
		{"[\n1]", "line 2: .*unexpected \"1\""},
	} {
		records, err := readAll(strings.NewReader(c.file))
		require.ErrorIs(t, err, ErrInput, c.want)
		require.Regexp(t, "^f, "+c.want, err.Error())
		require.LessOrEqual(t, len(records), 1, c.want)
	}
}

func TestReadErrorYieldsNoTruncatedRecord(t *testing.T) {
	records, err := readAll(io.MultiReader(strings.NewReader("key,value\na,1\nb,trunc"), iotest.ErrReader(io.ErrClosedPipe)))
	require.ErrorIs(t, err, io.ErrClosedPipe)
	require.Equal(t, []Record{{"a", []byte("1"), 0}}, records)
}

func FuzzReader(f *testing.F) {
	f.Add([]byte("key;value;expires\r\n'=a;\"b\n\"\"c\";2031-01-01T00:00:00Z\r\n"))
	f.Add([]byte(`{"key":{"base64":"/w=="},"value":"\ud83d\ude00\ufffd","expires":"504625102848000000"}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		records, err := readAll(bytes.NewReader(file))
		if err != nil {
			require.ErrorIs(t, err, ErrInput)
		}
		requireRoundTrip(t, records...)
	})
}
