package provision

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

func TestInitialiseIssuesCertificatesOnce(t *testing.T) {
	layout := localLayout(t)
	layout.ShareNodes()
	layout.TLS = true
	first, err := Initialise(layout)
	require.NoError(t, err)
	require.True(t, first.TLS.Changed)
	before := contents(t, layout.Directory)
	for _, file := range first.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		own, err := certs.Read(cfg.TLS.Directory)
		require.NoError(t, err)
		require.Equal(t, []string{cfg.Address()}, own.Addresses)
		require.Equal(t, first.Cluster, own.Cluster)
	}
	user, err := certs.Read(first.TLS.User)
	require.NoError(t, err)
	require.Equal(t, config.FirstUser, user.User)

	require.NoError(t, os.Rename(first.TLS.Authority, filepath.Join(t.TempDir(), "safe")))
	for _, secured := range []bool{true, false} {
		layout.TLS = secured
		again, err := Initialise(layout)
		require.NoError(t, err)
		require.False(t, again.Changed)
		if secured {
			require.False(t, again.TLS.Changed)
		}
		for path, text := range contents(t, layout.Directory) {
			require.Equal(t, before[path], text, path)
		}
	}

	layout.TLS = true
	require.NoError(t, os.RemoveAll(first.TLS.User))
	_, err = Initialise(layout)
	require.ErrorContains(t, err, "ca.crt: no such file", "another authority would split the cluster")
}

// init issues the certificates, but leaves it to the operator to enable them.
func TestInitialiseIssuesCertificatesForPlaintextCluster(t *testing.T) {
	layout := localLayout(t)
	plain, err := Initialise(layout)
	require.NoError(t, err)
	text, err := os.ReadFile(plain.Nodes[0])
	require.NoError(t, err)
	layout.TLS = true
	secured, err := Initialise(layout)
	require.NoError(t, err)
	require.True(t, secured.TLS.Changed)
	after, err := os.ReadFile(plain.Nodes[0])
	require.NoError(t, err)
	require.Equal(t, string(text), string(after))
}

func TestNodeConfigTLS(t *testing.T) {
	layout := localLayout(t)
	set, err := Initialise(layout)
	require.NoError(t, err)
	text, err := os.ReadFile(set.Nodes[0])
	require.NoError(t, err)
	for tls, want := range map[string]string{
		"directory = \"x\"\nmode = \" Prefer\"":         "",
		"mode = \"require\"":                            "[tls] has no directory",
		"directory = \"x\"\nmode = \"maybe\"":           `mode in [tls] is "maybe", need require or prefer`,
		"directory = \"x\"\nadministrators = [\"a b\"]": "administrators in [tls]",
		"directory = \"x\"\ncolour = 1":                 "unknown key tls.colour",
	} {
		require.NoError(t, os.WriteFile(set.Nodes[0], append([]byte(string(text)+"\n[tls]\n"+tls), '\n'), 0o600))
		cfg, err := config.ReadNodeConfig(set.Nodes[0])
		if want == "" {
			require.NoError(t, err)
			require.Equal(t, &config.TLS{Directory: filepath.Join(filepath.Dir(set.Nodes[0]), "x"), Mode: config.TLSPrefer}, cfg.TLS)
			continue
		}
		require.ErrorIs(t, err, config.ErrConfig)
		require.ErrorContains(t, err, want)
	}
}
