package buildinfo

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBuildOf(t *testing.T) {
	const short, commit = "80e8a3a1b2c3", "80e8a3a1b2c3d4"
	const pseudo = "v0.0.0-20261218103000-" + short
	vcs := func(revision, modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: revision}, {Key: "vcs.modified", Value: modified}}
	}
	for name, c := range map[string]struct {
		main, linked string
		settings     []debug.BuildSetting
		dependency   debug.Module

		revision, suffix, metadata string
	}{
		"nothing is known":      {revision: unknownRevision},
		"no VCS data":           {main: "(devel)", revision: unknownRevision},
		"go install ...@tag":    {main: "v1.2.3", revision: unknownRevision},
		"a release candidate":   {main: "v1.2.3-rc.1-x", revision: unknownRevision},
		"go install ...@commit": {main: pseudo, revision: short, metadata: "+" + short},
		"a commit after a tag":  {main: "v1.2.4-0.20261218103000-" + short, revision: short, metadata: "+" + short},
		"a checkout":            {main: pseudo, settings: vcs(commit, "false"), revision: commit, metadata: "+" + short},
		"make release":          {linked: commit, revision: commit, metadata: "+" + short},
		"a checkout with changes": {
			main: pseudo + "+dirty", settings: vcs(commit, "true"),
			revision: commit, suffix: "+dirty", metadata: "+" + short + ".dirty",
		},
		"make release with changes": {
			linked: commit + "+dirty", revision: commit, suffix: "+dirty", metadata: "+" + short + ".dirty",
		},
		"embedded": {
			settings: vcs("ffff", "true"), dependency: debug.Module{Path: modulePath, Version: pseudo},
			revision: short, metadata: "+" + short,
		},
		"embedded from a directory": {
			dependency: debug.Module{Path: modulePath, Version: pseudo, Replace: &debug.Module{Version: "(devel)"}},
			revision:   unknownRevision,
		},
	} {
		build := buildOf(&debug.BuildInfo{
			GoVersion: "go1", Main: debug.Module{Version: c.main}, Settings: c.settings,
			Deps: []*debug.Module{&c.dependency},
		}, c.linked)
		require.Equal(t, Build{Version + c.suffix, c.revision, "go1"}, build, name)
		require.Equal(t, Version+c.metadata, build.String(), name)
	}
}

func TestDeploymentFilesNameTheVersion(t *testing.T) {
	for path, want := range map[string]string{
		"clients/python/src/viewline/__init__.py": `__version__ = "` + Version + `"`,
		"contrib/compose/compose.yaml":            "viewline:" + Version + "}",
		"contrib/helm/viewline/Chart.yaml":        "appVersion: " + Version + "\n",
		"docs/operate/CONTAINERS.md":              "viewline:" + Version + " ",
	} {
		text, err := os.ReadFile("../../../" + path)
		require.NoError(t, err)
		require.Contains(t, string(text), want, path)
	}
}
