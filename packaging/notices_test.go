package main

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestFindLicenses(t *testing.T) {
	top := t.TempDir()
	require.NoError(t, os.CopyFS(top, fstest.MapFS{
		"LICENSE": {}, "a/License": {}, "a/NOTICE.txt": {}, "a/used/COPYING": {}, "a/unused/LICENSE": {},
		"b/license.go": {},
	}))
	licenses, err := findLicenses(top+"/a", top+"/a/used")
	require.NoError(t, err)
	require.ElementsMatch(t, []string{top + "/a/License", top + "/a/NOTICE.txt", top + "/a/used/COPYING"}, licenses)
	_, err = findLicenses(top+"/b", top+"/b")
	require.ErrorContains(t, err, "no license file")
}
