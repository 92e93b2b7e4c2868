package dump

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// Each file is refused at a line, and is read with each flag that the error names.
func TestAmbiguousRecordsNeedAFlag(t *testing.T) {
	const (
		header                     = "key,value\n"
		export, literal            = "--cells export", "--cells literal"
		skip, keep, ignoreLifetime = "--doubtful-rows skip", "--doubtful-rows import", `--ignore-columns "ttl"`
		tabs, unquote, keepQuotes  = "key\tvalue\n", "--quotes csv", "--quotes literal"
	)
	flags := map[string]Options{
		export: {Cells: CellsExport}, literal: {Cells: CellsLiteral}, skip: {Rows: RowsSkip}, keep: {Rows: RowsImport},
		ignoreLifetime: {IgnoredColumns: []string{"TTL"}}, unquote: {Quotes: QuotesCSV}, keepQuotes: {Quotes: QuotesLiteral},
	}
	type results map[string]string
	for _, c := range []struct {
		name, file, line string
		results          results
	}{
		{"apostrophe", header + "a,1\nb,'@x'\n", "3", results{export: "a=1|b=@x'", literal: "a=1|b='@x'"}},
		{"YAML", header + "y,\"a:\n'@b': 1\"\n", "2", results{literal: "y=a:\n'@b': 1"}},
		{"export with CRLF", "\ufeffkey,value,expires\r\na,'+49,\r\n", "2", results{export: "a=+49", literal: "a='+49"}},
		{"base64", "key , value\n{\"base64\":\"YQ==\"} , 1\n", "2", results{export: "a=1", literal: `{"base64":"YQ=="}=1`}},
		{"CRLF everywhere", "key,value\r\na,\"1\r\n2\"\r\n", "2", results{export: "a=1\n2", literal: "a=1\r\n2"}},
		{"CR everywhere", "key,value\ra,\"1\r2\"\r", "2", results{export: "a=1\n2", literal: "a=1\r2"}},
		{"PostgreSQL text", "key\tvalue\texpires\na\t1\\n2\t\\N\n", "2", results{literal: `a=1\n2`}},
		{"quoted value", tabs + "a\t\"dark\"\n", "2", results{unquote: "a=dark", keepQuotes: `a="dark"`}},
		{"quoted key", tabs + "a\t1\n\"b\"\t2\n", "3", results{unquote: "a=1|b=2", keepQuotes: `a=1|"b"=2`}},
		{"doubled quotes", tabs + "a\t\"1\"\"2\"\n", "2", results{unquote: `a=1"2`, keepQuotes: `a="1""2"`}},
		{"text after a quote", tabs + "a\t\"Up\" and away\n", "2", results{keepQuotes: `a="Up" and away`}},
		{"one quote", tabs + "a\t\"1\n", "2", results{keepQuotes: `a="1`}},
		{"quotes in two rows", tabs + "a\t\"1\nb\t2\"\n", "2", results{unquote: "a=1\nb\t2", keepQuotes: `a="1|b=2"`}},
		{"spaces", header + "a ,1\nb, 2\n", "2", results{literal: "a =1|b= 2"}},
		{"quoted spaces", "\"key \",\" value\"\n\"a \",\" 1\"\n", "2", results{literal: "a = 1"}},
		{"mark", header + "a,1\n\ufeffb,2\n", "3", results{export: "a=1|b=2", literal: "a=1|\ufeffb=2"}},
		{"repeated header", header + "a,1\nKey,Value\nb,2\n", "3", results{skip: "a=1|b=2", keep: "a=1|Key=Value|b=2"}},
		{"two exports", exportHeader + "a,1,\n" + exportHeader + "b,2,\n", "3", results{skip: "a=1|b=2"}},
		{"other header", header + "value,key\n2,b\n", "2", results{keep: "value=key|2=b"}},
		{"header after an export", exportHeader + "Value, Key\n", "2", results{keep: "Value= Key"}},
		{"padded footer", header + "a,1\n,\nExported,\n", "4", results{skip: "a=1", keep: "a=1|Exported="}},
		{"comment", header + "# a, b,\n", "2", results{skip: ""}},
		{"cut value", "key,value,expires\na,1,\nb,100", "3", results{skip: "a=1", keep: "a=1|b=100"}},
		{"cut expiry", "\ufeffkey,value,expires\r\na,1,", "2", results{skip: "", keep: "a=1"}},
		{"lifetime", "key,value,TTL\na,1,\nb,2,60\n", "3", results{ignoreLifetime: "a=1|b=2"}},
		{
			"unpaired surrogate", "\xff\xfek\x00e\x00y\x00,\x00v\x00a\x00l\x00u\x00e\x00\n\x00a\x00,\x00\x00\xd8", "2",
			results{literal: "a=\ufffd"},
		},
		{
			"distant timestamp", `{"key":"a","value":"","expires":"1800000000000000000"}`, "1",
			results{export: "a=@2187-08-03T20:37:58.125Z"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := readAll(strings.NewReader(c.file))
			require.ErrorIs(t, err, ErrInput)
			require.ErrorContains(t, err, "line "+c.line+":")
			for flag, want := range c.results {
				require.ErrorContains(t, err, flag)
				records, _ := summarize(t, c.file, flags[flag])
				require.Equal(t, want, records, flag)
			}
		})
	}
}

func TestColumnsThatMayBeAnExpiry(t *testing.T) {
	for column, isRefused := range map[string]bool{
		"ttl_ms": true, "Expires At": true, "expiry": true, "exp": true, "valid until": true, "TimeToLive": true,
		"notes": false, "settled": false, "expense": false,
	} {
		_, err := readAll(strings.NewReader("key,value," + column + "\na,1,2\n"))
		require.Equal(t, isRefused, err != nil, column)
	}
}

func TestAnExportThatIsCutAnywhereYieldsOnlyItsRecords(t *testing.T) {
	records := []Record{
		{"limit", []byte("1000000"), 0}, {"é,", []byte("\"a\"\n\nb,c"), newYear()}, {"empty", []byte{}, newYear()},
	}
	table := encode(t, NewCSVWriter, records...)
	for _, file := range []string{table, strings.ReplaceAll(table, "\n", "\r\n"), encode(t, NewJSONWriter, records...)} {
		for _, cells := range []Cells{CellsAuto, CellsExport} {
			for length := range len(file) {
				reader := NewReader("f", strings.NewReader(file[:length]))
				reader.Cells = cells
				for i := 0; ; i++ {
					record, err := reader.Read()
					if err != nil {
						break
					}
					require.Equal(t, records[i], record, "%q", file[:length])
				}
			}
		}
	}
}

func TestDistantExpiriesRoundTrip(t *testing.T) {
	const wholeSecond = txn.Timestamp(1800000000000000000)
	requireRoundTrip(t, Record{"a", nil, wholeSecond}, Record{"b", nil, txn.TimestampAt(wholeSecond.Millis() + 1)})
}
