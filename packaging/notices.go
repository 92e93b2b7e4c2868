package main

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

const noticesName = "THIRD-PARTY-NOTICES"

const noticesHeader = `viewline includes the software below. The source code of a Go module, including those under the
Mozilla Public License, is available with: go mod download MODULE@VERSION

The container image also has Mozilla's root certificates, from golang.org/x/crypto/x509roots/fallback.
`

// collectNotices concatenates the licenses and notices of everything in the binary.
func (t *target) collectNotices() ([]byte, error) {
	goroot, err := t.runGo("env", "GOROOT")
	if err != nil {
		return nil, err
	}
	const format = "{{if and .Module (not .Module.Main)}}" +
		"{{.Module.Path}}@{{.Module.Version}}\t{{.Module.Dir}}\t{{.Dir}}{{end}}"
	packages, err := t.runGo("list", "-deps", "-f", format, "./cmd/viewline")
	if err != nil {
		return nil, err
	}
	paths := map[string]string{ // by title
		"Go":              goroot + "/LICENSE",
		"D3":              checkout + "/bench/report/assets/d3.LICENSE",
		"Observable Plot": checkout + "/bench/report/assets/plot.LICENSE",
	}
	for line := range strings.SplitSeq(packages, "\n") {
		fields := strings.Split(line, "\t")
		module, root, directory := fields[0], fields[1], fields[2]
		licenses, err := findLicenses(root, directory)
		if err != nil {
			return nil, err
		}
		for _, license := range licenses {
			paths[module+strings.TrimPrefix(license, root)] = license
		}
	}
	notices := []byte(noticesHeader)
	for _, title := range slices.Sorted(maps.Keys(paths)) {
		text, err := os.ReadFile(paths[title])
		if err != nil {
			return nil, err
		}
		notices = fmt.Appendf(notices, "\n======== %s\n\n%s", title, text)
	}
	return notices, nil
}

// findLicenses returns the licenses and notices in a package's directory and its parents, up to its module's root.
func findLicenses(root, directory string) (licenses []string, err error) {
	pattern := regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)\b`)
	for parent := directory; strings.HasPrefix(parent, root); parent = path.Dir(parent) {
		entries, err := os.ReadDir(parent)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if name := entry.Name(); pattern.MatchString(name) && !entry.IsDir() && path.Ext(name) != ".go" {
				licenses = append(licenses, parent+"/"+name)
			}
		}
	}
	if len(licenses) == 0 {
		return nil, fmt.Errorf("%s has no license file: check whether it may be distributed", directory)
	}
	return licenses, nil
}
