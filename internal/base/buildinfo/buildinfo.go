// Package buildinfo identifies the version and the commit of viewline in the running program.
package buildinfo

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// Version is the version of this source tree. A release's tag is "v" followed by it.
const Version = "1.6.0-dev"

const (
	modulePath      = "github.com/viewline/viewline"
	unknownRevision = "unknown revision"
	dirtySuffix     = "+dirty"
)

// linkedRevision is set only by the linker, in `make release`: the commit, and dirtySuffix if it applies. Releases
// omit Go's own VCS data, which depends on the tags that a clone has.
var linkedRevision string

// Build identifies a build of viewline.
type Build struct {
	Version  string `json:"version"` // ends in "+dirty" if the checkout had uncommitted changes
	Revision string `json:"revision"`
	Go       string `json:"go"`
}

// Current returns the build of the running program.
func Current() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return buildOf(info, linkedRevision)
}

// String returns a semantic version with the commit, if known, as build metadata: 1.1.0+80e8a3a1b2c3.
func (b Build) String() string {
	if b.Revision == unknownRevision {
		return b.Version
	}
	text, dirty := strings.CutSuffix(b.Version, dirtySuffix)
	text += "+" + b.Revision[:min(len(b.Revision), 12)]
	if dirty {
		text += ".dirty"
	}
	return text
}

func buildOf(info *debug.BuildInfo, linked string) Build {
	revision, dirty := strings.CutSuffix(linked, dirtySuffix)
	if linked == "" {
		revision, dirty = recordedRevision(info)
	}
	build := Build{Version: Version, Revision: revision, Go: info.GoVersion}
	if dirty {
		build.Version += dirtySuffix
	}
	return build
}

// recordedRevision returns viewline's commit according to the Go tool.
func recordedRevision(info *debug.BuildInfo) (revision string, dirty bool) {
	// In a program that embeds viewline, the VCS settings describe that program.
	for _, module := range info.Deps {
		if module.Path == modulePath {
			if module.Replace != nil {
				module = module.Replace
			}
			return pseudoRevision(module.Version), false
		}
	}
	revision = pseudoRevision(info.Main.Version)
	for _, setting := range info.Settings {
		switch setting.Key {
		case "vcs.revision":
			revision = setting.Value
		case "vcs.modified":
			dirty = setting.Value == "true"
		}
	}
	return revision, dirty
}

// pseudoRevision returns the revision at the end of a pseudo-version, such as v0.0.0-20261218103000-80e8a3a1b2c3. A
// binary built by go install MODULE@COMMIT has no other record of its commit.
func pseudoRevision(version string) string {
	if match := regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+|$)`).FindStringSubmatch(version); match != nil {
		return match[1]
	}
	return unknownRevision
}
