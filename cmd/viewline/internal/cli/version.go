package cli

import (
	"runtime/debug"
	"strings"
)

// Version identifies a build of viewline.
type Version struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Go       string `json:"go"`
}

// BuildVersion returns the version of the running binary.
func BuildVersion() Version {
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
}

// versionOf reads the build information that the Go tool stored in the binary; nil means that there is none.
func versionOf(info *debug.BuildInfo) Version {
	v := Version{Version: "(devel)", Revision: "unknown revision"}
	if info == nil {
		return v
	}
	if info.Main.Version != "" {
		v.Version = info.Main.Version
	}
	v.Go = info.GoVersion
	if revision := pseudoRevision(v.Version); revision != "" {
		v.Revision = revision
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			v.Revision = setting.Value
		}
	}
	return v
}

// pseudoRevision returns the revision at the end of a pseudo-version, such as v0.0.0-20261218103000-80e8a3a1b2c3. A
// binary built by go install MODULE@COMMIT has no other record of its commit.
func pseudoRevision(version string) string {
	version, _, _ = strings.Cut(version, "+")
	parts := strings.Split(version, "-")
	if len(parts) < 3 {
		return ""
	}
	revision, date := parts[len(parts)-1], parts[len(parts)-2]
	date = date[strings.LastIndex(date, ".")+1:]
	if len(revision) != 12 || len(date) != 14 || strings.Trim(revision, "0123456789abcdef") != "" || strings.Trim(date, "0123456789") != "" {
		return ""
	}
	return revision
}
