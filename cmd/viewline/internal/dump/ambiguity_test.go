package dump

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAmbiguousRows(t *testing.T) {
	const comment = "# columns: id,key,value\n"
	for _, c := range []struct{ name, file, records, warning string }{
		{"comment above a header", comment + "key,value,note\na,1,x\n", "a=1", "line 1: skipped"},
		{"comment above JSON", comment + `{"key":"a","value":"1"}`, "a=1", "line 1: skipped"},
		{"only a comment", comment + "0,a,1\n1,b,2\n", "a=1|b=2", "line 1: used a comment"},
		{"number column", "#,key,value\n#1,a,1\n", "a=1", "ignored the columns"},
		{"export", exportHeader + "value,key,\nkey,value,\n# x,1,\n", "value=key|key=value|# x=1", ""},
		{"quoted header between tabs", "\"key\"\t\"value\"\n\"a\"\t\"1\"\n", "a=1", ""},
		{"quoted mark", "key,value\n\"\ufeffb\",2\n", "\ufeffb=2", ""},
		{"many marks", strings.Repeat("\ufeff", 21_000) + "\nkey,value\na,1\n", "a=1", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			records, warnings := summarize(t, c.file, Options{})
			require.Equal(t, c.records, records)
			require.Contains(t, warnings, c.warning)
			require.Equal(t, c.warning == "", warnings == "", warnings)
		})
	}
}

func TestPadding(t *testing.T) {
	const removed = "removed the spaces"
	for _, c := range []struct{ name, file, records, warning string }{
		{"both sides", "key   , value\nalice , 1\nbob   , 2\n", "alice=1|bob=2", removed},
		{"right", "key  ,value\nalice,1    \nbob  ,2\n", "alice=1|bob=2", removed},
		{"widest name", "key  ,value,note\nalice,1    ,x\n", "alice=1", removed},
		{"right-aligned", "  key,value\nalice,    1\n  bob,    2\n", "alice=1|bob=2", removed},
		{"line ends", "key,value \na,1 \n", "a=1", removed},
		{"semicolons", "key ; value\na   ; 1\n", "a=1", removed},
		{"tab-separated", "key \tvalue\tnote\na   \t \tx\n", "a=", removed},
		{"tabs", "key\t,\tvalue\na\t,\t1\n", "a=1", removed},
		{"no-break spaces", "key\u00a0;\u00a0value\na\u00a0;\u00a01\n", "a=1", removed},
		{"inner spaces", "key , value\na b , 1  2 \n", "a b=1  2", removed},
		{"quoted", "\"key\" , \"value\" \n\" a \" , \" 1 \" \n", " a = 1 ", removed},
		{"only in the header", "key , value\na,1\n", "a=1", ""},
		{"quoted in rows", "key,value\n\"a \",\" 1\"\n", "a = 1", ""},
		{"in another column", "key,value,\na,1, \n", "a=1", ""},
		{"export", exportHeader + "a ,1 ,\n", "a =1 ", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			records, warnings := summarize(t, c.file, Options{})
			require.Equal(t, c.records, records)
			require.Contains(t, warnings, c.warning)
			require.Equal(t, c.warning == "", warnings == "", warnings)
		})
	}
}

func TestInvalidFields(t *testing.T) {
	for _, c := range []struct{ fields, want string }{
		{`"value":"","expires":"2031-01-01T00:00Z","Expires":""`, "repeated"},
		{`"value":{"base64":"YQ==","base64":"Yg=="}`, "repeated"},
		{`"value":{"base64":"YQ==","Base64":"Yg=="}`, "repeated"},
		{`"value":null,"value":"1"`, "repeated"},
		{`"value":"","ex_pires":""`, "unknown field"},
		{`"` + strings.Repeat("x", 9999) + `":1`, "unknown field"},
	} {
		t.Run(c.want, func(t *testing.T) {
			_, err := readAll(strings.NewReader(`{"key":"a",` + c.fields + "}"))
			require.ErrorContains(t, err, c.want)
			require.Less(t, len(err.Error()), 300)
		})
	}
}

func TestCancellationInterruptsDecompression(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	reader := NewReader("f", strings.NewReader(compress("key,value\na,1\n"+strings.Repeat("\n", 200_000))))
	reader.Canceled = ctx.Err
	_, err := reader.Read()
	cancel()
	require.NoError(t, err)
	_, err = reader.Read()
	require.ErrorIs(t, err, context.Canceled)
}
