package kvcmd

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestImportReportsRepeatedKeys(t *testing.T) {
	var out, warnings strings.Builder
	a := quietApp(&out)
	a.Err = &warnings
	a.Output = "json"
	file := strings.NewReader("tenant,key,value\nnorth,theme,dark\nnorth,font,serif\nsouth,theme,light\n")
	require.NoError(t, a.importRecords(t.Context(), nil, "file", file, importOptions{}))
	require.Regexp(t, `"replaced": ?1\b`, out.String())
	require.Contains(t, warnings.String(), `records replaced: 1; for example, "theme" is on lines 2 and 4`)
}

func TestRepeatsAreFoundBeyondTheMemory(t *testing.T) {
	find := func(keys, records int) (int64, string) {
		f := newRepeatFinder(1000)
		defer f.keys.Close()
		for line := range records {
			f.add(fmt.Sprint("key", line%keys), line)
		}
		return f.count()
	}
	replaced, warning := find(500, 500)
	require.Zero(t, replaced)
	require.Empty(t, warning)

	replaced, warning = find(500, 1003)
	require.EqualValues(t, 503, replaced)
	require.Contains(t, warning, `"key0" is on lines 0 and 500`)

	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	_, warning = find(500, 1003)
	require.Contains(t, warning, "cannot tell whether keys are repeated")
}
