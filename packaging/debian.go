package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// debianPackage runs nFPM on debian/nfpm.yaml. The binary is already in the staging directory.
func (t *target) debianPackage() (file, error) {
	units, err := systemdUnits()
	if err != nil {
		return file{}, err
	}
	for i := range units {
		units[i].data = bytes.ReplaceAll(units[i].data, []byte("/usr/local/bin/"), []byte("/usr/bin/"))
	}
	for _, f := range append(units, file{name: noticesName, data: t.notices}) {
		if err := os.WriteFile(filepath.Join(t.staging, filepath.Base(f.name)), f.data, 0o644); err != nil {
			return file{}, err
		}
	}
	env := []string{
		"STAGING=" + t.staging, "VERSION=" + t.version, "ARCH=" + t.arch,
		fmt.Sprint("SOURCE_DATE_EPOCH=", t.time.Unix()),
	}
	path := filepath.Join(t.staging, t.name()+".deb")
	if _, err := run("debian", env, "go", "tool", "nfpm", "package", "--target", path); err != nil {
		return file{}, err
	}
	data, err := os.ReadFile(path)
	return file{name: filepath.Base(path), data: data}, err
}
