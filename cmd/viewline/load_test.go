package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func testTree(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "things")
	require.NoError(t, os.MkdirAll(filepath.Join(directory, "in"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(directory, "in", "file"), []byte("text"), 0o600))
	require.Equal(t, cli.ExitNotFound, execute(t, "", "verify", directory).code)
	got := execute(t, "", "load", directory)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, `as "things" in the tree "default", with each file's SHA-256 (not its bytes): 2 directories, 1 files, 0 links; hashed 4 bytes in`)
	require.Contains(t, got.out, "3 write transactions")
	got = execute(t, "", "load", directory, "-o", "json")
	require.Contains(t, got.out, `"transactions": 0`)
	require.Empty(t, got.err)
	got = execute(t, "", "verify", directory, "--name", "things")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "in", "file"), []byte("next"), 0o600))
	got = execute(t, "", "verify", directory)
	require.Equal(t, cli.ExitVerification, got.code)
	require.Contains(t, got.err, `"in/file"`)
	require.Empty(t, got.out)
	verifyPagedListing(t)
}

// verifyPagedListing checks that verify reads a listing of 1.4.0, until load has stored a newer one.
func verifyPagedListing(t *testing.T) {
	const id = "0123456789abcdef0123456789abcdef"
	directory := filepath.Join(t.TempDir(), "paged")
	require.NoError(t, os.Mkdir(directory, 0o755))
	succeed(t, "", "put", "tree/paged", "root "+id+"\n")
	succeed(t, "", "put", "tree/paged/"+id, "directory 1\n")
	succeed(t, "", "verify", directory)
	require.Equal(t, cli.ExitNotFound, execute(t, "", "verify", directory, "--tree", "default").code)
	require.NoError(t, os.Mkdir(filepath.Join(directory, "new"), 0o755))
	require.Equal(t, cli.ExitVerification, execute(t, "", "verify", directory).code)
	succeed(t, "", "load", directory)
	succeed(t, "", "verify", directory)
}

// testLoadIntoTree: listings of one name in two trees are separate.
func testLoadIntoTree(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "both")
	require.NoError(t, os.MkdirAll(filepath.Join(directory, "in"), 0o755))
	require.Equal(t, cli.ExitOK, execute(t, "", "load", directory).code)
	require.Equal(t, cli.ExitNotFound, execute(t, "", "verify", directory, "--tree", "both").code)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "in", "file"), nil, 0o600))
	got := execute(t, "", "load", directory, "--tree", "both")
	require.Contains(t, got.out, `as "both" in the tree "both"`, got.err)
	got = execute(t, "", "verify", directory, "--tree", "both", "-o", "json")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, `"tree": "both"`)
	require.NoError(t, os.Remove(filepath.Join(directory, "in", "file")))
	require.Equal(t, cli.ExitVerification, execute(t, "", "verify", directory, "--tree", "both").code)
	require.Equal(t, cli.ExitOK, execute(t, "", "verify", directory).code)
	got = execute(t, "", "load", directory, "--tree", "a/b")
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "--tree NAME")
}

// testVerifyAsJSON: the JSON output always has the fields with the differences.
func testVerifyAsJSON(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "json")
	require.NoError(t, os.Mkdir(directory, 0o755))
	require.Equal(t, cli.ExitOK, execute(t, "", "load", directory).code)
	type verified struct {
		Same        *bool
		Different   *int
		Differences []string
	}
	verify := func() (code int, result verified) {
		got := execute(t, "", "verify", directory, "-o", "json")
		require.NoError(t, json.Unmarshal([]byte(got.out), &result))
		return got.code, result
	}
	same, different := true, 0
	code, result := verify()
	require.Equal(t, cli.ExitOK, code)
	require.Equal(t, verified{&same, &different, []string{}}, result)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "new"), nil, 0o600))
	code, result = verify()
	same, different = false, 1
	require.Equal(t, cli.ExitVerification, code)
	require.Equal(t, verified{&same, &different, []string{`"new" is not stored`}}, result)
}

// testLoadRefusesToReplace checks that load does not replace another directory's listing, unless --name was
// given.
func testLoadRefusesToReplace(t *testing.T) {
	first, second := filepath.Join(t.TempDir(), "docs"), filepath.Join(t.TempDir(), "docs")
	require.NoError(t, os.Mkdir(first, 0o755))
	require.NoError(t, os.Mkdir(second, 0o755))
	require.Equal(t, "", execute(t, "", "load", first).err)
	require.Equal(t, "", execute(t, "", "load", second, "--name", "others").err)
	got := execute(t, "", "load", second)
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, `"docs" lists `+first)
	require.Contains(t, got.err, "--name docs")
	succeed(t, "", "verify", first)
	require.Equal(t, "", execute(t, "", "load", second, "--name", "docs").err)
	require.Equal(t, "", execute(t, "", "load", second).err)
	require.Equal(t, "", execute(t, "", "load", first, "--name", "docs").err, "the name was chosen")
}
